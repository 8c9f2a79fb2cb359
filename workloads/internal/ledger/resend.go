package ledger

// A client that repeats a send on its own may store the message once for each attempt. Each resend therefore explains
// one repeated delivery to each subscriber, if the repeat comes from a new offset and has no other cause. Such repeats
// are recorded as duplicates and reclassified when they are counted, because a coordinator may learn of the delivery
// before the resend.

// maxMultiplicity bounds how often a multiset holds one number. Clients make three attempts by default.
const maxMultiplicity = 64

// multiset counts sequence numbers: set i holds the numbers that were added more than i times.
type multiset []SequenceSet

// add adds seq, and returns how often seq had been added before.
func (m *multiset) add(seq int64) (before int) {
	for ; before < maxMultiplicity; before++ {
		if before == len(*m) {
			*m = append(*m, SequenceSet{})
		}
		if (*m)[before].Add(seq) {
			break
		}
	}

	return before
}

// countCommon returns the size of the intersection of m and o.
func (m multiset) countCommon(o multiset) (n int64) {
	for i := range min(len(m), len(o)) {
		for from, to := range m[i].And(&o[i]) {
			n += to - from
		}
	}
	return n
}

// recordCopy records that the subscriber received a message again from a new offset, and reports whether a resend
// explains the copy.
func (v *subscription) recordCopy(seq int64) bool {
	a := v.account
	i := v.copies.add(seq)
	return i < len(a.resent) && a.resent[i].Has(seq)
}

// countCopies returns how many repeated deliveries the resends of a producer explain. If a send has no result, its
// generator may have died before it could report the resends.
func (v *subscription) countCopies(a *account) int64 {
	n := v.copies.countCommon(a.resent)
	if a.complete {
		return n
	}

	for i := range v.copies {
		for seq := range eachNumber(v.copies[i].Minus(&a.acked)) {
			isReported := i < len(a.resent) && a.resent[i].Has(seq)
			hasResult := a.failed.Has(seq) || a.unknown.Has(seq) || a.rolledBack.Has(seq)
			n += boolToInt(!isReported && !hasResult)
		}
	}
	return n
}

// wasResent reports whether the client has sent a message more than once. That is known when the send has its result.
func (a *account) wasResent(seq int64) bool { return len(a.resent) > 0 && a.resent[0].Has(seq) }
