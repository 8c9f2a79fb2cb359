package workload

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/protocol"
)

// scriptedConn is a connection that accepts every write, and returns what the test has prepared one byte at a time.
type scriptedConn struct {
	net.Conn
	incoming []byte
}

func (*scriptedConn) Write(p []byte) (int, error) { return len(p), nil }
func (*scriptedConn) Close() error                { return nil }

func (c *scriptedConn) Read(p []byte) (int, error) {
	if len(c.incoming) == 0 {
		return 0, io.EOF
	}
	p[0] = c.incoming[0]
	c.incoming = c.incoming[1:]
	return 1, nil
}

func TestTap(t *testing.T) {
	t.Parallel()
	const none = history.NoOffset
	queue := history.Queue{Topic: Topic, Broker: "a", ID: 1}
	send := &protocol.Command{
		Code: protocol.CodeSendMessageV2, Body: bodyOf(1), Header: &protocol.SendMessageRequestHeader{Topic: Topic, QueueID: 1},
	}
	stored := &protocol.SendMessageResponseHeader{MsgID: "id", QueueID: 1, QueueOffset: 7}
	sent := func(outcome history.Completion, offset int64) []history.Op {
		return []history.Op{{
			Kind: history.Send, Outcome: outcome, Queue: queue, Offset: none, Messages: []history.Message{
				{ID: 1, Queue: queue, Offset: offset},
			},
		}}
	}
	pull := protocol.NewRequest(protocol.CodePullMessage,
		&protocol.PullMessageRequestHeader{ConsumerGroup: "g", Topic: Topic, QueueID: 1, QueueOffset: 7})
	record := func(body []byte, key string) *protocol.Command {
		return &protocol.Command{Body: protocol.AppendMessage(nil, &protocol.Message{
			Topic: Topic, QueueID: 1, QueueOffset: 7, Body: body, Properties: protocol.SetProperty("", protocol.PropKeys, key),
		})}
	}
	pulled := func(corrupt bool) []history.Op {
		return []history.Op{{
			Kind: history.Pull, Outcome: history.OK, Group: "g", Queue: queue, Offset: 7,
			Messages: []history.Message{{ID: 1, Queue: queue, Offset: 7, Corrupt: corrupt}},
		}}
	}
	flipped := bodyOf(1)
	flipped[len(flipped)-1] ^= 1

	for _, tt := range []struct {
		name              string
		request, response *protocol.Command
		want              []history.Op
	}{
		{"acknowledged", send, &protocol.Command{Header: stored}, sent(history.OK, 7)},
		{"not replicated", send, &protocol.Command{Status: protocol.RespFlushSlaveTimeout, Header: stored},
			sent(history.Unknown, none)},
		{"rejected", send, &protocol.Command{Status: protocol.RespSystemBusy}, sent(history.Fail, none)},
		{"no response", send, nil, sent(history.Unknown, none)},
		{"pulled", pull, record(bodyOf(1), "1"), pulled(false)},
		{"damaged body", pull, record(flipped, "1"), pulled(true)},
		{"damaged key", pull, record(bodyOf(1), "3"), pulled(true)},
		{"empty pull", pull, &protocol.Command{Status: protocol.RespPullNotFound}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := &Workload{Config: Config{History: new(history.History), Origin: time.Now()}, handles: map[string]history.Message{}}
			w.register(history.Message{})
			peer := new(scriptedConn)
			if tt.response != nil {
				tt.response.Flag = protocol.FlagResponse
				peer.incoming = encode(t, tt.response)
			}

			conn := &tappedConn{Conn: peer, w: w, broker: history.Node{Broker: "a"}, pending: map[int32]*history.Op{}}
			if _, err := conn.Write(encode(t, tt.request)); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadAll(conn); err != nil {
				t.Fatal(err)
			}

			conn.Close()
			if diff := cmp.Diff(tt.want, w.History.Ops, cmpopts.IgnoreFields(history.Op{}, "Start", "End", "Error")); diff != "" {
				t.Errorf("operations (-want +got):\n%s", diff)
			}
		})
	}
}

func encode(t *testing.T, cmd *protocol.Command) []byte {
	t.Helper()
	frame, err := protocol.AppendCommand(nil, cmd, protocol.MaxFrame)
	if err != nil {
		t.Fatal(err)
	}
	return frame
}
