package oracle

import (
	"slices"
	"strings"
	"time"
)

// checkDetails checks what an example of a violation says about its message. receipts are those of its group.
func (r *reference) checkDetails(v node, receipts []receipt) {
	isResult := v.text("kind") == "severalResults" // its location is that of the request
	if isResult {
		receipts = r.matches.receipts
	}
	v.require("receivedAt", v.text("receivedAt") == "" || some(receipts, func(d receipt) bool {
		return v.isNear("receivedAt", d.at) && (isResult || v.count("offset") < 0 || v.locates(d.place))
	}), "the time of a delivery")

	named := where(r.messages, func(m *message) bool { return v.names(m) && !m.anonymous })
	if len(named) != 1 {
		v.require("topic", some(receipts, func(d receipt) bool { return d.topic == v.text("topic") }), "the group's topic")
		v.require("tag", v.text("receivedAt") != "" || v.text("tag") == "", "none without a delivery")
		v.require("key", v.text("receivedAt") != "" || v.text("key") == "", "none without a delivery")
		return
	}

	// Nothing is reported of the sends of another run, or of the last sends of a generator that has died.
	m := named[0]
	mayBeUnknown := r.died != never || !slices.Contains(r.sent, m) || r.run.child("ledger").flag("consumesOnly")
	require := func(name string, holds bool, want any) {
		v.require(name, holds || (mayBeUnknown && v.text(name) == ""), want)
	}

	require("topic", strings.HasPrefix(v.text("topic"), m.group.topic), m.group.topic)
	require("key", v.text("key") == m.key, m.key)
	require("tag", v.text("tag") == m.tag, m.tag)
	require("messageId", v.text("messageId") == m.messageID() || (!r.isAcked(m) && v.text("messageId") == ""), m.messageID())
	require("sentAt", v.isNear("sentAt", m.intended), m.intended)
	require("dueAt", v.isNear("dueAt", m.due) || (v.text("dueAt") == "" && v.text("kind") != "early"), m.due)
	require("offset", v.count("offset") < 0 && (m.ackedAt == nil || mayBeUnknown) || v.count("offset") >= 0 && r.wasSeenAt(v, m),
		"the message's offset")

	// The model damages only the bodies of deliveries.
	switch v.text("kind") {
	case "corrupt":
		require("field", v.text("field") == "body", "body")
		require("sent", strings.Contains(v.text("sent"), "CRC"), "a checksum")
		require("received", strings.Contains(v.text("received"), "CRC") && v.text("received") != v.text("sent"),
			"another checksum")
	case "noResult", "severalResults":
		require("field", v.text("field") == "match", "match")
		require("sent", v.text("sent") != "" && !some(r.answers, func(a *answer) bool {
			return a.request == m && a.value != "" && a.value != v.text("sent")
		}), "the value of its results")
	}
}

// isNear reports whether a field is a time of the model, to the millisecond to which due times are rounded.
func (n node) isNear(name string, want time.Duration) bool {
	got, err := time.Parse(time.RFC3339Nano, n.text(name))
	return err == nil && (got.Sub(epoch)-want).Abs() <= ms
}

// isTrueOfRequest reports whether a send has got no result, or several, as kind says.
func (r *reference) isTrueOfRequest(kind string, m *message) bool {
	answered := where(r.matches.answered, func(q *request) bool { return slices.Contains(q.sends, m) })
	if kind == "noResult" {
		return answered == nil
	}
	return some(answered, (*request).mayHaveSeveral)
}
