//go:build java

package proxy

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmqbench/refbroker/protocol"
)

// twin is a client of one of two proxies for the same Java broker. Its topics and groups
// end in its name.
type twin struct {
	*testClient
	ctx  context.Context
	name string
}

func (w *twin) own(name string) string { return name + "-" + w.name }

// plain removes the suffix that own adds.
func plain(name string) string {
	before, _, _ := strings.Cut(name, "-")
	return before
}

// alike compares responses, but ignores ids, times, positions and error texts, which always differ.
var alike = cmp.Options{
	protocmp.Transform(),
	protocmp.IgnoreFields(&v2.Status{}, "message"),
	protocmp.IgnoreFields(&v2.Address{}, "port"),
	protocmp.IgnoreFields(&v2.SendResultEntry{}, "message_id", "transaction_id", "offset", "recall_handle"),
	protocmp.IgnoreFields(&v2.SystemProperties{}, "message_id", "store_timestamp", "delivery_timestamp", "receipt_handle",
		"queue_id", "queue_offset"),
	protocmp.IgnoreFields(&v2.AckMessageResultEntry{}, "message_id", "receipt_handle"),
	protocmp.IgnoreFields(&v2.ChangeInvisibleDurationResponse{}, "receipt_handle"),
	protocmp.IgnoreFields(&v2.RecallMessageResponse{}, "message_id"),
	protocmp.FilterField(&v2.Resource{}, "name", cmp.Comparer(func(a, b string) bool { return plain(a) == plain(b) })),
	protocmp.FilterField(&v2.DeadLetterQueue{}, "topic", cmp.Comparer(func(a, b string) bool { return plain(a) == plain(b) })),
	protocmp.IgnoreFields(&v2.DeadLetterQueue{}, "message_id"),
}

// twinRow is a request of a client. Both proxies must give the same response. If ours has another code, why
// gives the reason.
type twinRow struct {
	name string
	do   func(w *twin) (proto.Message, error)
	want v2.Code // of ours, where it is to be another than Java's
	why  string
}

// The same requests to this proxy and to Java's, with one Java broker.
func TestSameAsJava(t *testing.T) {
	t.Parallel()

	dist, names, broker := javaCluster(t)
	clients := map[string]*twin{}
	for name, addr := range map[string]string{"java": javaProxy(t, dist, names), "go": startProxy(t, names, nil).Addr()} {
		clients[name] = &twin{dial(t, addr, name), t.Context(), name}

		for topic, kind := range map[string]string{
			"N": typeNormal, "F": typeFIFO, "D": typeDelay, "X": typeTransaction, "M": typeMixed, "W": typeNormal,
		} {
			makeTopic(t, broker, topic+"-"+name, kind)
		}

		clients[name].warmUp(addr)
		group := protocol.NewSubscriptionGroupConfig("ordered-" + name)
		group.ConsumeMessageOrderly = true
		group.RetryMaxTimes = 3
		mustInvokeBody(t, broker, protocol.CodeUpdateAndCreateSubscriptionGroup, protocol.Marshal(&group))
	}

	var rows []twinRow
	for _, some := range [][]twinRow{routeRows(), settingsRows(), sendRows(), receiveRows(), receiptRows(), endRows()} {
		rows = append(rows, some...)
	}

	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			clients["java"].t = t
			clients["go"].t = t
			java, javaErr := row.do(clients["java"])
			ours, err := row.do(clients["go"])
			if (err == nil) != (javaErr == nil) {
				t.Fatalf("errors %v, Java's %v", err, javaErr)
			}

			diff := cmp.Diff(java, ours, alike)
			if row.want == 0 {
				if diff != "" {
					t.Errorf("Java's - and ours +: %s", diff)
				}
				return
			}

			if code := ours.(interface{ GetStatus() *v2.Status }).GetStatus().GetCode(); diff == "" || code != row.want {
				t.Errorf("%s: code %s, want %s, and not as Java: %s", row.why, code, row.want, java)
			}
		})
	}
}

// warmUp sends and receives until that succeeds: a cold JVM may need longer than the request timeout.
func (w *twin) warmUp(addr string) {
	w.t.Helper()
	first := &twin{dial(w.t, addr, "first"), w.ctx, w.name}
	first.sendSettings(consumer(v2.ClientType_SIMPLE_CONSUMER, w.own("first"), w.own("W"), "*"))

	for end := time.Now().Add(testTimeout); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		response, err := first.SendMessage(w.ctx, send(message(w.own("W"), "first", nil)))
		if err != nil || response.GetStatus().GetCode() != v2.Code_OK {
			continue
		}
		if _, all, err := first.receive(receiving(w.own("W"), w.own("first"))); err == nil && len(all) > 0 {
			first.ack("W", "first", all...)
			return
		}
	}

	w.t.Fatalf("%s takes or gives no message", w.name)
}

func routeRows() (rows []twinRow) {
	for _, topic := range []string{"N", "F", "M", "missing"} {
		rows = append(rows, twinRow{name: "route of " + topic, do: func(w *twin) (proto.Message, error) {
			return w.QueryRoute(w.ctx, &v2.QueryRouteRequest{Topic: named(w.own(topic)), Endpoints: endpointsOf("127.0.0.1:1")})
		}})
	}

	for _, topic := range []string{"", " ", "a b", "TBW102", "rmq_sys_x", strings.Repeat("x", 128)} {
		rows = append(rows, twinRow{name: "route of a bad topic " + topic, do: func(w *twin) (proto.Message, error) {
			return w.QueryRoute(w.ctx, &v2.QueryRouteRequest{Topic: named(topic), Endpoints: endpointsOf("127.0.0.1:1")})
		}})
	}

	for _, pair := range [][2]string{{"N", "g"}, {"N", "ordered"}, {"missing", "g"}} {
		rows = append(rows, twinRow{name: fmt.Sprint("assignment of ", pair), do: func(w *twin) (proto.Message, error) {
			return w.QueryAssignment(w.ctx,
				&v2.QueryAssignmentRequest{Topic: named(w.own(pair[0])), Group: named(w.own(pair[1])), Endpoints: endpointsOf("127.0.0.1:1")})
		}})
	}

	return append(rows, twinRow{name: "assignment of a system group", do: func(w *twin) (proto.Message, error) {
		return w.QueryAssignment(w.ctx,
			&v2.QueryAssignmentRequest{Topic: named(w.own("N")), Group: named("CID_RMQ_SYS_x"), Endpoints: endpointsOf("127.0.0.1:1")})
	}}, twinRow{name: "a caller without id", do: func(w *twin) (proto.Message, error) {
		nobody := dial(w.t, w.conn.Target(), "")
		return nobody.QueryRoute(w.ctx, &v2.QueryRouteRequest{Topic: named(w.own("N"))})
	}})
}

func settingsRows() (rows []twinRow) {
	settings := func(name string, of func(w *twin) *v2.Settings) {
		rows = append(rows, twinRow{name: "settings of " + name, do: func(w *twin) (proto.Message, error) {
			stream, err := dial(w.t, w.conn.Target(), w.own(name)).Telemetry(w.ctx)
			if err != nil {
				return nil, err
			}
			if err := stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: of(w)}}); err != nil {
				return nil, err
			}
			return stream.Recv()
		}})
	}

	settings("a producer", func(w *twin) *v2.Settings { return producer(w.own("N"), w.own("F")) })
	settings("a push consumer", func(w *twin) *v2.Settings {
		return consumer(v2.ClientType_PUSH_CONSUMER, w.own("g"), w.own("N"), "a || b")
	})

	settings("a consumer in order", func(w *twin) *v2.Settings {
		return consumer(v2.ClientType_SIMPLE_CONSUMER, w.own("ordered"), w.own("N"), "*")
	})

	settings("nobody", func(*twin) *v2.Settings { return &v2.Settings{} })
	settings("a producer of a bad topic", func(*twin) *v2.Settings { return producer("a b") })
	settings("a consumer without a group", func(*twin) *v2.Settings { return consumer(v2.ClientType_PUSH_CONSUMER, "", "N", "*") })

	settings("a consumer of another kind", func(w *twin) *v2.Settings {
		return consumer(v2.ClientType_PULL_CONSUMER, w.own("g"), w.own("N"), "*")
	})

	rows = append(rows, twinRow{name: "heartbeat of a stranger", do: func(w *twin) (proto.Message, error) {
		return dial(w.t, w.conn.Target(), w.own("stranger")).Heartbeat(w.ctx, &v2.HeartbeatRequest{ClientType: v2.ClientType_PRODUCER})
	}})
	for _, group := range []string{"g", "", "a b"} {
		rows = append(rows, twinRow{name: "heartbeat of the group " + group, do: func(w *twin) (proto.Message, error) {
			c := dial(w.t, w.conn.Target(), w.own("beating"))
			c.sendSettings(consumer(v2.ClientType_SIMPLE_CONSUMER, w.own("g"), w.own("N"), "*"))
			return c.Heartbeat(w.ctx, &v2.HeartbeatRequest{ClientType: v2.ClientType_SIMPLE_CONSUMER, Group: named(group)})
		}})
	}

	return append(rows, twinRow{name: "the end of a client", do: func(w *twin) (proto.Message, error) {
		c := dial(w.t, w.conn.Target(), w.own("ending"))
		c.sendSettings(producer(w.own("N")))
		return c.NotifyClientTermination(w.ctx, &v2.NotifyClientTerminationRequest{})
	}})
}

func sendRows() []twinRow {
	type change = func(*v2.SystemProperties)
	kind := func(k v2.MessageType) change { return func(s *v2.SystemProperties) { s.MessageType = k } }

	text := func(set func(*v2.SystemProperties, *string), v string) change {
		return func(s *v2.SystemProperties) { set(s, &v) }
	}

	tag := func(s *v2.SystemProperties, v *string) { s.Tag = v }
	group := func(s *v2.SystemProperties, v *string) { s.MessageGroup = v }

	in := func(d time.Duration) change {
		return func(s *v2.SystemProperties) {
			s.MessageType, s.DeliveryTimestamp = v2.MessageType_DELAY, timestamppb.New(time.Now().Add(d))
		}
	}

	rows := []twinRow{}
	add := func(name, topic, body string, f change, user map[string]string, want v2.Code, why string) {
		rows = append(rows, twinRow{"send " + name, func(w *twin) (proto.Message, error) {
			m := message(w.own(topic), body, f)
			if user != nil {
				m.UserProperties = user
			}
			return w.SendMessage(w.ctx, send(m))
		}, want, why})
	}

	add("nothing special", "N", "x", nil, nil, 0, "")
	add("with tag and keys", "N", "x", func(s *v2.SystemProperties) {
		text(tag, "a")(s)
		s.Keys = []string{"k1", "k2"}
	}, nil, 0, "")

	add("an empty body", "N", "", nil, nil, 0, "")
	add("a body that is too large", "N", strings.Repeat("x", 4<<20+1), nil, nil, 0, "")
	add("a blank tag", "N", "x", text(tag, " "), nil, 0, "")
	add("a tag with a bar", "N", "x", text(tag, "a|b"), nil, 0, "")
	add("a blank key", "N", "x", func(s *v2.SystemProperties) { s.Keys = []string{"  "} }, nil, 0, "")
	add("no id", "N", "x", func(s *v2.SystemProperties) { s.MessageId = "" }, nil, 0, "")
	add("a system property", "N", "x", nil, map[string]string{"UNIQ_KEY": "x"}, 0, "")
	add("a control character", "N", "x", nil, map[string]string{"a": "b\x01c"}, 0, "")
	add("large properties", "N", "x", nil, map[string]string{"a": strings.Repeat("x", 16<<10)}, 0, "")
	add("a group to a plain topic", "N", "x", text(group, "g"), nil, 0, "")
	add("no group to a FIFO topic", "F", "x", nil, nil, 0, "")

	add("a group", "F", "x", func(s *v2.SystemProperties) {
		text(group, "g")(s)
		kind(v2.MessageType_FIFO)(s)
	}, nil, 0, "")

	add("a long group", "F", "x", text(group, strings.Repeat("g", 64)), nil, 0, "")
	add("later", "D", "x", in(time.Hour), nil, 0, "")
	add("much too late", "D", "x", in(25*time.Hour), nil, 0, "")
	add("a transaction to a plain topic", "N", "x", kind(v2.MessageType_TRANSACTION), nil, 0, "")
	add("a half message", "X", "x", kind(v2.MessageType_TRANSACTION), nil, 0, "")

	add("a transaction recovered late", "X", "x", func(s *v2.SystemProperties) {
		kind(v2.MessageType_TRANSACTION)(s)
		s.OrphanedTransactionRecoveryDuration = durationpb.New(2 * time.Hour)
	}, nil, 0, "")

	add("to a topic that is missing", "missing", "x", nil, nil, v2.Code_TOPIC_NOT_FOUND, "Java finds that its type is another")
	return append(rows,
		twinRow{name: "send nothing", do: func(w *twin) (proto.Message, error) { return w.SendMessage(w.ctx, send()) }},
		twinRow{name: "send to two topics", do: func(w *twin) (proto.Message, error) {
			return w.SendMessage(w.ctx, send(message(w.own("N"), "x", nil), message(w.own("M"), "x", nil)))
		}})
}

// one sends a message and receives it, by a group of its own.
func (w *twin) one(topic, group string, change func(*v2.SystemProperties)) *v2.Message {
	w.t.Helper()
	response, err := w.SendMessage(w.ctx, send(message(w.own(topic), group, change)))
	if err != nil || response.GetStatus().GetCode() != v2.Code_OK {
		w.t.Fatalf("%s: %v, %v", w.name, response, err)
	}
	return w.next(topic, group, group)
}

// next receives until a message with the body comes, and acknowledges others.
func (w *twin) next(topic, group, body string) *v2.Message {
	w.t.Helper()

	for end := time.Now().Add(testTimeout); time.Now().Before(end); {
		status, all, err := w.receive(receiving(w.own(topic), w.own(group)))
		if code := status.GetCode(); err != nil || (code != v2.Code_OK && code != v2.Code_MESSAGE_NOT_FOUND) {
			w.t.Fatalf("%s receives %v, %v", w.name, status, err)
		}

		var found *v2.Message
		for _, m := range all {
			if string(m.Body) == body {
				found = m
				continue
			}
			w.ack(topic, group, m)
		}

		if found != nil {
			return found
		}
	}

	w.t.Fatalf("%s: %q does not come", w.name, body)
	return nil
}

func (w *twin) ack(topic, group string, messages ...*v2.Message) *v2.AckMessageResponse {
	w.t.Helper()
	r := &v2.AckMessageRequest{Topic: named(w.own(topic)), Group: named(w.own(group))}
	for _, m := range messages {
		r.Entries = append(r.Entries,
			&v2.AckMessageEntry{MessageId: m.SystemProperties.MessageId, ReceiptHandle: m.SystemProperties.GetReceiptHandle()})
	}

	response, err := w.AckMessage(w.ctx, r)
	if err != nil {
		w.t.Fatal(err)
	}
	return response
}

func receiveRows() []twinRow {
	started := func(name string, change func(*v2.ReceiveMessageRequest), want v2.Code, why string) twinRow {
		return twinRow{"receive " + name, func(w *twin) (proto.Message, error) {
			r := receiving(w.own("M"), w.own("nothing"))
			change(r)
			status, _, err := w.receive(r)
			return &v2.HeartbeatResponse{Status: status}, err
		}, want, why}
	}

	got := func(name, topic string, change func(*v2.SystemProperties)) twinRow {
		return twinRow{name: "receive " + name, do: func(w *twin) (proto.Message, error) {
			m := w.one(topic, strings.ReplaceAll(name, " ", "_"), change)
			return m, nil
		}}
	}

	group, tag := "g", "t"
	return []twinRow{
		started("before the settings are known", func(*v2.ReceiveMessageRequest) {}, v2.Code_MESSAGE_NOT_FOUND, "Java fails"),
		{name: "settings of the receiver", do: func(w *twin) (proto.Message, error) {
			settings, _ := w.sendSettings(consumer(v2.ClientType_SIMPLE_CONSUMER, w.own("g"), w.own("N"), "*"))
			return settings, nil
		}},
		started("nothing", func(*v2.ReceiveMessageRequest) {}, 0, ""),
		started("with a short time", func(r *v2.ReceiveMessageRequest) { r.InvisibleDuration = durationpb.New(time.Second) }, 0, ""),
		started("for a day", func(r *v2.ReceiveMessageRequest) { r.InvisibleDuration = durationpb.New(24 * time.Hour) }, 0, ""),
		started("by empty SQL", func(r *v2.ReceiveMessageRequest) {
			r.FilterExpression = &v2.FilterExpression{Type: v2.FilterType_SQL}
		}, 0, ""),
		started("by a bad group", func(r *v2.ReceiveMessageRequest) { r.Group = named("a b") }, 0, ""),
		started("from a topic that is missing", func(r *v2.ReceiveMessageRequest) { r.MessageQueue.Topic = named("missing") }, 0, ""),
		got("a plain one", "M", func(s *v2.SystemProperties) {
			s.Tag = &tag
			s.Keys = []string{"k1", "k2"}
		}),
		got("one of a group", "F", func(s *v2.SystemProperties) { s.MessageGroup = &group }),
		got("a timed one", "D", func(s *v2.SystemProperties) { s.DeliveryTimestamp = timestamppb.New(time.Now().Add(time.Second)) }),
		got("a packed one", "N", func(s *v2.SystemProperties) { s.BodyEncoding = v2.Encoding_GZIP }),
	}
}

// receiptRows are what consumers do with a message that they have.
func receiptRows() []twinRow {
	return []twinRow{
		{name: "acknowledge", do: func(w *twin) (proto.Message, error) {
			return w.ack("N", "acks", w.one("N", "acks", nil)), nil
		}},
		{name: "acknowledge nothing", do: func(w *twin) (proto.Message, error) { return w.ack("N", "acks"), nil }},
		{name: "postpone", do: func(w *twin) (proto.Message, error) {
			m := w.one("N", "later", nil)
			return w.ChangeInvisibleDuration(w.ctx, &v2.ChangeInvisibleDurationRequest{
				Topic: named(w.own("N")), Group: named(w.own("later")), MessageId: m.SystemProperties.MessageId,
				ReceiptHandle: m.SystemProperties.GetReceiptHandle(), InvisibleDuration: durationpb.New(time.Second),
			})
		}},
		{name: "receive it again", do: func(w *twin) (proto.Message, error) { return w.next("N", "later", "later"), nil }},
		{name: "postpone for a day", do: func(w *twin) (proto.Message, error) {
			return w.ChangeInvisibleDuration(w.ctx, &v2.ChangeInvisibleDurationRequest{
				Topic: named(w.own("N")), Group: named(w.own("later")), ReceiptHandle: "0 0 0 0 0 broker-a 0 0 0",
				InvisibleDuration: durationpb.New(24 * time.Hour),
			})
		}},
		{name: "postpone what has expired", do: func(w *twin) (proto.Message, error) {
			return w.ChangeInvisibleDuration(w.ctx, &v2.ChangeInvisibleDurationRequest{
				Topic: named(w.own("N")), Group: named(w.own("later")), ReceiptHandle: "0 0 0 0 0 broker-a 0 0 0",
				InvisibleDuration: durationpb.New(time.Second),
			})
		}},
		{name: "give up", do: func(w *twin) (proto.Message, error) {
			m := w.one("N", "dead", nil)
			return w.ForwardMessageToDeadLetterQueue(w.ctx, &v2.ForwardMessageToDeadLetterQueueRequest{
				Topic: named(w.own("N")), Group: named(w.own("dead")), MessageId: m.SystemProperties.MessageId,
				ReceiptHandle: m.SystemProperties.GetReceiptHandle(),
			})
		}},
		{name: "give up without a place", do: func(w *twin) (proto.Message, error) {
			return w.ForwardMessageToDeadLetterQueue(w.ctx, &v2.ForwardMessageToDeadLetterQueueRequest{
				Topic: named(w.own("N")), Group: named(w.own("dead")), ReceiptHandle: "0 0 0 0 0 broker-a 0 0",
			})
		}},
	}
}

// endRows are what producers do with a message that they have sent.
func endRows() []twinRow {
	return []twinRow{
		{name: "take back", do: func(w *twin) (proto.Message, error) {
			response, err := w.SendMessage(w.ctx, send(message(w.own("D"), "never", func(s *v2.SystemProperties) {
				s.DeliveryTimestamp = timestamppb.New(time.Now().Add(time.Hour))
			})))
			if err != nil {
				return nil, err
			}
			return w.RecallMessage(w.ctx,
				&v2.RecallMessageRequest{Topic: named(w.own("D")), RecallHandle: response.GetEntries()[0].GetRecallHandle()})
		}},
		{name: "take back nonsense", do: func(w *twin) (proto.Message, error) {
			return w.RecallMessage(w.ctx, &v2.RecallMessageRequest{Topic: named(w.own("D")), RecallHandle: "nonsense"})
		}},
		{name: "take back from a plain topic", do: func(w *twin) (proto.Message, error) {
			return w.RecallMessage(w.ctx, &v2.RecallMessageRequest{Topic: named(w.own("N")), RecallHandle: "nonsense"})
		}},
		{name: "commit", do: func(w *twin) (proto.Message, error) {
			response, err := w.SendMessage(w.ctx,
				send(message(w.own("X"), "committed", func(s *v2.SystemProperties) { s.MessageType = v2.MessageType_TRANSACTION })))
			if err != nil {
				return nil, err
			}
			return w.end("X", response.GetEntries()[0], v2.TransactionResolution_COMMIT)
		}},
		{name: "receive what was committed", do: func(w *twin) (proto.Message, error) {
			m := w.next("X", "committed", "committed")
			if id := m.UserProperties[protocol.PropTransactionID]; id != m.SystemProperties.MessageId {
				w.t.Errorf("the message %s is of the transaction %s", m.SystemProperties.MessageId, id)
			}
			delete(m.UserProperties, protocol.PropTransactionID)
			return m, nil
		}},
		{name: "end nothing", do: func(w *twin) (proto.Message, error) {
			return w.end("X", &v2.SendResultEntry{TransactionId: "unknown"}, v2.TransactionResolution_COMMIT)
		}},
		{name: "end without an id", do: func(w *twin) (proto.Message, error) {
			return w.end("X", &v2.SendResultEntry{}, v2.TransactionResolution_COMMIT)
		}},
	}
}

func (w *twin) end(topic string, sent *v2.SendResultEntry, how v2.TransactionResolution) (*v2.EndTransactionResponse, error) {
	return w.EndTransaction(w.ctx, &v2.EndTransactionRequest{
		Topic: named(w.own(topic)), MessageId: sent.GetMessageId(), TransactionId: sent.GetTransactionId(), Resolution: how,
		Source: v2.TransactionSource_SOURCE_CLIENT,
	})
}
