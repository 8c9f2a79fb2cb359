package results

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"rmqbench/internal/i18n"

	"github.com/google/go-cmp/cmp"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

var t0 = time.Date(2025, 3, 14, 9, 26, 53, 589_000_000, time.UTC)

// filled returns a T with every field, however deep, set to something.
func filled[T any]() T {
	var v T
	fill(reflect.ValueOf(&v).Elem())
	return v
}

func fill(v reflect.Value) {
	if v.Type() == reflect.TypeFor[i18n.Message]() { // a recursive type
		v.Set(reflect.ValueOf(i18n.Coded("code", "%s and %s", i18n.Term("kill"), "plain")))
		return
	}

	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(7)
	case reflect.Uint64:
		v.SetUint(7)
	case reflect.Float64:
		v.SetFloat(0.5)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Map:
		val := reflect.New(v.Type().Elem()).Elem()
		fill(val)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("k"), val)
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[Count]() {
			v.Set(reflect.ValueOf(Counted(7)))
			return
		}
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(t0))
			return
		}
		for i := range v.NumField() {
			fill(v.Field(i))
		}
	}
}

func fullRun() *Run {
	run := filled[Run]()
	run.Verdict.Status = Valid
	run.Workload.SHA256 = strings.Repeat("ab", 32)
	run.Workload.Set[0].LacksEquals = false // such a setting is refused before a run begins
	return &run
}

// compile returns the published schema.
func compile(t *testing.T) *jsonschema.Schema {
	t.Helper()
	c := jsonschema.NewCompiler()
	c.AssertFormat()
	s, err := c.Compile(schemaFile)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func validate(s *jsonschema.Schema, body []byte) error {
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(body))
	if err != nil {
		return err
	}
	return s.Validate(v)
}

func TestRunMatchesItsSchema(t *testing.T) {
	t.Parallel()

	schema := compile(t)
	broken := fullRun()
	broken.Phases[0].Operations[0].Rate = math.NaN()
	broken.Nodes[0].CPUSeconds = math.Inf(1)

	for name, run := range map[string]*Run{
		"full": fullRun(), "empty": {ID: "x"}, "not finite": broken,
		"phase without operations": {ID: "x", Phases: []Phase{{Name: "p"}}},
		"group of which only the broker knows what it is to receive": {ID: "x",
			Ledger: Ledger{Groups: []GroupLedger{{Name: "g", Expected: -1}}}},
	} {
		body, err := Encode(run)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if err := validate(schema, body); err != nil {
			t.Errorf("%s: %v\n%s", name, err, body)
		}
	}
}

// TestSchemaRejects checks that the schema demands what it should: each row
// takes something away from a good run or puts something bad into it.
func TestSchemaRejects(t *testing.T) {
	t.Parallel()

	schema := compile(t)
	body, err := Encode(fullRun())
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct{ path, value string }{
		{"schema", `"rmqbench.run/v9"`},
		{"verdict", `{"status":"fine","reasons":[]}`},
		{"verdict", `{"status":"invalid","reasons":[]}`},
		{"started", `"yesterday"`},
		{"workload", `{"name":"a","file":"b","sha256":"zz","seed":1,"set":[],"text":""}`},
		{"replication", `[{"broker":"a","samples":1,"p50":1.5,"p99":null,"max":1}]`},
		{"replication", `[{"broker":"a","samples":-1,"p50":1,"p99":null,"max":1}]`},
		{"faults", ""},
	} {
		var m map[string]json.RawMessage
		if err := json.Unmarshal(body, &m); err != nil {
			t.Fatal(err)
		}

		m[c.path] = json.RawMessage(c.value)
		if c.value == "" {
			delete(m, c.path)
		}

		bad, err := json.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		if validate(schema, bad) == nil {
			t.Errorf("schema takes %s = %s", c.path, c.value)
		}
	}
}

func TestRunSurvivesEncoding(t *testing.T) {
	t.Parallel()

	want := fullRun()
	want.Schema, want.Ledger.NotChecked, want.Verdict.Result = Schema, want.uncheckedCounts(), want.Result()
	body, err := Encode(want)
	if err != nil {
		t.Fatal(err)
	}

	var got Run
	if err := Decode(body, &got); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(*want, got); d != "" {
		t.Error(d)
	}
}

func TestDecodeRejectsOtherFiles(t *testing.T) {
	t.Parallel()

	for _, body := range []string{
		``, `[]`, `{}`, `{"schema":"rmqbench.run/v9"}`, `{"schema":"rmqbench.run/v1"}`, `{"schema":"rmqbench.run/v3","phases":3}`,
	} {
		var run Run
		if err := Decode([]byte(body), &run); !errors.Is(err, ErrSchema) || strings.Contains(err.Error(), "Go ") {
			t.Errorf("%q: got %v", body, err)
		}
	}
}

func TestLatencyOfSmallSamples(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		n    int
		have string
	}{
		{0, "-----"}, {1, "+----"}, {9, "+----"}, {10, "++---"}, {99, "++---"}, {100, "+++--"},
		{999, "+++--"}, {1000, "++++-"}, {9999, "++++-"}, {10000, "+++++"},
	} {
		h := NewHistogram()
		for i := range c.n {
			if err := h.RecordValue(int64(i%1000) + 1); err != nil {
				t.Fatal(err)
			}
		}

		l := LatencyOf(h)
		got := ""
		for _, p := range []*int64{l.P50, l.P90, l.P99, l.P999, l.P9999} {
			if p == nil {
				got += "-"
			} else {
				got += "+"
			}
		}

		if got != c.have || l.Count != int64(c.n) {
			t.Errorf("%d samples: percentiles %s, want %s (count %d)", c.n, got, c.have, l.Count)
		}
	}

	if n := MinSamples(100); n != 1 {
		t.Errorf("the greatest needs %d samples", n)
	}

	h := NewHistogram()
	for i := range int64(10000) {
		if err := h.RecordValue(i + 1); err != nil {
			t.Fatal(err)
		}
	}

	l := LatencyOf(h)
	for q, p := range map[int64]*int64{5000: l.P50, 9000: l.P90, 9900: l.P99, 9990: l.P999, 9999: l.P9999} {
		if math.Abs(float64(*p-q)) > float64(q)/1000+1 {
			t.Errorf("percentile near %d is %d", q, *p)
		}
	}
}

// A failed message ranks slower than all successful ones. That raises the percentiles, and one that falls among
// failed messages has no value.
func TestFailedRankLast(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		count, failed int64
		values        string // p50, p90, p99 and p99.9, with "–" for too few messages
		missing       string // of max and mean
	}{
		{1000, 0, "500 900 990 999", ""},
		{999, 1, "500 900 990 999", "max mean"},
		{990, 10, "500 900 990 none", "max mean"},
		{950, 50, "500 900 none none", "max mean"},
		{400, 600, "none none none none", "max mean"},
		{0, 100, "none none none –", "max mean"},
		{0, 5, "none – – –", "max mean"},
		{98, 1, "50 90 – –", "max mean"},
	} {
		h := NewHistogram()
		for i := range c.count {
			if err := h.RecordValue(i + 1); err != nil {
				t.Fatal(err)
			}
		}

		l := LatencyOfDue(h, c.failed)
		var values, missing []string
		for _, name := range []string{"p50", "p90", "p99", "p99.9"} {
			switch us := l.At(name); {
			case l.AmongFailures(name) == (us != nil):
				values = append(values, "–")
			case us == nil:
				values = append(values, "none")
			default:
				values = append(values, strconv.FormatInt(*us, 10))
			}
		}

		for _, name := range []string{"max", "mean"} {
			if l.AmongFailures(name) {
				missing = append(missing, name)
			}
		}

		if got := strings.Join(values, " "); got != c.values || strings.Join(missing, " ") != c.missing ||
			l.Count != c.count || l.Failed != c.failed {
			t.Errorf("%d succeeded, %d failed: %s and no %v, want %s and no %s", c.count, c.failed, got, missing, c.values, c.missing)
		}
	}
}

func TestDirectoryNames(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ workload, profile, want string }{
		{"flashsale", "go-single", "20250314T092653Z-flashsale-go-single"},
		{"../my sale.yaml", "/etc/prod.yaml", "20250314T092653Z-my_sale-prod"},
		{"Ünï", "..", "20250314T092653Z-_n_-"},
	} {
		if got := ID(t0, c.workload, c.profile); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}

	root := t.TempDir()
	for _, want := range []string{"a", "a-2", "a-3"} {
		dir, err := newDir(filepath.Join(root, "deep"), "a")
		if err != nil || filepath.Base(dir) != want {
			t.Errorf("got %s, %v", dir, err)
		}
	}
}

func TestCreateRejectsUsedDirectory(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	w, err := Create(dir, &Run{})
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}

	series := t.TempDir()
	if err := os.Rename(dir, filepath.Join(series, "1")); err != nil {
		t.Fatal(err)
	}

	for _, dir := range []string{series, filepath.Join(series, "1")} {
		if _, err := Create(dir, &Run{}); err == nil || !strings.Contains(err.Error(), "--out") {
			t.Errorf("%s: got %v", dir, err)
		}
	}

	w2, err := Create(t.TempDir(), &Run{})
	if err != nil {
		t.Fatal(err)
	}
	defer w2.Close()

	for _, name := range []string{"", "../x", "a/b"} {
		if w2.Interval(name, t0, t0, NewHistogram()) == nil {
			t.Errorf("log name %q is taken", name)
		}
	}
}

// Create does not overwrite other files, and tolerates those that it would not touch.
func TestCreateKeepsFilesOfOthers(t *testing.T) {
	t.Parallel()

	for name, taken := range map[string]bool{
		"report.html": true, "plot.svg": true, "send.hlog": true, "timeline.jsonl": true, "ledger.bin": true, "rmqbench.log": true,
		"notes.txt": false, "lost+found": false,
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, name), []byte("mine"), 0o600); err != nil {
			t.Fatal(err)
		}

		w, err := Create(dir, &Run{})
		if taken != (err != nil && strings.Contains(err.Error(), name)) {
			t.Errorf("%s: %v", name, err)
		}
		if w != nil {
			_ = w.Close()
		}
	}
}

// An error names the destination, not the temporary file.
func TestReplaceFileNamesTheFile(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "taken", "x"), 0o755); err != nil {
		t.Fatal(err)
	}

	for _, path := range []string{filepath.Join(dir, "taken"), filepath.Join(dir, "none", "x.html")} {
		if err := ReplaceFile(path, nil); err == nil || !strings.Contains(err.Error(), " "+path+": ") {
			t.Errorf("%s: %v", path, err)
		}
	}

	if dropped, err := os.ReadDir(dir); err != nil || len(dropped) != 1 {
		t.Errorf("left behind: %v %v", dropped, err)
	}
}

func TestSaveReplacesInOneStep(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	run := &Run{Started: t0}
	w, err := Create(dir, run)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()

	done := make(chan error, 1)
	go func() {
		for i := range 50 {
			run := Run{Started: t0, Finished: second(i), Workload: Workload{Text: strings.Repeat("x", i*1000)}}
			run.Verdict.Status = Valid
			if err := w.Save(&run); err != nil {
				done <- err
				return
			}
		}

		done <- nil
	}()

	for {
		if _, err := ReadRun(dirFiles(dir), dir); err != nil {
			t.Fatal(err)
		}

		select {
		case err := <-done:
			if err != nil {
				t.Fatal(err)
			}
			dropped, err := filepath.Glob(filepath.Join(dir, ".run.json*"))
			if err != nil || len(dropped) > 0 {
				t.Errorf("left behind: %v %v", dropped, err)
			}
			return
		default:
		}
	}
}

func TestProbe(t *testing.T) {
	t.Parallel()

	root := fstest.MapFS{
		"proc/sys/kernel/osrelease": {Data: []byte("6.1.0-18-amd64\n")},
		"proc/cpuinfo":              {Data: []byte("processor\t: 0\nmodel name\t: Fast CPU @ 3GHz\nprocessor\t: 1\n")},
		"proc/meminfo":              {Data: []byte("MemTotal:       2048 kB\nMemFree: 1 kB\nSwapTotal: 4 kB\n")},
		"sys/fs/cgroup/memory.max":  {Data: []byte("1048576\n")},
		"etc/os-release":            {Data: []byte("NAME=x\nPRETTY_NAME=\"Some Linux 12\"\n")},
		"sys/devices/system/cpu/cpu0/cpufreq/scaling_governor": {Data: []byte("performance\n")},
		"proc/self/mountinfo": {Data: []byte(`22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
23 22 0:5 / /data\040one rw - xfs /dev/sdb rw
24 22 0:6 / /data\040one/tmp rw - tmpfs tmpfs rw
torn
`)},
	}

	e := probeEnvironment(root, "/data one/store")
	if e.SwapBytes != 4096 || e.MemoryLimit != 1<<20 || e.CPULimit != 0 || e.Disk != (Disk{Mount: "rw"}) {
		t.Errorf("%+v", e)
	}
	if e.Kernel != "6.1.0-18-amd64" || e.CPU != "Fast CPU @ 3GHz" || e.MemoryBytes != 1<<20 || e.Cores < 1 ||
		e.Filesystem != "xfs" || e.Governor != "performance" || !strings.HasPrefix(e.OS, "Some Linux 12 (") {
		t.Errorf("%+v", e)
	}

	for path, want := range map[string]string{"/data one/tmp/a": "tmpfs", "/data": "ext4", "/data one2": "ext4", "": ""} {
		if got := probeEnvironment(root, path).Filesystem; got != want {
			t.Errorf("%s is on %q, want %q", path, got, want)
		}
	}

	if e := probeEnvironment(fstest.MapFS{}, ""); e.Kernel != "" || e.MemoryBytes != 0 || e.Cores < 1 {
		t.Errorf("unknown machine: %+v", e)
	}
	if e := Probe(filepath.Join(t.TempDir(), "not", "there")); e.Cores < 1 {
		t.Errorf("%+v", e)
	}
}

// TestProbeDisk looks at what is below a partition, a volume and the layers of a
// container, and at the limits of control groups of both versions.
func TestProbeDisk(t *testing.T) {
	t.Parallel()

	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text + "\n")} }
	root := fstest.MapFS{
		"proc/self/mountinfo": file(`22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw,data=ordered
23 22 0:50 / /b rw,noatime - btrfs /dev/nvme0n1 rw,compress=zstd:1,subvol=/@
24 22 0:60 / /c rw - overlay overlay rw,lowerdir=/a:/b,upperdir=/u
25 22 0:61 / /n rw - cifs //server/share rw,username=me,password=hush,vers=3.0`),
		"proc/self/cgroup":                               file("4:memory:/job/one\n1:cpu,cpuacct:/job\n0::/"),
		"sys/dev/block/8:1/uevent":                       file("MAJOR=8\nDEVNAME=sda1\nDEVTYPE=partition"),
		"sys/block/sda/sda1/partition":                   file("1"),
		"sys/block/sda/device/model":                     file("Spinner 3000  "),
		"sys/block/sda/queue/rotational":                 file("1"),
		"sys/block/sda/queue/scheduler":                  file("none [mq-deadline]"),
		"sys/block/sda/queue/write_cache":                file("write back"),
		"sys/block/nvme0n1/queue/rotational":             file("0"),
		"sys/block/nvme0n1/queue/scheduler":              file("none"),
		"sys/kernel/mm/transparent_hugepage/enabled":     file("always [madvise] never"),
		"sys/fs/cgroup/memory/job/memory.limit_in_bytes": file("4096"),
		"sys/fs/cgroup/memory/memory.limit_in_bytes":     file("9223372036854771712"),
		"sys/fs/cgroup/cpu/job/cpu.cfs_quota_us":         file("150000"),
		"sys/fs/cgroup/cpu/job/cpu.cfs_period_us":        file("100000"),
		"sys/fs/cgroup/cpu.max":                          file("max 100000"),
	}

	for path, want := range map[string]Disk{
		"/x": {Device: "sda", Model: "Spinner 3000", Rotational: true, Scheduler: "mq-deadline", WriteCache: "write back",
			Mount: "rw,relatime,data=ordered"},
		"/b": {Device: "nvme0n1", Scheduler: "none", Mount: "rw,noatime,compress=zstd:1"},
		"/c": {Mount: "rw"},
		"/n": {Mount: "rw,vers=3.0"},
	} {
		e := probeEnvironment(root, path)
		if diff := cmp.Diff(want, e.Disk); diff != "" {
			t.Errorf("%s: %s", path, diff)
		}
		if e.HugePages != "madvise" || e.CPULimit != 1.5 || e.MemoryLimit != 4096 || e.MemoryBytes != 4096 {
			t.Errorf("%s: %+v", path, e)
		}
	}
}

func TestPointWithoutANumber(t *testing.T) {
	t.Parallel()

	w, err := Create(t.TempDir(), &Run{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()

	if err := w.Point(Point{Nodes: map[string]NodePoint{"a": {CPU: math.NaN()}}}); err != nil {
		t.Fatal(err)
	}

	r, err := Open(w.dir)
	if err != nil || len(r.Points) != 1 || r.Points[0].Nodes["a"].CPU != -1 || r.Points[0].Lag == nil {
		t.Errorf("%v %s", err, fmt.Sprint(r.Points))
	}
}
