package outage

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

// Announcer tells the live view when the outages of a history in progress begin and end. The zero value
// is ready for use.
type Announcer struct{ known []announcement }

type announcement struct {
	clients  string
	extent   period
	listedAt time.Duration // when Update last got the outage
	millis   int64         // the length that was announced with the end
	hasEnded bool
}

// Update takes the recent outages at a time, and returns what is new about them. An end is announced
// again if a late result makes the outage longer.
func (a *Announcer) Update(outages []results.Outage, now time.Duration) (events []results.LiveEvent) {
	for _, o := range outages {
		from, to := o.Extent()
		extent := period{fromMillis(from), fromMillis(to)}

		// The other paths report the same end within one report of a generator, and one round.
		hasEnded := !o.Open && now-extent.to >= 2*history.Resolution

		i := slices.IndexFunc(a.known, func(known announcement) bool {
			return known.clients == o.Clients && known.extent.within(extent).length() > 0
		})
		if i < 0 {
			i = len(a.known)
			a.known = append(a.known, announcement{clients: o.Clients, extent: extent, hasEnded: true})
		}

		known := &a.known[i]
		known.extent = known.extent.join(extent)
		known.listedAt = now
		switch {
		case o.Open && known.hasEnded:
			known.hasEnded = false
			events = append(events, o.BeginEvent())
		case hasEnded && (!known.hasEnded || o.Millis > known.millis):
			known.hasEnded = true
			known.millis = o.Millis
			events = append(events, o.EndEvent())
		}
	}

	// An outage may stay in Finder.Recent long after its end, because its span goes on while the plan keeps a group away. If it
	// were forgotten before it leaves, each call would announce it again.
	a.known = slices.DeleteFunc(a.known, func(known announcement) bool { return known.listedAt < now-4*reorderWindow })
	return events
}
