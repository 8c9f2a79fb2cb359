package broker

import (
	"cmp"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// subscription is a subscription with its filter.
type subscription struct {
	protocol.SubscriptionData
	codes map[int32]struct{} // codes of the wanted tags; nil: all messages
	made  time.Time

	expression, kind string      // only for a subscription in a pull request: as the client wrote them
	inline           *filterData // only for such a one by SQL92: its filter, nil if it does not compile
}

func newSubscription(d protocol.SubscriptionData) *subscription {
	s := &subscription{SubscriptionData: d, made: time.Now()}
	if d.ClassFilterMode || d.SubString == "*" || !isTagType(d.ExpressionType) {
		return s
	}
	s.codes = make(map[int32]struct{}, len(d.TagsSet))
	for _, code := range d.CodeSet {
		s.codes[code] = struct{}{}
	}
	for _, tag := range d.TagsSet { // not CodeSet: for tags that are not ASCII, client-go's codes differ from Java's
		s.codes[protocol.JavaHash(tag)] = struct{}{}
	}
	return s
}

// parseSubscription makes a subscription from an expression. "*" and "" mean all messages;
// otherwise the expression has tags, separated by ||.
func parseSubscription(topic, expression, kind string, now time.Time) *subscription {
	d := protocol.SubscriptionData{
		Topic: topic, SubString: expression, SubVersion: now.UnixMilli(),
		ExpressionType: cmp.Or(kind, protocol.ExpressionTag),
	}
	var inline *filterData
	switch {
	case !isTagType(kind):
		if compiled, err := compileFilter(kind, expression); err == nil {
			inline = &filterData{compiled: compiled} // without bits, because stored messages may not have its bits yet
		}
	case expression == "" || expression == "*":
		d.SubString = "*"
	default:
		d.TagsSet = protocol.SplitTags(expression)
		d.RecomputeCodes()
	}
	s := newSubscription(d)
	s.made, s.expression, s.kind, s.inline = now, expression, kind, inline
	return s
}

func isTagType(kind string) bool { return kind == "" || kind == protocol.ExpressionTag }

// all reports whether the subscription wants all messages.
func (s *subscription) all() bool { return s.codes == nil }

// MatchUnit reports whether a tags code belongs to a subscribed tag. Different tags may have the
// same code, so consumers compare the text again.
func (s *subscription) MatchUnit(tagsCode int64, _ *store.ExtUnit) bool {
	if s.codes == nil {
		return true
	}
	_, ok := s.codes[int32(tagsCode)]
	return ok
}

// MatchRecord is always true: the broker compares only the codes of tags.
func (s *subscription) MatchRecord([]byte) bool { return true }
