// Package spool keeps slow readers away from a measurement. Whatever a run shows, exports or writes during the load
// goes through a Queue, so that a held terminal, a full pipe or a slow disk delays only the output that goes there.
package spool

import (
	"io"
	"slices"
	"sync"

	"rmqbench/internal/bug"
	"rmqbench/internal/i18n"
)

// DescribeSkipped tells the reader of a live display that it has missed n intervals and notes.
func DescribeSkipped(n int) i18n.Message {
	return i18n.Sprintf("%d {update was|updates were} skipped here, because the output was not read in time. "+
		"The measurement was not affected.", n)
}

// Queue runs jobs one at a time, in order, on a goroutine that exists only while there are jobs. Only Flush waits for a
// job. A Queue is safe for concurrent use. A nil Queue runs each job at once, in the caller.
//
// A job that panics ends neither the process nor the queue, so the owner must check Err.
type Queue struct {
	limit int
	bugs  bug.Recorder

	mu      sync.Mutex
	waiting []entry
	running bool
}

// entry is a job, or else a series of skipped jobs.
type entry struct {
	job        func()
	skipped    int
	reportSkip func(n int)
}

// New returns a queue that is full while limit jobs are waiting.
func New(limit int) *Queue { return &Queue{limit: limit} }

// Offer enqueues job, or skips it if the queue is full. The queue calls reportSkip in place of each series of skipped
// jobs, with their number.
func (q *Queue) Offer(job func(), reportSkip func(n int)) {
	if q == nil {
		job()
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	switch n := len(q.waiting); {
	case n < q.limit:
		q.enqueue(entry{job: job})
	case q.waiting[n-1].skipped > 0:
		q.waiting[n-1].skipped++
	default:
		q.enqueue(entry{skipped: 1, reportSkip: reportSkip})
	}
}

// Add enqueues a job that must not be skipped, and reports whether the queue is full. The caller must bound the number
// of jobs that it adds to a full queue.
func (q *Queue) Add(job func()) (isFull bool) {
	if q == nil {
		job()
		return false
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	q.enqueue(entry{job: job})
	return len(q.waiting) >= q.limit
}

// Flush waits for the jobs that were enqueued so far. A job must not call it.
func (q *Queue) Flush() {
	done := make(chan struct{})
	q.Add(func() { close(done) })
	<-done
}

// Err returns the first panic of a job so far, as an error that wraps bug.Err, or nil.
func (q *Queue) Err() error {
	if q == nil {
		return nil
	}
	return q.bugs.Err()
}

// enqueue requires q.mu.
func (q *Queue) enqueue(e entry) {
	q.waiting = append(q.waiting, e)
	if !q.running {
		q.running = true
		go q.run()
	}
}

func (q *Queue) run() {
	for e, ok := q.dequeue(); ok; e, ok = q.dequeue() {
		if e.skipped > 0 {
			q.bugs.Catch(func() { e.reportSkip(e.skipped) })
		} else {
			q.bugs.Catch(e.job)
		}
	}
}

func (q *Queue) dequeue() (e entry, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if len(q.waiting) == 0 {
		q.running = false
		return e, false
	}

	e = q.waiting[0]
	q.waiting[0] = entry{} // otherwise the array would retain the job's data
	q.waiting = q.waiting[1:]
	return e, true
}

// Writer offers each write to Queue. It is for logs, and like package slog it ignores the errors of To.
type Writer struct {
	Queue      *Queue
	To         io.Writer
	ReportSkip func(n int)
}

// Write implements io.Writer. It neither blocks nor fails.
func (w Writer) Write(p []byte) (int, error) {
	line := slices.Clone(p)
	w.Queue.Offer(func() { _, _ = w.To.Write(line) }, w.ReportSkip)
	return len(p), nil
}
