package derive

import (
	"context"
	"sync"
	"time"

	"rmqbench/workloads/driver"
)

// steps divides the time that has messages into equal parts.
type steps struct {
	start  time.Time
	length time.Duration
	count  int
}

func (s steps) at(i int) time.Time { return s.start.Add(time.Duration(i) * s.length) }

var stepLengths = []time.Duration{
	time.Second, 5 * time.Second, 15 * time.Second, 30 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute,
	time.Hour, 6 * time.Hour,
}

// chooseSteps returns the shortest steps for which one search in each queue stays within maxSearches.
func chooseSteps(topics []*topic) (s steps) {
	var last time.Time
	queues := 0
	for _, t := range topics {
		for _, q := range t.queues {
			if q.end == q.begin {
				continue
			}

			queues++
			if s.start.IsZero() || q.first.Before(s.start) {
				s.start = q.first
			}
			if q.last.After(last) {
				last = q.last
			}
		}
	}

	span := max(0, last.Sub(s.start))
	for _, s.length = range stepLengths {
		s.count = int(span/s.length) + 1
		if (s.count-1)*queues <= maxSearches {
			return s
		}
	}

	return steps{s.start, span.Truncate(time.Second) + time.Second, 1}
}

// countMessages returns how many messages the queues together have stored in each step.
func (c *cluster) countMessages(ctx context.Context, queues []*queue, s steps) ([]int64, error) {
	counts := make([]int64, s.count)
	var mu sync.Mutex

	// divide counts the messages from offset begin until end, which lie in the steps from i until j. A time without
	// messages needs no further search.
	var divide func(ctx context.Context, q *queue, i, j int, begin, end int64) error
	divide = func(ctx context.Context, q *queue, i, j int, begin, end int64) error {
		if begin == end || j == i+1 {
			mu.Lock()
			defer mu.Unlock()
			counts[i] += end - begin
			return nil
		}

		middle := (i + j) / 2
		offset, err := c.offsetAt(ctx, q, s.at(middle))
		if err != nil {
			return err
		}

		offset = min(max(offset, begin), end) // store times may go back when a clock is set
		if err := divide(ctx, q, i, middle, begin, offset); err != nil {
			return err
		}
		return divide(ctx, q, middle, j, offset, end)
	}

	return counts, driver.ForEach(ctx, len(queues), inFlight, func(ctx context.Context, i int) error {
		return divide(ctx, queues[i], 0, s.count, queues[i].begin, queues[i].end)
	})
}
