package store

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs/vfstest"
)

// TestFewOpenFiles uses more queues concurrently than files may be open, and leaves none open.
func TestFewOpenFiles(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	cfg.MappedFileSizeConsumeQueue = 5 * cqUnitSize
	cfg.EnableConsumeQueueExt = true
	s := open(t, cfg, Options{})
	opened := s.queues.opened
	opened.limit = minOpenFiles

	const queues, messages = 60, 12
	var wg sync.WaitGroup
	for w := range 4 {
		wg.Go(func() {
			for n := range messages * queues / 4 {
				if res := s.Append(message("T", int32((n*4+w)%queues), fmt.Sprint(n/(queues/4)))); res.Status != PutOK {
					t.Error(res.Status)
				}
				var res GetResult
				s.Get(GetQuery{Topic: "T", Queue: int32(n % queues), MaxMessages: 1}, &res)
				res.Release()
			}
		})
	}

	wg.Wait()
	s.awaitDispatch()

	for q := range int32(queues) {
		if got := s.bodies("T", q, 0); len(got) != messages || got[0] != "0" || got[messages-1] != fmt.Sprint(messages-1) {
			t.Fatalf("queue %d: %v", q, got)
		}
	}

	opened.mu.Lock()
	n := len(opened.files)
	opened.mu.Unlock()

	if n > minOpenFiles+4 || n < minOpenFiles/2 { // each goroutine may hold one more
		t.Errorf("%d files are open, limit %d", n, minOpenFiles)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	equal(t, len(opened.files), 0)
	again := open(t, cfg, Options{})
	equal(t, len(again.bodies("T", queues-1, 0)), messages)
}

func TestConnectionsDisplaceQueueFiles(t *testing.T) {
	t.Parallel()

	const descriptors, connections = 40, 20
	s := open(t, smallConfig(storetest.TempDir(t)), Options{})
	opened := s.queues.opened
	opened.changeLimit(descriptors - opened.limit)

	countFiles := func() int {
		opened.mu.Lock()
		defer opened.mu.Unlock()
		return len(opened.files)
	}

	useQueues := func(topic string) {
		for q := range int32(descriptors) {
			equal(t, s.Append(message(topic, q, "m")).Status, PutOK)
		}
		s.awaitDispatch()
	}

	useQueues("before")
	var releases []func()
	for range connections {
		releases = append(releases, s.ReserveDescriptor())
	}

	if n := countFiles(); n > descriptors-connections {
		t.Errorf("%d files are open beside %d connections, and there are %d descriptors", n, connections, descriptors)
	}

	for _, release := range releases {
		release()
	}

	useQueues("after")
	if n := countFiles(); n < descriptors {
		t.Errorf("only %d files are open after the connections have ended, want %d", n, descriptors)
	}
}

// TestAppendCreatesFirstFile: dispatch creates no file for a new queue, so new queues do not delay the others.
func TestAppendCreatesFirstFile(t *testing.T) {
	t.Parallel()

	var created atomic.Int64
	s := open(t, smallConfig(storetest.TempDir(t)), Options{FS: vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if op == vfstest.OpCreate && strings.Contains(path, "/consumequeue/") {
			created.Add(1)
		}
		return nil
	})})

	const queues = 5
	s.dispatcher.mu.lock()

	for id := range int32(queues) {
		s.put(message("T", id, "m"))
	}

	equal(t, created.Load(), queues)
	s.dispatcher.mu.Unlock()

	s.dispatcher.drain(t.Context())
	equal(t, created.Load(), queues)
	equal(t, s.MaxOffset("T", queues-1), 1)
}

// TestEmptyFirstFile: a queue whose first append has failed can still start in a later file, as on a slave.
func TestEmptyFirstFile(t *testing.T) {
	t.Parallel()

	s := open(t, smallConfig(storetest.TempDir(t)), Options{})
	q := s.queues.getForAppend("T", 0)
	start := 3 * q.unitsPerFile()
	if _, err := q.add(unit{phys: 100, size: 100, count: 1, base: start}, nil); err != nil {
		t.Fatal(err)
	}
	if err := q.flushUnits(0); err != nil {
		t.Fatal(err)
	}

	equal(t, q.firstUnit(), start)
}
