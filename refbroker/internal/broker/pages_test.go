package broker

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// numberedTopics returns topics T0, T1 and so on, from one number up to another.
func numberedTopics(from, to int) map[string]protocol.TopicConfig {
	all := map[string]protocol.TopicConfig{}
	for i := from; i < to; i++ {
		name := "T" + strconv.Itoa(i)
		all[name] = protocol.NewTopicConfig(name)
	}
	return all
}

// TestPage compares pages of a table of 7 topics with those of Java's broker.
func TestPage(t *testing.T) {
	t.Parallel()
	version := protocol.DataVersion{Timestamp: 5, Counter: 3}
	same, other := string(protocol.Marshal(&version)), string(protocol.Marshal(&protocol.DataVersion{Counter: 4}))
	for _, tc := range []struct {
		name     string
		request  protocol.Fields
		from, to int
		total    string
	}{
		{"an old slave", nil, 0, 7, ""},
		{"an old slave that signs", fields("AccessKey", "a"), 0, 7, ""},
		{"the first page", fields("topicSeq", "0", "maxTopicNum", "3", "dataVersion", ""), 0, 3, "7"},
		{"the next one", fields("topicSeq", "3", "maxTopicNum", "2", "dataVersion", same), 3, 5, "7"},
		{"one topic would be left", fields("topicSeq", "3", "maxTopicNum", "3", "dataVersion", same), 3, 7, "7"},
		{"the table has changed", fields("topicSeq", "3", "maxTopicNum", "2", "dataVersion", other), 0, 2, "7"},
		{"any number", fields("topicSeq", "0"), 0, 7, "7"},
		{"after the end", fields("topicSeq", "9", "maxTopicNum", "3", "dataVersion", same), 7, 7, "7"},
		{"nonsense", fields("topicSeq", "-9", "maxTopicNum", "-3", "dataVersion", same), 0, 1, "7"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			page, answer := cut(topicPages, tc.request, version, numberedTopics(0, 7))
			total, _ := answer.Get("totalTopicNum")
			if diff := cmp.Diff(numberedTopics(tc.from, tc.to), page); diff != "" || total != tc.total {
				t.Errorf("total %q\n%s", total, diff)
			}
		})
	}
}

// sentPage is an answer of a master with topics from one number up to another.
type sentPage struct{ version, total, from, to int }

// scriptedMaster sends these pages, and notes after how many topics each was asked for.
func scriptedMaster(t *testing.T, pages []sentPage, skips *[]string) string {
	s := remoting.NewServer(remoting.ServerOptions{})
	s.Handle(protocol.CodeGetAllTopicConfig, func(r *remoting.Request) {
		skip, _ := r.Fields.Get("topicSeq")
		p := pages[min(len(*skips), len(pages)-1)]
		*skips = append(*skips, strings.Clone(skip))
		var answer protocol.Fields
		if p.total > 0 {
			answer = fields("totalTopicNum", strconv.Itoa(p.total))
		}
		replyPage(r, answer, &protocol.TopicConfigTable{DataVersion: protocol.DataVersion{Counter: int64(p.version)}, TopicConfigTable: numberedTopics(p.from, p.to)})
	})
	at, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return at.String()
}

// TestCopyPages: a slave puts the pages of a master together, and begins anew if the table changes.
func TestCopyPages(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name  string
		pages []sentPage
		skips string
		want  int // topics, -1 for none taken
		err   error
	}{
		{"three pages", []sentPage{{1, 5, 0, 2}, {1, 5, 2, 4}, {1, 5, 4, 5}}, "0 2 4", 5, nil},
		{"an old master sends all", []sentPage{{1, 0, 0, 5}}, "0", 5, nil},
		{"a known version", []sentPage{{7, 5, 0, 2}}, "0", -1, nil},
		{"a new version", []sentPage{{1, 5, 0, 2}, {2, 4, 0, 2}, {2, 4, 0, 2}, {2, 4, 2, 4}}, "0 2 0 2", 4, nil},
		{"one less, and the version is late", []sentPage{{1, 4, 0, 2}, {1, 3, 3, 4}, {2, 3, 0, 3}}, "0 2 0", 3, nil},
		{"no progress", []sentPage{{1, 4, 0, 2}}, "0 2 0 2 0 2 0 2 0 2", -1, errChanged},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			var skips []string
			addr, got := scriptedMaster(t, tc.pages, &skips), -1
			client := caller{remoting.NewClient(remoting.ClientOptions{})}
			defer client.Close()
			table := longTable[protocol.TopicConfigTable]{
				pages: topicPages, code: protocol.CodeGetAllTopicConfig,
				known: func(v versions) bool { return v.Data.Counter == 7 },
				len:   func(f *protocol.TopicConfigTable) int { return len(f.TopicConfigTable) },
				take:  func(f *protocol.TopicConfigTable) { got = len(f.TopicConfigTable) },
			}
			err := table.copy(t.Context(), client, addr)
			if got != tc.want || !errors.Is(err, tc.err) || strings.Join(skips, " ") != tc.skips {
				t.Errorf("%d topics, %v, asked for the pages after %v", got, err, skips)
			}
		})
	}
}

// TestKnownTopics: a slave takes the master's topics only if it has another version of them, or of
// the mappings of static topics.
func TestKnownTopics(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t.TempDir())
	own := newTopics(vfs.OS, func() *Config { return &cfg })
	next := own.version
	next.Next(0, next.Timestamp)
	for _, tc := range []struct {
		data    protocol.DataVersion
		mapping *protocol.DataVersion
		known   bool
	}{{own.version, &own.mappings.version, true}, {own.version, nil, true}, {next, &own.mappings.version, false}, {own.version, &next, false}} {
		if got := own.isVersion(versions{tc.data, tc.mapping}); got != tc.known {
			t.Errorf("%+v: known %v", tc, got)
		}
	}
}

// TestCreateTogether: topics that are created while the file is being written share the next write.
func TestCreateTogether(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t.TempDir())
	table, told := newTopics(vfs.OS, func() *Config { return &cfg }), [][]string{}
	table.changed = func(names ...string) { told = append(told, names) }
	var clients sync.WaitGroup
	table.changing.Lock()
	for name, c := range numberedTopics(0, 20) {
		clients.Go(func() {
			if table.update(c); table.get(name) == nil {
				t.Errorf("%s is not there when update returns", name)
			}
		})
	}
	eventually(t, "all clients wait", func() bool {
		return table.changing.Len() == 20
	})
	table.changing.Unlock()
	clients.Wait()
	if len(told) != 1 || len(told[0]) != 20 {
		t.Errorf("registered %v, want all together", told)
	}
}

// TestManyTopics: a slave gets a table of more than one page from its master.
func TestManyTopics(t *testing.T) {
	t.Parallel()
	names := startNames(t)
	master := startPeer(t, of(names, func(*Config) {}))
	slave := startPeer(t, of(names, func(c *Config) { slaveOf(c); c.SlaveSyncInterval = 20 }))
	many := numberedTopics(0, pageSize)
	master.b.topics.update(slices.Collect(maps.Values(many))...)
	eventually(t, "all topics on the slave", func() bool {
		known := slave.b.topics.names()
		maps.DeleteFunc(many, func(name string, _ protocol.TopicConfig) bool { return known[name] })
		return len(many) == 0
	})
}
