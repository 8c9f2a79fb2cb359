package driver

import "time"

// BehaviorWatcher is a Driver that can tell when its client library delays or repeats messages of its own accord. Without
// it, such delays and repetitions count against the target.
type BehaviorWatcher interface {
	// WatchBehaviors begins to observe the driver's consumers. stop ends that, and returns what was observed, with one
	// entry for each group and kind of behavior.
	WatchBehaviors() (stop func() []Behavior)
}

// Behavior is what a driver has observed of one trait of its client library in one consumer group. It must rest on
// evidence from the run: that a library has the trait does not show that it had any effect.
//
// The members that cause an effect and those that suffer it may be in different processes. A run adds up the entries of its
// generators, and holds the client responsible only if the sum has both causes and an effect.
type Behavior struct {
	Group  string // as in ConsumerConfig
	What   Text   // what the library does, as a clause that names the library; it identifies the kind of behavior
	Advice Text   // what avoids the effect, as an imperative clause

	Causes int64 // how often a member did what What describes

	// Wait is the longest time for which a queue was not consumed as a result. From and To enclose all such times, and
	// count from the call of WatchBehaviors. IsWaiting says that a queue was still not consumed at the end.
	Wait, From, To time.Duration
	IsWaiting      bool
	// Repeats is the most messages that can have been delivered again as a result.
	Repeats int64
}

// add adds other observations of the same kind of behavior in the same group.
func (b *Behavior) add(other Behavior) {
	if other.Wait > 0 && (b.Wait == 0 || other.From < b.From) {
		b.From = other.From
	}
	b.To = max(b.To, other.To)
	b.Wait = max(b.Wait, other.Wait)
	b.IsWaiting = b.IsWaiting || other.IsWaiting

	b.Causes += other.Causes
	b.Repeats += other.Repeats
}

// SumBehaviors returns one entry for each group and kind of behavior, in the order of their first occurrence.
func SumBehaviors(all []Behavior) (sums []Behavior) {
	type key struct{ group, what string }

	indexes := map[key]int{}
	for _, b := range all {
		if i, ok := indexes[key{b.Group, b.What.Text}]; ok {
			sums[i].add(b)
			continue
		}

		indexes[key{b.Group, b.What.Text}] = len(sums)
		sums = append(sums, b)
	}
	return sums
}
