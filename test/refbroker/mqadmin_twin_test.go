//go:build java

package refbroker_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker"
	"rmqbench/test/internal/harness"
)

// twin is a command for which Java's mqadmin and ours must print the same.
//
// To add commands, write a function such as topicTwins and list it in TestMqadminTwins. It passes a table of
// command lines to w.same, which runs each with Java's tool and then with ours. These words stand for
// addresses:
//
//	MASTER SLAVE  the brokers broker-a
//	OTHER         the master broker-b
//	CONTROLLER    the controller
//	NAMES         the name server, which every command gets with -n
//
// Each line runs twice, so it must be idempotent, or before must restore the state. Times are not compared;
// hide covers anything else that differs between calls.
type twin struct {
	line   string
	before string // a command that ours runs before each of the two
	hide   string // a regular expression
	sorted bool   // Java prints a hash table: the lines may be in any order
	// sampled is for statistics that the broker refreshes periodically. Java's must equal ours from before or from after.
	sampled bool
}

func TestMqadminTwins(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	for _, part := range []func(*twins){
		helpTwins, topicTwins, nameServerTwins, groupTwins, userTwins, messageTwins, exportTwins, brokerTwins,
	} {
		part(w)
	}
}

// twins are the two tools, with a cluster to look at.
type twins struct {
	t      *testing.T
	java   *mqadmin
	ours   string // the program
	names  string
	places []string // pairs of a word and its address
}

func newTwins(t *testing.T) *twins {
	t.Helper()

	path := harness.Program(t, "mqadmin")
	c, err := refbroker.Start(t.Context(),
		refbroker.Config{Brokers: 2, Slaves: 1, Controllers: 1, NameServer: map[string]string{"orderMessageEnable": "true"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Stop() })

	w := &twins{t: t, java: startAdmin(t), ours: path, names: c.NameServer(), places: []string{"NAMES", c.NameServer()}}
	for _, n := range c.Brokers() {
		switch {
		case n.Name != "broker-a" && n.Master:
			w.places = append(w.places, "OTHER", n.Addr)
		case n.Name == "broker-a" && n.Master:
			w.places = append(w.places, "MASTER", n.Addr)
		case n.Name == "broker-a":
			w.places = append(w.places, "SLAVE", n.Addr)
		}
	}

	controller := regexp.MustCompile(`(?m)^controllerAddr +=  (.+)$`).FindStringSubmatch(w.run("getBrokerConfig -b MASTER"))
	if controller == nil {
		t.Fatal("the master names no controller")
	}

	w.places = append(w.places, "CONTROLLER", controller[1])
	return w
}

func (w *twins) args(line string) []string {
	return append(strings.Fields(strings.NewReplacer(w.places...).Replace(line)), "-n", w.names)
}

// run runs a command by our tool, and returns what it wrote anywhere.
func (w *twins) run(line string) string {
	out, _ := exec.Command(w.ours, w.args(line)...).CombinedOutput() // the output includes any error
	return string(out)
}

func (w *twins) runJava(line string) string { return w.java.run(w.args(line)...) }

func (w *twins) same(table []twin) {
	w.t.Helper()

	for _, c := range table {
		var earlier []string
		if c.sampled {
			earlier = c.lines(w.run(c.line))
		}

		var output [2][]string
		for i, run := range []func(line string) string{w.runJava, w.run} {
			if c.before != "" {
				w.run(c.before)
			}
			output[i] = c.lines(run(c.line))
		}

		if diff := cmp.Diff(output[0], output[1]); diff != "" && !slices.Equal(output[0], earlier) {
			w.t.Errorf("%s (-Java +ours):\n%s", c.line, diff)
		}
	}
}

var times = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(,\d{3})?`)

// lines returns what is to be the same of an output.
func (c *twin) lines(out string) []string {
	out = times.ReplaceAllString(strings.TrimRight(out, "\n"), "TIME")
	if c.hide != "" {
		out = regexp.MustCompile(c.hide).ReplaceAllString(out, "…")
	}

	lines := strings.Split(out, "\n")
	if c.sorted {
		slices.Sort(lines)
	}
	return lines
}

// unsupportedCommands are Java's commands that ours lacks, and flags that it spells differently.
var unsupportedCommands = []string{
	"exportMetadataInRocksDB", "rocksDBConfigToJson",
	"checkRocksdbCqWriteProgress --nameserverAddr", "printMsgByQueue --print",
}

// helpTwins finds each of Java's commands with its flags in ours.
func helpTwins(w *twins) {
	help := func(args ...string) string {
		out, _ := exec.Command(w.ours, append([]string{"help"}, args...)...).CombinedOutput()
		return string(out)
	}

	commands := regexp.MustCompile(`(?m)^   (\w+) `)
	flags := regexp.MustCompile(`(?m)^ +(?:-\w+,)? *(--\w+)`)
	found := 0
	compare := func(before string, form *regexp.Regexp, theirs, ours string) (all []string) {
		for _, match := range form.FindAllStringSubmatch(theirs, -1) {
			name := before + match[1]
			if slices.Contains(unsupportedCommands, name) {
				continue
			}

			found++
			if !slices.ContainsFunc(form.FindAllStringSubmatch(ours, -1), func(m []string) bool { return m[1] == match[1] }) {
				w.t.Errorf("there is no %s", name)
			}

			all = append(all, match[1])
		}

		return all
	}

	for _, name := range compare("", commands, w.java.run(""), help()) {
		compare(name+" ", flags, w.java.run("help", name), help(name))
	}

	if found < 300 {
		w.t.Errorf("found only %d commands and flags of Java's", found)
	}
}

func topicTwins(w *twins) {
	file := filepath.Join(w.t.TempDir(), "topics.json")
	if err := os.WriteFile(file, []byte(`[{"topicName":"TwinListed","readQueueNums":1,"writeQueueNums":1}]`), 0o644); err != nil {
		w.t.Fatal(err)
	}

	w.run("sendMsgStatus -b broker-a -c 3")
	w.same([]twin{
		{line: "updateTopic -b MASTER -t Twin -r 4 -w 3 -p 6 -a +message.type=FIFO"},
		{line: "updateTopic -c DefaultCluster -t Twin -u true -s true", sorted: true},
		{line: "updateTopic -c DefaultCluster -t Twin -o true", sorted: true, hide: `broker-[ab]:8;?`},
		{line: "updateTopic -b MASTER -t Twin -o true"},
		{line: "updateOrderConf -t Twin -m get"},
		{line: "updateOrderConf -t Twin -m put -v broker-a:8"},
		{line: "topicRoute -t Twin"},
		{line: "topicRoute -t Twin -l"},
		{line: "updateOrderConf -t Twin -m delete", before: "updateOrderConf -t Twin -m put -v broker-a:8"},
		{line: "updateTopicPerm -b MASTER -t Twin -p 6"},
		{line: "updateTopicPerm -b MASTER -t Twin -p 4", before: "updateTopic -b MASTER -t Twin"},
		{line: "updateTopicPerm -c DefaultCluster -t Twin -p 4", before: "updateTopic -c DefaultCluster -t Twin", sorted: true},
		{line: "updateTopicList -b MASTER -f " + file},
		{line: "allocateMQ -t TwinListed -i a,b"},
		{line: "topicStatus -t broker-a", hide: `Put TPS: \S+`}, // Java's tool always prints 0.0
		{line: "topicStatus -t Twin -c DefaultCluster"},
		{line: "topicClusterList -t Twin"},
		{line: "topicList", sorted: true},
		{line: "topicList -c", sorted: true},
		{line: "deleteTopic -t Twin -c DefaultCluster", before: "updateTopic -b MASTER -t Twin"},
	})
}

func nameServerTwins(w *twins) {
	w.same([]twin{
		{line: "updateKvConfig -s twins -k one -v two"},
		{line: "deleteKvConfig -s twins -k one", before: "updateKvConfig -s twins -k one -v two"},
		{line: "wipeWritePerm -b broker-b"},
		{line: "addWritePerm -b broker-b"},
		{line: "updateNamesrvConfig -k waitSecondsForService -v 46"},
		{line: "getNamesrvConfig", sorted: true},
	})
}
