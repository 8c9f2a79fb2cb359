package store

import (
	"fmt"
	"strings"
	"time"

	"rmqbench/refbroker/internal/conf"
)

// Values of Config.FlushDiskType.
const (
	AsyncFlush = "ASYNC_FLUSH"
	SyncFlush  = "SYNC_FLUSH"
)

// Config holds the keys of Java's MessageStoreConfig that the store supports, under their Java names. Sizes are
// in bytes and intervals in milliseconds.
//
// Message and transfer limits, flush intervals and page counts, timeouts and disk protection may change while
// the store is open. The other keys are read by Open only.
type Config struct {
	StorePathRootDir   string `conf:"storePathRootDir"`   // default ~/store, filled in by the daemon
	StorePathCommitLog string `conf:"storePathCommitLog"` // default <root>/commitlog; several separated by commas
	// Additional comma-separated log directories, in which no new files are created.
	ReadOnlyCommitLogStorePaths string `conf:"readOnlyCommitLogStorePaths"`

	// The next segment is always created in advance. warmMapedFileEnable is not needed, because appends use
	// pwrite and never fault on a mapping.
	MappedFileSizeCommitLog    int64 `conf:"mappedFileSizeCommitLog"`
	MappedFileSizeConsumeQueue int64 `conf:"mappedFileSizeConsumeQueue"` // rounded up to whole units of 20

	EnableConsumeQueueExt           bool  `conf:"enableConsumeQueueExt"`
	MappedFileSizeConsumeQueueExt   int64 `conf:"mappedFileSizeConsumeQueueExt"`
	BitMapLengthConsumeQueueExt     int   `conf:"bitMapLengthConsumeQueueExt"` // bits expected of Options.BitMap
	EnableLmq                       bool  `conf:"enableLmq"`
	EnableMultiDispatch             bool  `conf:"enableMultiDispatch"`
	EnableCalcFilterBitMap          bool  `conf:"enableCalcFilterBitMap"`
	MapperFileSizeBatchConsumeQueue int64 `conf:"mapperFileSizeBatchConsumeQueue"` // rounded up to whole units of 46

	FlushDiskType                  string `conf:"flushDiskType" choices:"ASYNC_FLUSH|SYNC_FLUSH"`
	SyncFlushTimeout               int64  `conf:"syncFlushTimeout"`
	FlushIntervalCommitLog         int64  `conf:"flushIntervalCommitLog"`
	FlushCommitLogLeastPages       int    `conf:"flushCommitLogLeastPages"` // pages of 4 KiB
	FlushCommitLogThoroughInterval int64  `conf:"flushCommitLogThoroughInterval"`
	FlushCommitLogTimed            bool   `conf:"flushCommitLogTimed"`
	WakeFlushWhenPutMessage        bool   `conf:"wakeFlushWhenPutMessage"`

	// With transientStorePoolEnable a message is acknowledged from memory, and is written to the log and
	// visible to readers slightly later. As in Java, killing the process then loses unwritten messages.
	TransientStorePoolEnable        bool  `conf:"transientStorePoolEnable"`
	TransientStorePoolSize          int   `conf:"transientStorePoolSize"`        // buffers of one segment each
	FastFailIfNoBufferInStorePool   bool  `conf:"fastFailIfNoBufferInStorePool"` // fail instead of waiting for a commit
	CommitIntervalCommitLog         int64 `conf:"commitIntervalCommitLog"`
	CommitCommitLogLeastPages       int   `conf:"commitCommitLogLeastPages"`       // pages of 4 KiB
	CommitCommitLogThoroughInterval int64 `conf:"commitCommitLogThoroughInterval"` // after this, commit any amount
	WakeCommitWhenPutMessage        bool  `conf:"wakeCommitWhenPutMessage"`

	FlushIntervalConsumeQueue         int64 `conf:"flushIntervalConsumeQueue"`
	FlushConsumeQueueLeastPages       int   `conf:"flushConsumeQueueLeastPages"`
	FlushConsumeQueueThoroughInterval int64 `conf:"flushConsumeQueueThoroughInterval"`

	MaxMessageSize              int   `conf:"maxMessageSize"`      // of a body
	RecoverConcurrently         bool  `conf:"recoverConcurrently"` // load queues in parallel, however few
	RecoverThreadPoolNums       int   `conf:"recoverThreadPoolNums"`
	CheckCRCOnRecover           bool  `conf:"checkCRCOnRecover"`
	EnabledAppendPropCRC        bool  `conf:"enabledAppendPropCRC"` // add a whole-record checksum as the last property
	ForceVerifyPropCRC          bool  `conf:"forceVerifyPropCRC"`   // trust that property in Java's records too
	OSPageCacheBusyTimeOutMills int64 `conf:"osPageCacheBusyTimeOutMills"`

	MessageIndexEnable bool `conf:"messageIndexEnable"`
	MaxHashSlotNum     int  `conf:"maxHashSlotNum"`
	MaxIndexNum        int  `conf:"maxIndexNum"`
	MaxMsgsNumBatch    int  `conf:"maxMsgsNumBatch"`
	DefaultQueryMaxNum int  `conf:"defaultQueryMaxNum"`

	MaxTransferBytesOnMessageInMemory int64 `conf:"maxTransferBytesOnMessageInMemory"`
	MaxTransferCountOnMessageInMemory int   `conf:"maxTransferCountOnMessageInMemory"`
	MaxTransferBytesOnMessageInDisk   int64 `conf:"maxTransferBytesOnMessageInDisk"`
	MaxTransferCountOnMessageInDisk   int   `conf:"maxTransferCountOnMessageInDisk"`
	AccessMessageInMemoryMaxRatio     int   `conf:"accessMessageInMemoryMaxRatio"` // percent of the machine's memory
	MaxFilterMessageSize              int   `conf:"maxFilterMessageSize"`          // bytes of consume queue scanned by one read

	// Cold reads, see Store.IsCold.
	AccessMessageInMemoryHotRatio int   `conf:"accessMessageInMemoryHotRatio"` // percent of the machine's memory
	ColdDataScanEnable            bool  `conf:"coldDataScanEnable"`            // sample the page cache
	TimerColdDataCheckIntervalMs  int64 `conf:"timerColdDataCheckIntervalMs"`  // between samples of a segment
	SampleSteps                   int   `conf:"sampleSteps"`                   // sample every nth page of 4 KiB

	MessageDelayLevel string `conf:"messageDelayLevel"`

	// For topics with cleanup.policy=COMPACTION.
	EnableCompaction           bool  `conf:"enableCompaction"`
	CompactionMappedFileSize   int64 `conf:"compactionMappedFileSize"`   // of records, see compact.Sizes
	CompactionCqMappedFileSize int64 `conf:"compactionCqMappedFileSize"` // of compacted units
	CompactionScheduleInternal int64 `conf:"compactionScheduleInternal"` // plus a jitter of up to the same length
	CompactionThreadNum        int   `conf:"compactionThreadNum"`        // queues compacted in parallel

	// Retention and disk protection.
	FileReservedTime                       int     `conf:"fileReservedTime"` // hours
	DeleteWhen                             string  `conf:"deleteWhen"`       // hours of the day, separated by semicolons
	DeleteFileBatchMax                     int     `conf:"deleteFileBatchMax"`
	DiskMaxUsedSpaceRatio                  int     `conf:"diskMaxUsedSpaceRatio"`       // percent, 10…95
	DiskSpaceWarningLevelRatio             int     `conf:"diskSpaceWarningLevelRatio"`  // percent, 35…90
	DiskSpaceCleanForciblyRatio            int     `conf:"diskSpaceCleanForciblyRatio"` // percent, 30…85
	CleanFileForciblyEnable                bool    `conf:"cleanFileForciblyEnable"`
	CleanResourceInterval                  int64   `conf:"cleanResourceInterval"`
	DeleteCommitLogFilesInterval           int64   `conf:"deleteCommitLogFilesInterval"`
	DeleteConsumeQueueFilesInterval        int64   `conf:"deleteConsumeQueueFilesInterval"`
	DestroyMapedFileIntervalForcibly       int64   `conf:"destroyMapedFileIntervalForcibly"`
	RedeleteHangedFileInterval             int64   `conf:"redeleteHangedFileInterval"`
	ReplicasPerDiskPartition               int     `conf:"replicasPerDiskPartition"`
	LogicalDiskSpaceCleanForciblyThreshold float64 `conf:"logicalDiskSpaceCleanForciblyThreshold"`
}

// DefaultConfig returns Java's defaults, without paths.
func DefaultConfig() Config {
	return Config{
		MappedFileSizeCommitLog:           1 << 30,
		MappedFileSizeConsumeQueue:        300_000 * cqUnitSize,
		MappedFileSizeConsumeQueueExt:     48 << 20,
		BitMapLengthConsumeQueueExt:       64,
		MapperFileSizeBatchConsumeQueue:   300_000 * bcqUnitSize,
		FlushDiskType:                     AsyncFlush,
		SyncFlushTimeout:                  5000,
		FlushIntervalCommitLog:            500,
		FlushCommitLogLeastPages:          4,
		FlushCommitLogThoroughInterval:    10_000,
		FlushCommitLogTimed:               true,
		TransientStorePoolSize:            5,
		CommitIntervalCommitLog:           200,
		CommitCommitLogLeastPages:         4,
		CommitCommitLogThoroughInterval:   200,
		WakeCommitWhenPutMessage:          true,
		FlushIntervalConsumeQueue:         1000,
		FlushConsumeQueueLeastPages:       2,
		FlushConsumeQueueThoroughInterval: 60_000,
		MaxMessageSize:                    4 << 20,
		RecoverThreadPoolNums:             32,
		CheckCRCOnRecover:                 true,
		OSPageCacheBusyTimeOutMills:       1000,
		MessageIndexEnable:                true,
		MaxHashSlotNum:                    5_000_000,
		MaxIndexNum:                       20_000_000,
		MaxMsgsNumBatch:                   64,
		DefaultQueryMaxNum:                32,
		MaxTransferBytesOnMessageInMemory: 256 << 10,
		MaxTransferCountOnMessageInMemory: 32,
		MaxTransferBytesOnMessageInDisk:   64 << 10,
		MaxTransferCountOnMessageInDisk:   8,
		AccessMessageInMemoryMaxRatio:     40,
		MaxFilterMessageSize:              16_000,
		AccessMessageInMemoryHotRatio:     26,
		TimerColdDataCheckIntervalMs:      60_000,
		SampleSteps:                       32,
		MessageDelayLevel:                 "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h",

		EnableCompaction:           true,
		CompactionMappedFileSize:   100 << 20,
		CompactionCqMappedFileSize: 10 << 20,
		CompactionScheduleInternal: 15 * 60 * 1000,
		CompactionThreadNum:        6,

		FileReservedTime:                       72,
		DeleteWhen:                             "04",
		DeleteFileBatchMax:                     10,
		DiskMaxUsedSpaceRatio:                  75,
		DiskSpaceWarningLevelRatio:             90,
		DiskSpaceCleanForciblyRatio:            85,
		CleanFileForciblyEnable:                true,
		CleanResourceInterval:                  10_000,
		DeleteCommitLogFilesInterval:           100,
		DeleteConsumeQueueFilesInterval:        100,
		DestroyMapedFileIntervalForcibly:       120_000,
		RedeleteHangedFileInterval:             120_000,
		ReplicasPerDiskPartition:               1,
		LogicalDiskSpaceCleanForciblyThreshold: 0.8,
	}
}

// Check returns an error for the first invalid setting. It also fills in the log path and rounds file sizes.
func (c *Config) Check() error {
	if c.StorePathRootDir == "" {
		return fmt.Errorf("storePathRootDir is empty")
	}

	if c.StorePathCommitLog == "" {
		if strings.Contains(c.StorePathRootDir, pathSplitter) {
			return fmt.Errorf("storePathRootDir is %q: its comma would split the commit log path in two; "+
				"use a directory without a comma, or set storePathCommitLog", c.StorePathRootDir)
		}
		c.StorePathCommitLog = c.StorePathRootDir + "/commitlog"
	}

	if c.FlushDiskType != AsyncFlush && c.FlushDiskType != SyncFlush {
		return fmt.Errorf("flushDiskType is %q, want %s or %s", c.FlushDiskType, AsyncFlush, SyncFlush)
	}

	c.MappedFileSizeConsumeQueue = (c.MappedFileSizeConsumeQueue + cqUnitSize - 1) / cqUnitSize * cqUnitSize
	c.MapperFileSizeBatchConsumeQueue = (c.MapperFileSizeBatchConsumeQueue + bcqUnitSize - 1) / bcqUnitSize * bcqUnitSize
	for _, v := range []struct {
		key    string
		n, min int64
	}{
		{"mappedFileSizeCommitLog", c.MappedFileSizeCommitLog, 1 << 10},
		{"mappedFileSizeConsumeQueue", c.MappedFileSizeConsumeQueue, cqUnitSize},
		{"mapperFileSizeBatchConsumeQueue", c.MapperFileSizeBatchConsumeQueue, bcqUnitSize},
		{"mappedFileSizeConsumeQueueExt", c.MappedFileSizeConsumeQueueExt, ExtHeaderSize + extFree},
		{"maxHashSlotNum", int64(c.MaxHashSlotNum), 1},
		{"maxIndexNum", int64(c.MaxIndexNum), 2},
		{"maxMessageSize", int64(c.MaxMessageSize), 1},
		{"flushIntervalCommitLog", c.FlushIntervalCommitLog, 1},
		{"flushIntervalConsumeQueue", c.FlushIntervalConsumeQueue, 1},
		{"syncFlushTimeout", c.SyncFlushTimeout, 1},
		{"commitIntervalCommitLog", c.CommitIntervalCommitLog, 1},
		{"cleanResourceInterval", c.CleanResourceInterval, 1},
		{"compactionMappedFileSize", c.CompactionMappedFileSize, 1},
		{"compactionCqMappedFileSize", c.CompactionCqMappedFileSize, 2 * bcqUnitSize},
		{"compactionScheduleInternal", c.CompactionScheduleInternal, 1},
	} {
		if v.n < v.min {
			return fmt.Errorf("%s is %d, want at least %d", v.key, v.n, v.min)
		}
	}

	if len(newLogPaths(c).write) == 0 {
		return fmt.Errorf("storePathCommitLog is %q: all its paths are also in readOnlyCommitLogStorePaths; "+
			"at least one must be writable", c.StorePathCommitLog)
	}
	if _, err := parseHours(c.DeleteWhen); err != nil {
		return err
	}
	if c.TransientStorePoolEnable && c.TransientStorePoolSize < 3 {
		return fmt.Errorf("transientStorePoolSize is %d, want at least 3: the current and the next commit log file "+
			"use one buffer each, and messages are rejected when none is free", c.TransientStorePoolSize)
	}

	_, err := conf.DelayLevels(c.MessageDelayLevel)
	return err
}

func ms(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
