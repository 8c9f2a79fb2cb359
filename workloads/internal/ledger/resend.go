package ledger

// A client that repeats a send on its own may store the message once for each attempt. Each resend therefore explains
// one repeated delivery to each subscriber, if the repeat comes from a new offset and has no other cause. Such repeats
// are recorded as duplicates and reclassified when they are counted, because a coordinator may learn of the delivery
// before the resend.

// recordCopy records that the subscriber received a message again from a new offset, and reports whether a resend
// explains the copy.
func (s *subscription) recordCopy(seq int64) bool {
	earlierCopies := s.copies.add(seq)
	return s.account.resent.hasMoreThan(earlierCopies, seq)
}

// countCopies returns how many of a subscription's repeated deliveries the resends of the producer explain.
func (a *account) countCopies(subscription *subscription) int64 {
	explained := subscription.copies.countCommon(a.resent)
	if a.complete {
		return explained
	}

	// If a send has no result, its generator may have died before it could report the resends.
	for earlierCopies := range subscription.copies {
		for seq := range eachNumber(subscription.copies[earlierCopies].Minus(&a.acked)) {
			if !a.resent.hasMoreThan(earlierCopies, seq) && !a.hasResult(seq) {
				explained++
			}
		}
	}

	return explained
}

// wasResent reports whether the client has sent a message more than once. That is known when the send has its result.
func (a *account) wasResent(seq int64) bool { return a.resent.hasMoreThan(0, seq) }

// maxMultiplicity bounds how often a multiset holds one number. Clients make three attempts by default.
const maxMultiplicity = 64

// multiset counts sequence numbers: set i holds the numbers that were added more than i times.
type multiset []SequenceSet

// add adds seq, and returns how often seq had been added before.
func (m *multiset) add(seq int64) (timesBefore int) {
	for i := range maxMultiplicity {
		if i == len(*m) {
			*m = append(*m, SequenceSet{})
		}
		if (*m)[i].Add(seq) {
			return i
		}
	}

	return maxMultiplicity
}

// hasMoreThan reports whether seq was added more than a number of times.
func (m multiset) hasMoreThan(times int, seq int64) bool { return times < len(m) && m[times].Has(seq) }

// countCommon returns the size of the intersection of two multisets.
func (m multiset) countCommon(other multiset) (count int64) {
	for i := range min(len(m), len(other)) {
		count += countNumbers(m[i].And(&other[i]))
	}
	return count
}
