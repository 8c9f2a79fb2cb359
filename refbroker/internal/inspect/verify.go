package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"rmqbench/refbroker/protocol"
)

// Level is the severity of a finding.
type Level string

// A store without errors is sound: every acknowledged message in it is readable, except those in Report.Lost.
const (
	Error   Level = "error"   // data is damaged or missing, or no broker can open the store
	Warning Level = "warning" // the next start repairs it, lookups are incomplete, or messages were lost earlier
	Note    Level = "note"    // informational
)

// Finding is one problem or observation.
type Finding struct {
	Level  Level  `json:"level"`
	File   string `json:"file"`             // relative to the store directory
	Offset *int64 `json:"offset,omitempty"` // byte in the file
	What   string `json:"what"`             // what is wrong and what to do, one sentence
}

// Report is the result of Verify.
type Report struct {
	Dir      string    `json:"folder"`
	Sound    bool      `json:"sound"`   // no errors
	Running  bool      `json:"running"` // a broker had the store open
	Crashed  bool      `json:"crashed"` // not shut down cleanly
	Begin    int64     `json:"begin"`   // first offset of the commit log
	End      int64     `json:"end"`     // where its last record ends
	Records  int64     `json:"records"`
	Bytes    int64     `json:"bytes"` // of the records
	Queues   int       `json:"queues"`
	Units    int64     `json:"units"` // consume queue units whose record is in the log
	Keys     int64     `json:"keys"`  // index entries whose record is in the log
	Errors   int64     `json:"errors"`
	Warnings int64     `json:"warnings"`
	Findings []Finding `json:"findings"` // the first few of each kind

	Damaged MessageRanges `json:"damaged"` // all messages whose records cannot be read; a replica may have them
	Lost    MessageRanges `json:"lost"`    // all messages that a broker has given up
}

// Progress receives the number of log bytes read so far, about once a second.
type Progress func(done, total int64)

// Verify reads the whole store and checks each file on its own and against the others: records (length,
// checksums, offset), consume queues and extensions against records and vice versa, index entries and chains
// against keys, the checkpoint, timer files, compacted topics and JSON files. Problems are reported as
// findings; it returns an error only if a file cannot be read or ctx is done.
func Verify(ctx context.Context, f *Directory, progress Progress) (*Report, error) {
	v := &verifier{ctx: ctx, f: f, kinds: map[string]int{}, progress: progress, lastProgress: time.Now()}
	v.report = &Report{Dir: f.Root, Running: f.Running, Crashed: f.Crashed, Begin: f.log.first(), Findings: []Finding{}}

	v.begin = f.log.first()
	if f.offsets != nil {
		v.durable = f.offsets.Log
		if f.offsets.LogStart < v.begin || len(f.log.files) == 0 {
			v.begin = f.offsets.LogStart
		}
	}

	for _, step := range []func() error{
		v.checkState, v.checkConfigs, v.loadQueues, v.loadIndex, v.checkLog,
		v.finishQueues, v.adviseOnQueues, v.finishAffected, v.finishIndex, v.checkCheckpoint, v.checkTimer, v.checkCompaction,
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}

	v.report.Sound = v.report.Errors == 0
	return v.report, nil
}

type verifier struct {
	ctx          context.Context
	f            *Directory
	report       *Report
	kinds        map[string]int // number of findings by format string
	progress     Progress
	lastProgress time.Time

	begin        int64  // where the log should start; earlier records have expired
	durable      int64  // how far the log should reach, by the checkpoint; 0 if that is not known
	scanned      int64  // end of the last record or hole
	holes        []hole // in the order of the log
	endsInFiller bool   // lastTime is then too early

	queues   map[queueKey]*queueCheck
	index    *indexCheck
	knownEnd int64              // end of the last record that any consume queue refers to
	lastTime int64              // store time of the last record
	orphans  map[string]int64   // number of records by topic, for topics without queues
	lost     map[queueKey]int64 // number of records by queue, for missing queues of topics that have others
	topics   map[string]int64   // physical offset in each topic's first unit
}

// maxPerKind limits the findings of one kind, so that none floods the report.
const maxPerKind = 10

// addFinding adds a finding; at is the byte in the file, or -1.
func (v *verifier) addFinding(level Level, path string, at int64, format string, args ...any) {
	switch level {
	case Error:
		v.report.Errors++
	case Warning:
		v.report.Warnings++
	}

	v.kinds[format]++
	if v.kinds[format] > maxPerKind {
		return
	}

	finding := Finding{Level: level, File: v.f.rel(path), What: fmt.Sprintf(format, args...)}
	if at >= 0 {
		finding.Offset = &at
	}
	if v.kinds[format] == maxPerKind {
		finding.What += "; further ones of this kind are counted, not shown"
	}

	v.report.Findings = append(v.report.Findings, finding)
}

// crashLevel is the level of a finding that a crash would explain and the next start would repair.
func (v *verifier) crashLevel() Level {
	if v.f.Crashed {
		return Warning
	}
	return Error
}

func (v *verifier) checkState() error {
	if v.f.Running {
		v.addFinding(Warning, v.f.path("lock"), -1,
			"a broker has the store open: what it writes meanwhile may look wrong; stop it first")
	} else if v.f.Crashed {
		v.addFinding(Note, v.f.path("abort"), -1, "the store was not shut down cleanly: the next start recovers it")
	}
	v.reportAnomalies(v.f.log.anomalies)
	return nil
}

func (v *verifier) reportAnomalies(all []anomaly) {
	for _, a := range all {
		v.addFinding(a.level, a.path, -1, "%s", a.what)
	}
}

// checkLog checks all records, continuing after damaged ranges.
func (v *verifier) checkLog() error {
	at := v.f.log.first()
	v.scanned = v.begin

	if v.begin < at {
		v.addFinding(Error, v.f.log.files[0].path, -1, "the files with bytes %d to %d of the log are missing before it: "+
			"refbroker copies them from a replica; in a broker without replicas they count as expired", v.begin, at)
		v.addHole(at, damagedHole)
	}

	for {
		end, why, err := v.f.Records(at, v.checkRecord)
		if err != nil {
			return err
		}

		v.report.End = max(v.report.End, end)
		v.addHole(end, paddingHole)
		again, ok, err := v.resync(end)
		if err != nil {
			return err
		}
		if !ok && v.scanned < v.durable {
			v.reportGap(v.scanned, v.durable, cmp.Or(why, errors.New("its file is missing")))
			return nil
		}
		if !ok {
			return v.checkTail(end)
		}

		v.reportGap(end, again, why)
		at = again
	}
}

// reportGap reports invalid bytes between two records, or before the end of what the checkpoint shows to be durable.
func (v *verifier) reportGap(from, to int64, why error) {
	v.addHole(to, damagedHole)
	path, at := v.f.logDirs[0], int64(-1)
	if p, ok := v.f.log.find(from); ok {
		path, at = p.path, from-p.base
	}

	advice := "start refbroker while the other replicas run: it copies the range from one of them, or else gives up only " +
		"these messages; " +
		"Java's broker may truncate the log here"
	if to > v.durable {
		advice = "the checkpoint does not show that the range was durable, so a recovery may truncate the log here; " +
			"copy the directory before a broker opens it"
	}

	v.addFinding(Error, path, at, "no record for %d bytes from offset %d of the log (%v): %s", to-from, from, why, advice)
}

// resync searches for the next record after a damaged range. It must lie within what the consume queues or the
// checkpoint cover; later records were truncated by an earlier recovery.
func (v *verifier) resync(from int64) (int64, bool, error) {
	limit := max(v.knownEnd, v.durable)
	for at := from; at < limit; {
		p, ok := v.f.log.next(at)
		if !ok {
			break
		}

		r := newReader(p, v.f.log.size)
		if found, ok, err := r.next(max(at, from+1, p.base), new(Record)); err != nil || ok {
			return found, ok && found < limit, err
		}

		at = r.end()
	}

	return 0, false, nil
}

// checkTail reports nonzero bytes after the end of the log.
func (v *verifier) checkTail(end int64) error {
	p, ok := v.f.log.find(end)
	if !ok {
		return nil
	}

	r := newReader(p, v.f.log.size)
	for at := end; at < r.end(); {
		b, err := r.peek(at, readAhead)
		if err != nil {
			return err
		}

		if i := firstNonZero(b); i >= 0 {
			v.addFinding(Warning, p.path, at+int64(i)-p.base, "nonzero bytes past the end of the log at byte %d: "+
				"the remains of an incomplete record, or of what a recovery truncated", end-p.base)
			return nil
		}

		at += int64(len(b))
	}

	return nil
}

func firstNonZero(b []byte) int { return slices.IndexFunc(b, func(c byte) bool { return c != 0 }) }

func (v *verifier) checkRecord(rec *Record) error {
	v.addHole(rec.At, paddingHole)
	v.endsInFiller = rec.isFiller()
	if v.endsInFiller {
		p, _ := v.f.log.find(rec.At)
		v.addFinding(Note, p.path, rec.At-p.base, "a filler of %d bytes replaces damaged records that no replica had", rec.StoreSize)
		v.addHole(rec.At+int64(rec.StoreSize), fillerHole)
		return nil
	}

	v.scanned = rec.At + int64(rec.StoreSize)
	v.report.Records++
	v.report.Bytes += int64(rec.StoreSize)
	v.lastTime = max(v.lastTime, rec.StoreTimestamp)

	if v.report.Records%4096 == 0 {
		if err := v.reportProgress(rec.At); err != nil {
			return err
		}
	}

	p := readProperties(rec.Properties)
	kind := rec.SysFlag & protocol.SysFlagTransaction
	if kind == 0 || kind == protocol.SysFlagCommit {
		if err := v.checkQueued(rec, &p); err != nil {
			return err
		}
	}

	if kind == protocol.SysFlagRollback {
		return nil
	}
	return v.checkIndexed(rec, &p)
}

func (v *verifier) reportProgress(at int64) error {
	if v.progress != nil && time.Since(v.lastProgress) > time.Second {
		v.lastProgress = time.Now()
		v.progress(at-v.f.log.first(), v.f.log.end()-v.f.log.first())
	}
	return v.ctx.Err()
}

// properties are the message properties that queues and index use.
type properties struct{ tags, keys, uniqKey, lmqNames, lmqOffsets string }

func readProperties(s string) (p properties) {
	protocol.EachProperty(s, func(name, value string) bool {
		switch name {
		case protocol.PropTags:
			p.tags = value
		case protocol.PropKeys:
			p.keys = value
		case protocol.PropUniqKey:
			p.uniqKey = value
		case protocol.PropInnerMultiDispatch:
			p.lmqNames = value
		case protocol.PropInnerMultiQueueOff:
			p.lmqOffsets = value
		}

		return true
	})
	return p
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, os.ErrNotExist)
}
