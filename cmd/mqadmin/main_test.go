package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// asTool is the environment variable that makes the test binary act as mqadmin.
const asTool = "RMQBENCH_TEST_AS_MQADMIN"

func TestMain(m *testing.M) {
	requestTimeout = time.Minute // a broker may stall on a busy machine
	if os.Getenv(asTool) != "" {
		main()
	}
	os.Exit(m.Run())
}

// step is a command with its exit code and what it prints, a regular expression.
type step struct {
	line string
	code int
	want string
}

// exactly is the expression for a text and nothing else.
func exactly(text string) string { return "^" + regexp.QuoteMeta(text) + "$" }

// transcript runs commands in order against a name server. places has pairs of placeholder and value, which are
// substituted in arguments and expected output.
func transcript(t *testing.T, names string, places []string, steps []step) {
	t.Helper()

	here := strings.NewReplacer(append([]string{"NAMES", names}, places...)...)
	for _, s := range steps {
		out, code := execute(t, here.Replace(s.line)+" -n "+names)
		want := here.Replace(s.want)
		if code != s.code || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("%s ends with %d, want %d and\n%s\ngot\n%s", s.line, code, s.code, want, out)
		}
	}
}

// execute runs a command and returns its standard output and standard error.
func execute(t *testing.T, line string) (string, int) {
	t.Helper()
	var out, stderr bytes.Buffer
	code := run(t.Context(), strings.Fields(line), &out, &stderr)
	return out.String() + stderr.String(), code
}

// await repeats a command until its output matches. Statistics, registrations and disconnects take a moment to
// show.
func await(t *testing.T, line, want string) {
	t.Helper()

	eventually.NoError(t, func() error {
		if out, _ := execute(t, line); !regexp.MustCompile(want).MatchString(out) {
			return fmt.Errorf("%s does not print\n%s\nbut\n%s", line, want, out)
		}
		return nil
	})
}

// fill sends messages to the topic broker-a and waits until its queue has them all.
func fill(t *testing.T, names string, count int) {
	t.Helper()
	// The command sends one more message before it measures.
	if out, code := execute(t, fmt.Sprintf("sendMsgStatus -b broker-a -s 10 -c %d -n %s", count-1, names)); code != 0 {
		t.Fatal(out)
	}
	await(t, "topicStatus -t broker-a -n "+names,
		fmt.Sprintf(`\nbroker-a {26}0 {5}0 {21}%d {23}\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3}\n`, count))
}

func TestCommandLine(t *testing.T) {
	t.Parallel()

	for _, s := range []step{
		{"", 0, `(?m)^   topicRoute {26}show which`},
		{"help", 0, `(?m)^   topicRoute {26}show which`},
		{"--help", 0, `(?m)^   topicRoute `},
		{"help topicRoute", 0, `(?s)^mqadmin topicRoute: .*-t,   --topic  .*\(required\)\n.*-h,   --help .*-n,   --namesrvAddr `},
		{"topicRoute -h", 0, `^mqadmin topicRoute: `},
		{"topicroute --help", 0, `^mqadmin topicRoute: `},
		{"topicRuote", 2, `^mqadmin: there is no command topicRuote; .mqadmin help. lists them\n$`},
		{"help topicRuote", 2, `no command topicRuote`},
		{"topicRoute", 2, `^mqadmin: -t is missing: .*; .mqadmin help topicRoute. lists the flags\n$`},
		{"topicRoute --tropic x", 2, `there is no flag --tropic`},
		{"sendMsgStatus -b x -s 99999999999999", 2, `want 1 to \d+ bytes`},
		{"haStatus -b x -i 9999999999", 2, `-i 9999999999: want a whole number of 32 bits`},
		{"updateSubGroup -b x -g y -q 4294967297", 2, `-q 4294967297: want a whole number of 32 bits`},
		{"topicRoute -n 127.0.0.1:1 -t x", 1, `^mqadmin: request to 127\.0\.0\.1:1: `},
	} {
		if out, code := execute(t, s.line); code != s.code || !regexp.MustCompile(s.want).MatchString(out) {
			t.Errorf("%q ends with %d, want %d and %s, got\n%s", s.line, code, s.code, s.want, out)
		}
	}
}

// TestJavaOptions: scripts that set JAVA_OPT for Java's tool reach clusters that accept only TLS.
func TestJavaOptions(t *testing.T) {
	s := remoting.NewServer(remoting.ServerOptions{TLS: remoting.TLSEnforcing})
	t.Cleanup(func() { _ = s.Close() })
	s.Handle(protocol.CodeGetNamesrvConfig, func(r *remoting.Request) { r.Reply(&protocol.Command{Body: []byte("key=value\n")}) })
	addr, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	t.Setenv("NAMESRV_ADDR", "127.0.0.1:1") // the options come before it

	for _, tc := range []struct {
		options string
		code    int
		want    string
	}{
		{"-Dtls.enable=true", 0, `key +=  value\n`},
		{"-Dtls.enable=true -Dtls.config.file=/none", 2, `^mqadmin: JAVA_OPT: tls\.config\.file: .*/none`},
		{"-Dcom.rocketmq.remoting.frameMaxLength=32m", 2,
			`^mqadmin: -Dcom\.rocketmq\.remoting\.frameMaxLength=32m in JAVA_OPT.*: want [^\n]*\n$`},
		{"", 1, `^mqadmin: request to ` + addr.String()},
	} {
		t.Setenv("JAVA_OPT", "-Xmx1g -Drocketmq.namesrv.addr="+addr.String()+" "+tc.options)
		if out, code := execute(t, "getNamesrvConfig"); code != tc.code || !regexp.MustCompile(tc.want).MatchString(out) {
			t.Errorf("with %q it ends with %d, want %d and %s, got\n%s", tc.options, code, tc.code, tc.want, out)
		}
	}
}

// TestAddressServer: mqadmin finds the name servers by the web server that JAVA_OPT names, if nobody has named them.
func TestAddressServer(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, map[string]string{"/rocketmq/nsaddr": "127.0.0.1:1;127.0.0.1:2", "/rocketmq/mine": "127.0.0.1:3"}[r.URL.Path])
	}))
	defer web.Close()

	t.Setenv("NAMESRV_ADDR", "")
	domain := "-Drocketmq.namesrv.domain=" + web.Listener.Addr().String()
	for _, tc := range []struct {
		options string
		code    int
		want    string
	}{
		{"", 2, `^mqadmin: no name server given: `},
		{"-Drocketmq.namesrv.addr=http://127.0.0.1:4", 1, `^mqadmin: request to 127\.0\.0\.1:4: `},
		{domain, 1, `^mqadmin: request to 127\.0\.0\.1:1: .*\nrequest to 127\.0\.0\.1:2: `},
		{domain + " -Drocketmq.namesrv.domain.subgroup=mine", 1, `^mqadmin: request to 127\.0\.0\.1:3: `},
		{domain + " -Drocketmq.namesrv.domain.subgroup=none", 1,
			`^mqadmin: fetching the name servers from rocketmq\.namesrv\.domain: http://.*/rocketmq/none lists no name servers\n$`},
	} {
		t.Setenv("JAVA_OPT", tc.options)
		if out, code := execute(t, "topicRoute -t x"); code != tc.code || !regexp.MustCompile(tc.want).MatchString(out) {
			t.Errorf("with %q it ends with %d, want %d and %s, got\n%s", tc.options, code, tc.code, tc.want, out)
		}
	}
}

// A command flushes its output while it waits for a node, and prints nothing more once it is terminated.
func TestTerminatedWhileWaiting(t *testing.T) {
	t.Parallel()

	s := remoting.NewServer(remoting.ServerOptions{})
	t.Cleanup(func() { _ = s.Close() })

	s.Handle(protocol.CodeGetAllTopicListFromNameServer, func(r *remoting.Request) {
		r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.TopicList{TopicList: []string{protocol.PrefixRetry + "shop"}})})
	})

	s.Handle(protocol.CodeGetRouteInfoByTopic, (*remoting.Request).Ignore)
	addr, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command(os.Args[0], "consumerProgress", "-n", addr.String())
	cmd.Env = append(os.Environ(), asTool+"=true")
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}

	out := bufio.NewReader(pipe)
	head, _ := out.ReadString('\n')
	_ = cmd.Process.Signal(syscall.SIGTERM) // fails only if it has ended
	rest, _ := io.ReadAll(out)
	_ = cmd.Wait() // the output says it
	if !strings.HasPrefix(head, "#Group") || len(rest) > 0 {
		t.Errorf("it prints %s%s", head, rest)
	}
}

// fields makes fields from pairs of key and value.
func fields(pairs ...string) (f protocol.Fields) {
	for pair := range slices.Chunk(pairs, 2) {
		f = append(f, protocol.Field{Key: pair[0], Value: pair[1]})
	}
	return f
}

// fakeNode starts a server that has a response for each of these requests, and returns its address.
func fakeNode(t *testing.T, responses map[protocol.RequestCode]any) string {
	t.Helper()

	s := remoting.NewServer(remoting.ServerOptions{})
	t.Cleanup(func() { _ = s.Close() })

	for code, result := range responses {
		s.Handle(code, func(r *remoting.Request) {
			resp := r.Response()
			if header, ok := result.(protocol.Header); ok {
				resp.Header = header
			} else {
				resp.Body = protocol.Marshal(result)
			}
			r.Reply(resp)
		})
	}

	addr, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return addr.String()
}

// An unreachable broker does not keep a command from the others, but the exit code reports it.
func TestOneBrokerDown(t *testing.T) {
	t.Parallel()

	queue := protocol.MessageQueue{Topic: "Orders", BrokerName: "up"}
	up := fakeNode(t, map[protocol.RequestCode]any{
		protocol.CodeGetTopicStatsInfo: &protocol.TopicStatsTable{
			OffsetTable: map[protocol.MessageQueue]protocol.TopicOffset{queue: {MaxOffset: 5}},
		},
		protocol.CodeGetConsumeStats: &protocol.ConsumeStats{
			OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{queue: {BrokerOffset: 5, ConsumerOffset: 2}},
		},
		protocol.CodeInvokeBrokerToResetOffset: &protocol.ResetOffsetBody{OffsetTable: map[protocol.MessageQueue]int64{queue: 1}},
		protocol.CodeGetTopicConfig:            &protocol.TopicConfig{TopicName: "Orders", Perm: 6},
		protocol.CodeUpdateAndCreateTopic:      nil,
		protocol.CodeQueryTopicConsumeByWho:    &protocol.GroupList{GroupList: []string{"shop"}},
		protocol.CodeViewBrokerStatsData:       &protocol.BrokerStatsData{},
		protocol.CodeSendMessageV2:             &protocol.SendMessageResponseHeader{MsgID: "7F0000010000000100000000000000AA"},
	})

	brokers := map[string]protocol.BrokerData{}
	route := protocol.TopicRouteData{}
	for name, addr := range map[string]string{"down": "127.0.0.1:1", "up": up} {
		brokers[name] = protocol.BrokerData{Cluster: "C", BrokerName: name, BrokerAddrs: map[int64]string{0: addr}}
		route.BrokerDatas = append(route.BrokerDatas, brokers[name])
		writes := map[string]int32{"down": 1000, "up": 1}[name] // so that messages are for the one that is down
		route.QueueDatas = append(route.QueueDatas,
			protocol.QueueData{BrokerName: name, ReadQueueNums: 1, WriteQueueNums: writes, Perm: 6})
	}

	names := fakeNode(t, map[protocol.RequestCode]any{
		protocol.CodeGetRouteInfoByTopic: &route,
		protocol.CodeGetBrokerClusterInfo: &protocol.ClusterInfo{
			BrokerAddrTable: brokers, ClusterAddrTable: map[string][]string{"C": {"down", "up"}},
		},
		protocol.CodeGetAllTopicListFromNameServer: &protocol.TopicList{TopicList: []string{protocol.PrefixRetry + "shop", "Orders"}},
	})

	const missing = `mqadmin: request to 127\.0\.0\.1:1: `
	transcript(t, names, []string{"BROKER", up}, []step{
		{"topicStatus -t Orders", 1, `\nup {30}  0 {5}0 {21}5 .*\n\nTopic Put TPS: 0\.0\n` + missing},
		{"consumerProgress -g shop", 1, `\nConsume Diff Total: 3\n(?s:.*)` + missing},
		{"consumerProgress", 1, `\nshop .* 3\n` + missing},
		{"statsAll -t Orders", 1, `\nOrders +shop +3 .*\n` + missing},
		{"resetOffsetByTime -g shop -t Orders -s 0", 1, `\nup {38}  0 {39}  1 {39}\n` + missing},
		{"consumeMessage -t Orders", 1, `^` + missing + `.*\nBROKER responded`}, // the request reaches it, which is enough here
		{"sendMessage -t Orders -p x", 0, `\nup {30}  0     SEND_OK .*\n$`},
		{"sendMessage -t Orders -p x -b down", 1, `^` + missing + `.*\n$`},
		{"updateTopic -c C -t Orders", 1, `^create topic to BROKER success\.\n` + missing},
		{"updateTopicPerm -c C -t Orders -p 4", 1, `^update topic perm from 6 to 4 in BROKER success\.\n` + missing},
	})
}

// An unreachable name server is tried once, not before each request.
func TestOneNameServerDown(t *testing.T) {
	t.Parallel()

	var requests atomic.Int32
	s := remoting.NewServer(remoting.ServerOptions{})
	t.Cleanup(func() { _ = s.Close() })

	s.HandleDefault(func(r *remoting.Request) {
		requests.Add(1)
		r.Ignore()
		r.Conn.Close()
	})

	down, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	up := fakeNode(t, map[protocol.RequestCode]any{
		protocol.CodeGetAllTopicListFromNameServer: &protocol.TopicList{TopicList: []string{"Orders", "Returns"}},
		protocol.CodeGetRouteInfoByTopic:           &protocol.TopicRouteData{},
	})
	out, code := execute(t, "topicList -c -n "+down.String()+";"+up)
	if code != 0 || !regexp.MustCompile(`\n {22}Orders +\n {22}Returns +\n$`).MatchString(out) || requests.Load() != 1 {
		t.Errorf("it tries %d times, ends with %d and prints\n%s", requests.Load(), code, out)
	}
}

// With -i a command reports an unreachable node and continues.
func TestRepeat(t *testing.T) {
	t.Parallel()

	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()

	var out bytes.Buffer
	stderr := untilWritten{word: "\n", done: stop}
	code := run(ctx, strings.Fields("haStatus -b 127.0.0.1:1 -i 1"), &out, &stderr)
	if code != 0 || !strings.HasPrefix(stderr.String(), "mqadmin: request to 127.0.0.1:1: ") {
		t.Errorf("ends with %d\n%s%s", code, &out, &stderr)
	}
}

// TestFlags checks the options or the error that each command line yields.
func TestFlags(t *testing.T) {
	t.Parallel()

	sample := flags{
		{"t", "topic", "", required},
		{"b", "brokerAddr", "", oneOf},
		{"c", "clusterName", "", oneOf},
		{"a", "attributes", "", 0},
		{"i", "index", "", int64Value},
		{"o", "order", "", boolValue},
		{"l", "list", "", noValue},
		{"bn", "brokerName", "", 0},
		{"s", "unit", "", 0},
		{"cf", "checkFrom", "", 0},
		{"ct", "checkTo", "", 0},
	}

	for _, c := range []struct {
		line  string
		want  options
		wrong string
	}{
		{"-t x -b y", options{"t": "x", "b": "y"}, ""},
		{"-tx -b=y", options{"t": "x", "b": "y"}, ""},
		{"--topic x --brokerAddr=y", options{"t": "x", "b": "y"}, ""},
		{"-topic x -clusterName=y", options{"t": "x", "c": "y"}, ""},
		{"--top x -clu y", options{"t": "x", "c": "y"}, ""},
		{"--t x -c y", options{"t": "x", "c": "y"}, ""},
		{"-t x -c y -bn z", options{"t": "x", "c": "y", "bn": "z"}, ""},
		{"-t x -c y -l -o TRUE", options{"t": "x", "c": "y", "l": "", "o": "TRUE"}, ""},
		{"-t x -c y -i -1", options{"t": "x", "c": "y", "i": "-1"}, ""},
		{"-t x -c y -i=-1", options{"t": "x", "c": "y", "i": "-1"}, ""},
		{"-t x -c y -a +k=v,-m", options{"t": "x", "c": "y", "a": "+k=v,-m"}, ""},
		{"-t x -c y -a -message.type", options{"t": "x", "c": "y", "a": "-message.type"}, ""},
		{"-t x -c y -n h:1;h:2", options{"t": "x", "c": "y", "n": "h:1;h:2"}, ""},
		{"-t x -c y -l z w -t u", options{"t": "x", "c": "y", "l": ""}, ""},
		{"- -t x -- -c y", options{"t": "x", "c": "y"}, ""},

		{"-t x", nil, "give one of -b and -c"},
		{"-t x -b y -c z", nil, "give one of -b and -c"},
		{"-b y", nil, "-t is missing"},
		{"-t x -b y, z", nil, "y, z: remove the space"},
		{"-b y -t", nil, "-t needs a value"},
		{"-t -b y", nil, "-t needs a value"},
		{"-t x -b=", nil, "-b needs a value"},
		{"-t x -b y -a=", nil, "-a needs a value"},
		{"-t x -b y -i 1.5", nil, "-i 1.5: want a whole number"},
		{"-t x -b y -o 1", nil, "-o 1: want true or false"},
		{"-t x -b y -l=false", nil, "-l false: want no value"},
		{"-t x --broker y", nil, "--broker may mean --brokerAddr or --brokerName"},
		{"-t x -b y -z", nil, "there is no flag -z"},
		{"-t x -b y -u", nil, "there is no flag -u"},
		{"-t x -b y --topics", nil, "there is no flag --topics"},
	} {
		got, err := sample.parse(strings.Fields(c.line))
		switch {
		case c.wrong != "" && (err == nil || !strings.Contains(err.Error(), c.wrong)):
			t.Errorf("%s: %v, want %s", c.line, err, c.wrong)
		case c.wrong == "" && (err != nil || !maps.Equal(got, c.want)):
			t.Errorf("%s becomes %v, %v, want %v", c.line, got, err, c.want)
		}
	}
}

func TestCommandTable(t *testing.T) {
	t.Parallel()

	names := map[string]bool{}
	for _, c := range commands {
		if c.name == "" || c.summary == "" || c.run == nil {
			t.Errorf("command %q is about %q, and runs: %t", c.name, c.summary, c.run != nil)
		}

		for _, name := range []string{c.name, c.alias} {
			if names[strings.ToLower(name)] && name != "" {
				t.Errorf("there are two commands %s", name)
			}
			names[strings.ToLower(name)] = true
		}

		taken := map[string]bool{}
		for _, f := range slices.Concat(c.flags, commonFlags) {
			if f.short == "" || f.usage == "" {
				t.Errorf("%s has a flag -%s --%s about %q", c.name, f.short, f.long, f.usage)
			}

			for _, name := range []string{"-" + f.short, "--" + f.long} {
				if taken[name] {
					t.Errorf("%s has two flags %s", c.name, name)
				}
				taken[name] = true
			}
		}
	}
}

// TestDocumentedCommands checks that the commands of the documentation can be typed.
func TestDocumentedCommands(t *testing.T) {
	t.Parallel()

	pages, err := filepath.Glob("../../docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}

	found := 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}

		for i, code := range strings.Split(string(text), "\n```") {
			if i%2 == 0 { // sentences
				continue
			}

			for _, m := range regexp.MustCompile(`mqadmin ([a-z]\w+)([^\n#|;)]*)`).FindAllStringSubmatch(code, -1) {
				found++
				if c := findCommand(m[1]); c == nil {
					t.Errorf("%s: there is no command %s", page, m[1])
				} else if _, err := c.flags.parse(strings.Fields(m[2])); err != nil {
					t.Errorf("%s: %s: %v", page, m[0], err)
				}
			}
		}
	}

	if found < 15 {
		t.Errorf("only %d commands were found", found)
	}
}
