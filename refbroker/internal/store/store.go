// Package store keeps messages on disk in RocketMQ's own format: commit log,
// consume queues, key index, checkpoint and the files beside them. A Java
// broker can open what this package wrote, and the other way round.
//
// # Data flow
//
// Append encodes a record into a pooled buffer, takes the append lock, gives the
// record its offsets and store time and copies it into the open group; one pwrite
// takes the records of a group to the page cache, and they are there when Append
// returns, so kill -9 cannot lose them. SYNC_FLUSH then waits in Await for the
// group commit. Beside that path the dispatcher tails the
// log into consume queues and index and announces arrivals. Get reads units and
// hands out views of the mapped log.
//
// # Locks, in the order in which they are taken
//
//	cleaner.mu         one run of the cleaner, or a cut of the log
//	Store.flushing     queues and index become durable, or are cut
//	dispatcher.mu      one round of dispatch, or another change of queues and index
//	commitLog.syncing  the log becomes durable, or is cut
//	commitLog.mu       one append
//	queue.keeping      compaction takes messages of one queue, or loses some
//	compaction.mu      how far each queue is compacted
//	queueTable.mu      the map of queues
//	queue.mu           the files of one queue
//	indexFile.mu       entries and slots in memory
//
// # Files of the package
//
//	store.go      open, start, close             append.go    limits, encoding, the append
//	group.go      appends that share a write     logfile.go   one file and its mapping
//	commitlog.go  the log's files and writes     ahead.go     blocks ahead of the records
//	flush.go      group commit, periodic flush   dispatch.go  log to queues and index
//	queue.go      one consume queue              queues.go    all of them
//	unit.go       units, simple and batch        unitfiles.go the files that hold them
//	cqext.go      the extension of units         openfiles.go how many are open at once
//	batchqueue.go batch queues by time           offsetprops.go  properties with queue offsets
//	index.go      keys over index files          indexfile.go one index file
//	recover.go    after a stop or a crash        get.go       reads by offset
//	cut.go        what is cut off is kept        progress.go  how far recovery is
//	queuecheck.go damaged queues                 readcheck.go damaged records, on reading
//	disk.go       the policy of disk protection  clean.go     expiry, and a full disk
//	logpaths.go   a log of several folders       files.go     what lies in a folder of files
//	query.go      reads by time, key, position   replica.go   the copy of a master's log
//	remake.go     queues of the wrong kind       truncate.go  cuts off what a master lacks
//	clock.go      a clock that is set back       housekeeping.go  queues, index, checkpoint
//	bounds.go     where everything begins, ends  waiters.go   waiting for disk or replicas
//	bell.go       wakes a loop that has work     failure.go   after a flush that failed
//	readfault.go  a disk that cannot be read     indexrepair.go  damaged index files
//	coldread.go   what is on disk only
//	transientpool.go  appends that wait in memory (transientStorePoolEnable)
//	compaction.go  the newest message with each key, for compacted topics; kept.go: reads them
//	checkpoint.go, json.go, config.go, types.go
package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store/index"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
)

// Store is one open message store. Its methods may be called from several
// goroutines, except Open, Start and Close, which come in this order.
type Store struct {
	cfg      Config         // of Open
	settings func() *Config // the settings of the moment, see Options.Settings
	fs       vfs.FS
	logger   *slog.Logger
	host     netip.AddrPort

	lock          vfs.File
	log           *commitLog
	queues        *queueTable
	index         *index.Index // nil with messageIndexEnable=false
	checkpoint    *checkpoint
	flusher       *flusher
	dispatcher    *dispatcher
	compaction    *compaction
	syncMode      bool
	inMemoryBytes int64 // records that close to the end of the log count as being in memory
	hotBytes      int64 // the same for the control of cold reads

	fatalErr       atomic.Pointer[error] // why nothing can be written any more
	cleaner        *cleaner
	diskFull       atomic.Pointer[error] // why no messages are taken for a while
	confirmOffset  atomic.Int64          // readers see the log up to here, see Confirm; what is dispatched already stays visible
	onGrowth       atomic.Pointer[func()]
	truncateFailed atomic.Bool // by Truncate, which failed
	stoppedCleanly bool        // the last process stopped cleanly
	keepAbortFile  bool        // see KeepAbortFile
	requireConfirm bool        // Options.Confirmed
	flushMu        sync.Mutex  // queues and index are being made durable, or cut
	closed         atomic.Bool
	started        bool
	stop           context.CancelFunc
	running        sync.WaitGroup
	gets           getCounts
	rejected       atomic.Int64 // appends that failed a check

	progress   *progress    // of Open
	endAtOpen  int64        // end of the log when it was opened
	unreadable atomic.Int64 // messages that a reader had to leave out

	appendErrorLog, readErrorLog rate.Sometimes // log limiters: a disk problem affects every message
}

// Open locks the store's folder, loads what is there and recovers it. After it,
// everything readable can be read; Append has to wait for Start.
func Open(cfg Config, opt Options) (*Store, error) {
	if err := cfg.Check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if opt.FS == nil {
		opt.FS = vfs.OS
	}
	if opt.Log == nil {
		opt.Log = slog.Default()
	}
	s := &Store{cfg: cfg, fs: opt.FS, logger: opt.Log, host: opt.Host, syncMode: cfg.FlushDiskType == SyncFlush}
	if s.settings = opt.Settings; s.settings == nil {
		s.settings = func() *Config { return &s.cfg }
	}
	s.appendErrorLog.Interval, s.readErrorLog.Interval = time.Second, time.Second
	s.confirmOffset.Store(NoLimit)
	s.inMemoryBytes = memorySize() / 100 * int64(cfg.AccessMessageInMemoryMaxRatio)
	s.hotBytes = memorySize() / 100 * int64(cfg.AccessMessageInMemoryHotRatio)
	if err := s.takeLock(); err != nil {
		return nil, err
	}
	s.cleaner, s.progress = newCleaner(s, opt), newProgress(s.logger)
	s.progress.stop = opt.Stop
	s.requireConfirm = opt.RequireConfirm
	s.build(&opt)
	if err := s.load(); err != nil {
		err = fmt.Errorf("open store %s: %w", cfg.StorePathRootDir, err)
		return nil, errors.Join(err, s.release())
	}
	return s, nil
}

func (s *Store) path(name string) string { return filepath.Join(s.cfg.StorePathRootDir, name) }

func (s *Store) takeLock() error {
	if err := vfs.MakeDirs(s.fs, s.cfg.StorePathRootDir); err != nil {
		return fmt.Errorf("make store folder: %w", err)
	}
	f, err := s.fs.Create(s.path("lock"))
	if err != nil {
		return fmt.Errorf("open lock file: %w", err)
	}
	err = f.Lock()
	if errors.Is(err, vfs.ErrLocked) {
		err = fmt.Errorf("%w: %s", ErrLocked, s.cfg.StorePathRootDir)
	}
	if err == nil {
		_, err = f.WriteAt([]byte("lock"), 0)
	}
	if err != nil {
		f.Close()
		return fmt.Errorf("lock store: %w", err)
	}
	s.lock = f
	return nil
}

func (s *Store) build(opt *Options) {
	s.log = newCommitLog(&s.cfg, s.fs, s.logger)
	s.log.onSyncError, s.log.preallocEnabled = s.fail, s.syncMode
	if s.cfg.TransientStorePoolEnable && !opt.Slave {
		s.log.usePool(&s.cfg)
	}
	s.queues = newQueueTable(&s.cfg, s.fs, opt.IsBatchTopic)
	s.queues.onSyncError, s.queues.rebuild = s.fail, opt.Rebuild
	s.queues.log, s.queues.progress = s.log, s.progress
	levels, _ := conf.DelayLevels(s.cfg.MessageDelayLevel)
	if s.cfg.MessageIndexEnable {
		s.index = index.New(s.log, index.Options{
			FS: s.fs, Logger: s.logger, Dir: s.path("index"), Slots: s.cfg.MaxHashSlotNum, Entries: s.cfg.MaxIndexNum,
			ClockSlack: ClockSlack, OnSyncError: s.fail, Progress: s.progress.set,
		})
	}
	s.dispatcher = &dispatcher{
		mu:  newRoundLock(),
		log: s.log, queues: s.queues, index: s.index, levels: levels, logger: s.logger,
		onArrival: opt.OnArrival, multi: s.cfg.EnableMultiDispatch, lmq: s.cfg.EnableLmq,
		limit: s.ConfirmOffset, mayEndInRecord: s.mayEndInRecord, wakeup: task.NewSignal(), retryDelay: time.Second,
	}
	if s.cfg.EnableCalcFilterBitMap {
		s.dispatcher.bitMap = opt.BitMap
	}
	s.compaction = newCompaction(s, opt)
	s.log.onWrite = s.notifyGrowth
	s.flusher = &flusher{
		waiters:  Waiters{TimeoutStatus: FlushDiskTimeout},
		settings: s.settings, log: s.log, wakeup: task.NewSignal(), onSyncError: s.fail, flushNow: make(chan struct{}, 1),
		hasFailed: func() bool { return s.fatalErr.Load() != nil },
		onFlushed: s.wakeDispatch,
	}
}

// load loads the parts and recovers, in Java's order.
func (s *Store) load() (err error) {
	clean := true
	if _, err := s.fs.Stat(s.path("abort")); err == nil {
		clean = false
		if err := s.rereadAfterFailedFlush(); err != nil {
			return err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if s.checkpoint, err = openCheckpoint(s.fs, s.path("checkpoint")); err != nil {
		return err
	}
	s.flusher.checkpoint = s.checkpoint
	recorded := s.checkpoint.current()
	if s.requireConfirm {
		s.confirmOffset.Store(max(recorded.confirmPhysical, 0))
	}
	if err := s.log.load(); err != nil {
		return err
	}
	if len(*s.log.files.Load()) == 0 {
		if err := s.handleMissingLog(); err != nil {
			return err
		}
	}
	if err := s.queues.load(clean); err != nil {
		return err
	}
	if s.index != nil {
		if err := s.index.Load(); err != nil {
			return err
		}
	}
	if err := s.recover(clean); err != nil {
		return err
	}
	end := s.log.writeOffset.Load()
	s.stoppedCleanly = clean && end >= recorded.logOffset && (end > 0 || recorded.logTime == 0) // Java's checkpoint has only the time
	if err := s.compaction.load(); err != nil {
		return err
	}
	if err := vfs.MakeDirs(s.fs, s.queues.dir(simpleQueue)); err != nil { // as Java does: its disk use counts
		return fmt.Errorf("make consume queue folder: %w", err)
	}
	return nil
}

// Start lets messages in and starts the loops beside the append path.
func (s *Store) Start() error {
	if err := s.writeAbortFile(false); err != nil {
		return fmt.Errorf("start store: %w", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	s.stop, s.started = stop, true
	if s.log.pool != nil {
		s.running.Go(func() { s.commitLoop(ctx) })
	}
	s.log.startSpares(ctx.Done(), &s.running)
	s.running.Go(func() { s.dispatcher.run(ctx) })
	s.running.Go(func() { s.runHousekeeping(ctx) })
	s.running.Go(func() { s.cleaner.run(ctx) })
	s.compaction.start(ctx)
	if s.syncMode {
		s.running.Go(func() { s.flusher.runSync(ctx) })
	} else {
		s.running.Go(func() { s.flusher.runAsync(ctx) })
	}
	return nil
}

// markRunning writes the abort file, which tells a crash from a stop. It is durable before
// anything else is written: a consume queue, too, may reach the disk before the
// records that it points to.
func (s *Store) writeAbortFile(sync bool) error {
	if err := vfs.WriteFile(s.fs, s.path("abort"), []byte(strconv.Itoa(os.Getpid())), sync); err != nil {
		return err
	}
	return s.fs.SyncDir(s.cfg.StorePathRootDir)
}

// confirmed is the offset up to which readers see the log.
func (s *Store) ConfirmOffset() int64 {
	end := &s.log.writeOffset
	if s.syncMode {
		end = &s.log.flushed
	}
	gate := s.confirmOffset.Load()
	if gate != NoLimit {
		gate = max(gate, s.dispatcher.offset.Load())
	}
	return min(end.Load(), gate)
}

// notifyGrowth tells those who follow the log that it has grown.
func (s *Store) notifyGrowth() {
	if !s.syncMode {
		s.dispatcher.wakeup.Notify()
	}
	s.flusher.wakeup.Notify()
	if grown := s.onGrowth.Load(); grown != nil {
		(*grown)()
	}
}

// closeTimeout is how long Close waits for dispatch to catch up.
const closeTimeout = 30 * time.Second

// Close is a clean stop: what was appended is flushed, dispatched and
// checkpointed, and the abort file goes. If that is not possible the abort file
// stays, so that the next Open recovers as after a crash, and the reason is
// returned.
func (s *Store) Close() error {
	if s.closed.Swap(true) {
		return nil
	}
	s.log.mu.Lock()
	s.log.closed = true
	err := s.log.drain()
	s.log.mu.Unlock()
	if s.started {
		if err = s.shutDown(err); err != nil {
			err = fmt.Errorf("close store: %w", err)
		}
	} else if err == nil {
		// What a killed process wrote may be in the page cache only. If Open left an abort
		// file it stays, and the next Open does its work again.
		if err = s.log.sync(s.log.writeOffset.Load()); err != nil {
			s.fail(err)
		}
	}
	return errors.Join(err, s.release())
}

// shutDown ends what Start began. undone says what could not be written.
func (s *Store) shutDown(unwritten error) error {
	s.stop()
	s.running.Wait()
	if s.flusher.isDirty() {
		s.flusher.flushOnce()
	}
	s.flusher.waiters.Stop()
	s.log.dropSpare()
	if s.log.mode.Load() == modeSlave {
		unwritten = errors.Join(unwritten, s.truncatePartialRecord())
	}
	s.checkpointConfirmOffset(true)
	s.confirmOffset.Store(NoLimit) // nobody reads any more, and the folder is to be complete
	if unwritten != nil {
		return unwritten
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	s.dispatcher.drain(ctx)
	if s.dispatcher.offset.Load() < s.log.writeOffset.Load() && s.fatalErr.Load() == nil {
		return fmt.Errorf("%d bytes of the commit log are not dispatched", s.log.writeOffset.Load()-s.dispatcher.offset.Load())
	}
	s.compaction.ingestAll(ctx) // a Java broker would not do it later
	if err := s.writeIndex(true); err != nil {
		return err
	}
	s.flushQueues(true)
	if err := s.FatalError(); err != nil {
		return err
	}
	if err := s.checkpoint.write(); err != nil || s.keepAbortFile {
		return err
	}
	return s.fs.Remove(s.path("abort"))
}

// release closes files and lets go of the lock.
func (s *Store) release() error {
	s.log.close()
	s.queues.close()
	if s.index != nil {
		s.index.Close()
	}
	if s.checkpoint != nil {
		s.checkpoint.file.Close()
	}
	return s.lock.Close()
}
