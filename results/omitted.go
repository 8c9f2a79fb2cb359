package results

import "rmqbench/internal/i18n"

// Omitted returns how many successful messages are missing from the latencies of the operation, because their time was
// negative or unknown. Delayed messages are not among them: the operation delivery has their times.
func (o *Operation) Omitted() int64 {
	switch o.Name {
	case OpSend: // NegativeTime counts up to three times for each message
		return max(0, min(o.NegativeTime, o.Count-o.Latency.Count))
	case OpDelivery: // the ledger counts early messages
		return 0
	}
	return o.NegativeTime + o.Untimed
}

// ExplainNegativeTimes says how many latencies the percentiles leave out because the clocks disagreed.
func (r *Run) ExplainNegativeTimes() (notes []i18n.Message) {
	var received, negativeReceives, negativeSends, skewMicros int64
	for _, o := range r.Operations {
		switch {
		case o.Group != "": // the total has them too
		case o.Name == OpReceive:
			received += o.Count
			negativeReceives += o.NegativeTime
			skewMicros = max(skewMicros, o.ClockSkew)
		case o.Name == OpSend, o.Name == OpReply:
			negativeSends += o.NegativeTime
		}
	}

	if negativeReceives > 0 {
		notes = append(notes, i18n.Coded("latency.clockSkew", "%s of %s received {message|messages} {1:has|have} no "+
			"end-to-end latency, "+
			"because the sender's clock is ahead by at least %s; the latencies of the others are too low by as much",
			i18n.Count(negativeReceives), i18n.Count(received), i18n.Micros(skewMicros)).
			Advise("advice.syncClocks", "synchronize the clocks of the machines"))
	}
	if negativeSends > 0 {
		notes = append(notes, i18n.Coded("latency.clockSetBack",
			"negative times are excluded from the latencies of sends and replies, because the clock was set back: %s",
			i18n.Count(negativeSends)))
	}
	return notes
}
