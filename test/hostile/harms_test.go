//go:build e2e

package hostile

import (
	"bytes"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

// harm is what the proxy does to the requests to a broker, and to their responses.
type harm struct {
	onRequest, onResponse func(*exchange)
}

// selection chooses messages by their numbers.
type selection func(number int) bool

func every(n int) selection { return func(number int) bool { return number > 0 && number%n == 0 } }
func only(n int) selection  { return func(number int) bool { return number == n } }
func after(n int) selection { return func(number int) bool { return number > n } }

// The offsets that a discarded message is acknowledged with.
func nextOffset(x *exchange) int64   { return x.offsets[x.queue()] }
func madeUpOffset(x *exchange) int64 { return 1_000_000 + int64(x.number) }

// discard acknowledges messages without storing them.
func discard(selected selection, offset func(*exchange) int64) harm {
	return harm{onRequest: func(x *exchange) {
		if !selected(x.number) {
			return
		}

		x.record(x.number)
		x.acknowledge(offset(x))
	}}
}

// erase stores messages, but leaves a hole in their place for every reader.
func erase(selected selection) harm {
	return harm{onResponse: func(x *exchange) {
		if selected(x.number) {
			x.record(x.number)
		}
		if x.isRead() {
			x.editMessages(func(number int, _ *protocol.Message) bool { return !selected(number) })
		}
	}}
}

// alteration changes the body or the properties of a message.
type alteration func(m *protocol.Message)

func flipLastBit(m *protocol.Message) {
	m.Body = bytes.Clone(m.Body)
	m.Body[len(m.Body)-1] ^= 1
}

func setFlag(m *protocol.Message) { m.Flag = 77 }

func setProperty(name, value string) alteration {
	return func(m *protocol.Message) { m.Properties = protocol.SetProperty(m.Properties, name, value) }
}

func removeProperty(name string) alteration {
	return func(m *protocol.Message) { m.Properties = protocol.RemoveProperty(m.Properties, name) }
}

// swapProperty replaces one value with the other. The result is valid for the workload, but not for this message.
func swapProperty(name, one, other string) alteration {
	return func(m *protocol.Message) {
		value := one
		if current, _ := protocol.Property(m.Properties, name); current == one {
			value = other
		}
		m.Properties = protocol.SetProperty(m.Properties, name, value)
	}
}

// alterStored changes every tenth message before the broker stores it, so that its checksum is right.
func alterStored(alter alteration) harm {
	return harm{onRequest: func(x *exchange) {
		if !every(10)(x.number) {
			return
		}

		x.record(x.number)
		x.alterSend(alter)
	}}
}

// alterDelivered changes every tenth message on its way to the consumers. A read-back finds it intact.
func alterDelivered(alter alteration) harm {
	return harm{onResponse: func(x *exchange) {
		if !x.isDelivery() {
			return
		}

		x.editMessages(func(number int, m *protocol.Message) bool {
			if every(10)(number) {
				x.record(number)
				alter(m)
			}
			return true
		})
	}}
}

// ignoreFilter subscribes the consumers with an expression that matches everything. It logs the deliveries whose property
// has another value than the one that the group has asked for.
func ignoreFilter(matchAll, property, wanted string) harm {
	widen := func(x *exchange) {
		switch {
		case x.request.Code == protocol.CodeHeartBeat:
			x.request.Body = widenSubscriptions(x, matchAll)
		case x.isDelivery() && strings.HasPrefix(x.field("topic"), "%"): // a retry topic has no filter
		case x.isDelivery() && x.isPop():
			x.request.Fields.Set("exp", matchAll)
		case x.isDelivery():
			x.request.Fields.Set("subscription", matchAll)
		}
	}

	observe := func(x *exchange) {
		if !x.isDelivery() {
			return
		}

		x.editMessages(func(number int, m *protocol.Message) bool {
			if value, _ := protocol.Property(m.Properties, property); value != wanted {
				x.record(number)
			}
			return true
		})
	}
	return harm{onRequest: widen, onResponse: observe}
}

func widenSubscriptions(x *exchange, matchAll string) []byte {
	var heartbeat protocol.HeartbeatData
	x.check(protocol.Unmarshal(x.request.Body, &heartbeat))

	for _, consumer := range heartbeat.ConsumerDataSet {
		for i := range consumer.SubscriptionDataSet {
			subscription := &consumer.SubscriptionDataSet[i]
			if subscription.SubString != "*" {
				subscription.SubString = matchAll
				subscription.TagsSet = nil
				subscription.CodeSet = nil
			}
		}
	}
	return new(protocol.Command).WithJSON(&heartbeat).Body
}

// moveToOtherTopic stores every tenth message in the second topic instead of the first.
func moveToOtherTopic(x *exchange) {
	if !every(10)(x.number) {
		return
	}

	x.record(x.number)
	x.send.Topic = strings.Replace(x.send.Topic, firstTopic, secondTopic, 1)
	x.encodeSend()
}

// copyToOtherTopic stores every tenth message in both topics, so that nothing is lost.
func copyToOtherTopic(x *exchange) {
	if !every(10)(x.number) {
		return
	}

	duplicate := *x
	moveToOtherTopic(&duplicate)
	duplicate.storeSilently()
}

// withholdQueues tells the first group that queues are empty. A pop does not name a queue, so its messages are removed from
// the response.
func withholdQueues(selected func(queue int) bool) harm {
	answerPull := func(x *exchange) {
		if !x.isDelivery() || x.isPop() {
			return
		}

		var pull protocol.PullMessageRequestHeader
		x.check(pull.Decode(x.request.Fields))
		if !selected(int(pull.QueueID)) {
			return
		}

		x.record(0)
		x.delay = time.Second
		x.respond(protocol.RespPullNotFound, &protocol.PullMessageResponseHeader{
			NextBeginOffset: pull.QueueOffset, MaxOffset: pull.QueueOffset,
		})
	}

	remove := withholdMessages(func(_ int, m *protocol.Message) bool { return selected(int(m.QueueID)) })
	return harm{onRequest: answerPull, onResponse: remove.onResponse}
}

// withholdMessages removes messages from the deliveries to the first group, which moves on without them.
func withholdMessages(selected func(number int, m *protocol.Message) bool) harm {
	return harm{onResponse: func(x *exchange) {
		if !x.isDelivery() {
			return
		}

		x.editMessages(func(number int, m *protocol.Message) bool {
			if selected(number, m) {
				x.record(number)
				return false
			}
			return true
		})
	}}
}

// rejectWhen rejects the requests that a condition selects.
func rejectWhen(condition func(*exchange) bool) harm {
	return harm{onRequest: func(x *exchange) {
		if condition(x) {
			x.reject()
		}
	}}
}

// rejectSendsAfter rejects every send after the first n messages, including probes.
func rejectSendsAfter(n int) harm {
	return rejectWhen(func(x *exchange) bool { return x.isSend() && x.progress() > n })
}

// rejectHalfAfter rejects every second message after the first n.
func rejectHalfAfter(n int) harm {
	return rejectWhen(func(x *exchange) bool { return x.number > n && x.number%2 == 0 })
}

// swallowWhen never answers the requests that a condition selects.
func swallowWhen(condition func(*exchange) bool) harm {
	return harm{onRequest: func(x *exchange) {
		if condition(x) {
			x.record(x.number)
			x.swallowed = true
		}
	}}
}

// stall holds the requests that a condition selects, until a time has passed since the first of them.
func stall(length time.Duration, condition func(*exchange) bool) harm {
	return harm{onRequest: func(x *exchange) {
		if condition(x) {
			x.record(0)
			x.delay = time.Until(x.began.Add(length))
		}
	}}
}

// delayResponses makes every send and every read slow.
func delayResponses(x *exchange) {
	if x.isSend() || x.isRead() {
		x.record(x.number)
		x.delay = 200 * time.Millisecond
	}
}

// storeLate holds the first attempt to send one message, while later messages overtake it.
func storeLate(number int, delay time.Duration) harm {
	return harm{onRequest: func(x *exchange) {
		if x.number == number && !x.harmed[number] {
			x.record(number)
			x.delay = delay
		}
	}}
}

// noteRetries remembers the deliveries that are not the first. With maxReconsume 1, these become dead letters if they fail.
func noteRetries(x *exchange) {
	if !x.isDelivery() {
		return
	}

	x.editMessages(func(_ int, m *protocol.Message) bool {
		x.retries[strconv.FormatInt(m.PhysicalOffset, 10)] = m.ReconsumeTimes > 0
		return true
	})
}

// rejectFirstDeadLetter rejects the first request that moves a message to the dead letter queue.
func rejectFirstDeadLetter(x *exchange) {
	var isDeadLetter bool
	switch {
	case x.isSend(): // orderly remoting consumers send the message themselves
		isDeadLetter = strings.HasPrefix(x.send.Topic, "%DLQ%") || strings.HasPrefix(x.send.Topic, "%RETRY%")
	case x.request.Code == protocol.CodeConsumerSendMsgBack:
		isDeadLetter = x.field("delayLevel") == "-1" || x.retries[x.field("offset")]
	}

	if isDeadLetter && len(x.harmed) == 0 {
		x.reject()
	}
}

// resetConnections closes every connection to the brokers when a message has been stored, before it is acknowledged.
func resetConnections(number int) harm {
	return harm{onResponse: func(x *exchange) {
		if x.number != number || x.harmed[number] {
			return
		}

		x.record(number)
		for l := range x.links {
			if l.broker != "" {
				l.close()
			}
		}
	}}
}
