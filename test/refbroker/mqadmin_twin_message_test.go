//go:build java

package refbroker_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/google/go-cmp/cmp"
)

// table is a hash table as Java prints it, in any order.
var table = regexp.MustCompile(`\{[^{}]*=[^{}]*\}`)

// sameMessages is same for commands that print messages, with their properties.
func (w *twins) sameMessages(lines ...string) {
	w.t.Helper()

	for _, line := range lines {
		var output [2][]string
		for i, out := range []string{w.java.run(w.args(line)...), w.run(line)} {
			output[i] = new(twin).lines(table.ReplaceAllStringFunc(out, func(text string) string {
				entries := strings.Split(strings.Trim(text, "{}"), ", ")
				slices.Sort(entries)
				return "{" + strings.Join(entries, ", ") + "}"
			}))
		}

		if diff := cmp.Diff(output[0], output[1]); diff != "" {
			w.t.Errorf("%s (-Java +ours):\n%s", line, diff)
		}
	}
}

func messageTwins(w *twins) {
	const topic = "TwinMessages"
	w.run("updateTopic -b OTHER -r 1 -w 1 -t " + topic)
	sent := w.run("sendMessage -p hello -k twin -c red -m true -t " + topic)
	id := uniqKeyForm.FindString(sent)
	if id == "" {
		w.t.Fatalf("sendMessage printed no id:\n%s", sent)
	}
	w.run("sendMessage -t RMQ_SYS_TRACE_TOPIC -k " + id + " -p SubAfter\x01request\x01" + id +
		"\x015\x01false\x01twin\x010\x011797786732994\x01TwinShop\x02")
	w.java.await("TwinShop", w.args("queryMsgTraceById -i "+id)...) // then the index has all that was sent
	w.sameMessages(
		"queryMsgByKey -k twin -t "+topic,
		"queryMsgTraceById -i "+id,
		"queryMsgById -f UTF-8 -i "+id+" -t "+topic,
		"queryMsgByUniqueKey -i "+id+" -t "+topic,
		"queryMsgByOffset -b broker-b -i 0 -o 0 -t "+topic,
		"printMsg -t "+topic,
		"printMsg -d false -s red -t "+topic,
		"printMsg -s blue -t "+topic,
		"printMsgByQueue -a broker-b -i 0 -p true -d true -f true -t "+topic,
		"consumeMessage -b broker-b -i 0 -o 0 -t "+topic, // a second call fails in the same JVM, as does sendMessage
	)
	w.same([]twin{
		{line: "sendMessage -p hello -b broker-b -i 0 -t " + topic, hide: uniqKeyForm.String()},
		{line: "checkMsgSendRT -a 3 -s 10 -t " + topic, hide: `(?m)[\d.]+$`},
		{line: "exportPopRecord -b MASTER"},
	})

	for _, line := range []string{
		"deleteSubGroup -c DefaultCluster -g TwinCopy -r true", // else Java may print the groups in either order
		"updateTopic -b MASTER -t TwinStock -r 1 -w 1",
		"sendMessage -b broker-a -i 0 -t TwinStock -p one -c green",
		"sendMessage -b broker-a -i 0 -t TwinStock -p two -c red",
		"sendMessage -b broker-a -i 0 -t TwinStock -p three",
		"resetOffsetByTime -g TwinShop -t TwinStock -s 0 -b MASTER -q 0 -o 2",
	} {
		w.run(line)
	}
	leave := w.join("TwinShop")
	for offset := range 3 {
		w.sameMessages("queryMsgByOffset -b broker-a -i 0 -t TwinStock -o " + strconv.Itoa(offset))
	}
	leave()
	w.sameMessages("queryMsgByOffset -b broker-a -i 0 -t TwinStock -o 0")
}

// volatileFields matches values that vary with time or with the tool's version.
var volatileFields = regexp.MustCompile(`("\w+Tps"|"rocketmqVersion"):(\d[\d.]*|"\w+")`)

func exportTwins(w *twins) {
	store := w.t.TempDir()
	for line, file := range map[string]string{
		"exportMetadata -c DefaultCluster":       "metadata.json",
		"exportMetadata -c DefaultCluster -t -s": "topic.json",
		"exportMetadata -b MASTER -g":            "subscriptionGroup.json",
		"exportMetadata -b MASTER -t":            "topic.json",
		"exportConfigs -c DefaultCluster":        "configs.json",
		"exportMetrics -c DefaultCluster":        "metrics.json",
	} {
		line += " -f " + store
		var wrote [2]map[string]any
		for i, run := range []func(){func() { w.java.run(w.args(line)...) }, func() { w.run(line) }} {
			run()
			text, err := os.ReadFile(filepath.Join(store, file))
			if err == nil {
				text = volatileFields.ReplaceAll(text, []byte(`$1:0`))
				err = json.Unmarshal(text, &wrote[i])
			}
			if err != nil {
				w.t.Errorf("%s: %v\n%s", line, err, text)
			}

			delete(wrote[i], "exportTime")
			_ = os.Remove(filepath.Join(store, file))
		}

		if diff := cmp.Diff(wrote[0], wrote[1]); diff != "" {
			w.t.Errorf("%s (-Java +ours):\n%s", line, diff)
		}

		w.same([]twin{{line: line}})
	}
}
