package inspect

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"rmqbench/refbroker/protocol"
)

// Dump selects the part of a store to print, and the format.
type Dump struct {
	JSON  bool  // one JSON object per line instead of text
	From  int64 // physical offset, queue offset, index entry number or timer log position
	Limit int64 // lines; 0 for all
	Topic string
	Queue int32  // -1 for any, with records
	Key   string // only index entries for "topic#key"
	Body  bool   // print bodies too
}

type printer struct {
	to   io.Writer
	json bool
	left int64
}

func (d *Dump) printer(to io.Writer) *printer {
	return &printer{to: to, json: d.JSON, left: cmp.Or(d.Limit, math.MaxInt64)}
}

// line prints v as JSON or text. It returns errStop once the limit is reached.
func (p *printer) line(v any, text func() string) error {
	p.left--
	var err error
	if p.json {
		err = json.NewEncoder(p.to).Encode(v)
	} else {
		_, err = fmt.Fprintln(p.to, text())
	}

	if err == nil && p.left == 0 {
		err = errStop
	}
	return err
}

func ignoreStop(err error) error {
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

func formatMillis(ms int64) string {
	if ms <= 0 {
		return strconv.FormatInt(ms, 10)
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

type recordLine struct {
	At             int64             `json:"physicalOffset"`
	Size           int32             `json:"size"`
	Version        uint8             `json:"version"`
	Topic          string            `json:"topic"`
	Queue          int32             `json:"queueId"`
	Offset         int64             `json:"queueOffset"`
	SysFlag        int32             `json:"sysFlag"`
	Flag           int32             `json:"flag"`
	BornTime       int64             `json:"bornTimestamp"`
	BornHost       string            `json:"bornHost"`
	StoreTime      int64             `json:"storeTimestamp"`
	StoreHost      string            `json:"storeHost"`
	ReconsumeTimes int32             `json:"reconsumeTimes"`
	Prepared       int64             `json:"preparedTransactionOffset"`
	BodyCRC        uint32            `json:"bodyCRC"`
	BodySize       int               `json:"bodySize"`
	Properties     map[string]string `json:"properties"`
	Body           []byte            `json:"body,omitempty"`
}

func newRecordLine(r *Record, body bool) recordLine {
	l := recordLine{
		At:             r.At,
		Size:           r.StoreSize,
		Version:        r.Version,
		Topic:          r.Topic,
		Queue:          r.QueueID,
		Offset:         r.QueueOffset,
		SysFlag:        r.SysFlag,
		Flag:           r.Flag,
		BornTime:       r.BornTimestamp,
		BornHost:       r.BornHost.String(),
		StoreTime:      r.StoreTimestamp,
		StoreHost:      r.StoreHost.String(),
		ReconsumeTimes: r.ReconsumeTimes,
		Prepared:       r.PreparedTransactionOffset,
		BodyCRC:        r.BodyCRC,
		BodySize:       len(r.Body),
		Properties:     map[string]string{},
	}

	protocol.EachProperty(r.Properties, func(name, value string) bool {
		l.Properties[name] = value
		return true
	})

	if body {
		l.Body = r.Body
	}
	return l
}

func (l *recordLine) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d +%d v%d %s/%d@%d stored %s born %s %s",
		l.At, l.Size, l.Version, l.Topic, l.Queue, l.Offset, formatMillis(l.StoreTime), formatMillis(l.BornTime), l.BornHost)

	for i, v := range []int64{int64(l.SysFlag), int64(l.Flag), int64(l.ReconsumeTimes), l.Prepared} {
		if v != 0 {
			fmt.Fprintf(&b, " %s=%d", [...]string{"sysFlag", "flag", "reconsumed", "prepared"}[i], v)
		}
	}

	properties, _ := json.Marshal(l.Properties) // maps of strings always marshal, in order
	fmt.Fprintf(&b, " %s body %d bytes", properties, l.BodySize)

	if l.Body != nil && utf8.Valid(l.Body) {
		fmt.Fprintf(&b, " %q", l.Body)
	} else if l.Body != nil {
		fmt.Fprintf(&b, " %x", l.Body)
	}

	return b.String()
}

// Records prints records of the commit log. Like Directory.Records it returns where and why the log ends.
func (d *Dump) Records(f *Directory, to io.Writer) (end int64, why, err error) {
	p := d.printer(to)
	from, err := f.startAt(d.From)
	if err != nil {
		return 0, nil, err
	}

	end, why, err = f.Records(from, func(r *Record) error {
		isOtherTopic := d.Topic != "" && r.Topic != d.Topic
		isOtherQueue := d.Queue >= 0 && r.QueueID != d.Queue
		if r.At < d.From || isOtherTopic || isOtherQueue {
			return nil
		}

		l := newRecordLine(r, d.Body)
		return p.line(&l, l.text)
	})
	return end, why, ignoreStop(err)
}

// startAt returns at if a record starts there, and otherwise the start of its file.
func (f *Directory) startAt(at int64) (int64, error) {
	if at > f.log.end() {
		return 0, fmt.Errorf("--from is %d, the commit log has bytes %d to %d", at, f.log.first(), f.log.end())
	}

	p, ok := f.log.next(at)
	if !ok || at < p.base {
		return max(at, p.base), nil
	}
	if newReader(p, f.log.size).isRecord(at, new(Record)) {
		return at, nil
	}

	return p.base, nil
}

// unitLine is a queue unit with its extension.
type unitLine struct {
	Unit
	Ext *Ext `json:"ext,omitempty"`
}

func (l *unitLine) text() string {
	s := fmt.Sprintf("%d -> %d +%d tags %d", l.Offset, l.Phys, l.Size, l.Tags)
	if l.blank() {
		return fmt.Sprintf("%d blank", l.Offset)
	}
	if l.isTombstone() {
		s = fmt.Sprintf("%d lost", l.Offset)
	}
	if l.Count > 0 {
		s += fmt.Sprintf(" messages %d stored %s", l.Count, formatMillis(l.StoreTime))
	}
	if l.Ext != nil {
		s += fmt.Sprintf(" ext tags %d stored %s bits %x", l.Ext.Tags, formatMillis(l.Ext.StoreTime), l.Ext.Bits)
	}

	return s
}

// Units prints the units of the queue that Topic and Queue name.
func (d *Dump) Units(f *Directory, to io.Writer) error {
	q, err := f.findQueue(d.Topic, d.Queue, batchQueues, plainQueues)
	if q == nil {
		return cmp.Or(err, fmt.Errorf("topic %s has no queue %d in %s", d.Topic, d.Queue, f.Root))
	}

	p := d.printer(to)
	n, _ := q.bounds()
	if !q.batch() {
		n = max(n, d.From)
	}

	_, err = q.eachUnit(n, func(_ int64, u Unit) error {
		if q.batch() && u.Offset+int64(u.Count) <= d.From {
			return nil
		}
		return p.unit(q, u)
	})
	return ignoreStop(err)
}

func (p *printer) unit(q *queueFiles, u Unit) error {
	l := unitLine{Unit: u}
	if u.Tags <= firstExtAddress {
		var err error
		if l.Ext, err = q.extUnit(u.Tags); err != nil {
			return err
		}
	}
	return p.line(&l, l.text)
}

type entryLine struct {
	File string `json:"file"`
	Entry
	Time int64 `json:"time"` // ms: the file's begin time plus the entry's seconds
}

func (l *entryLine) text() string {
	return fmt.Sprintf("%s #%d hash %d -> %d at %s previous %d", l.File, l.Number, l.Hash, l.Phys, formatMillis(l.Time), l.Prev)
}

// Index prints index entries, oldest first, those of Key only if it is given.
func (d *Dump) Index(f *Directory, to io.Writer) error {
	p := d.printer(to)
	return ignoreStop(f.eachIndex(func(x *IndexFile, _ bool) error { return d.entries(f, x, p) }))
}

func (d *Dump) entries(f *Directory, x *IndexFile, p *printer) error {
	if err := x.checkLength(); err != nil && x.length > 0 { // an empty file has no entries
		return fmt.Errorf("%s %w", x.Path, err)
	}

	topic, key, _ := strings.Cut(d.Key, "#")
	hash := keyHash(topic, key)
	for n := max(d.From, 1); n < min(int64(x.Count), x.limit); n++ { // a damaged count may be larger
		e, err := x.entry(n)
		if err != nil {
			return err
		}
		if d.Key != "" && e.Hash != hash {
			continue
		}

		l := entryLine{f.rel(x.Path), e, x.BeginTime + int64(e.Seconds)*1000}
		if err := p.line(&l, l.text); err != nil {
			return err
		}
	}

	return nil
}

// Checkpoint prints the checkpoint.
func (d *Dump) Checkpoint(f *Directory, to io.Writer) error {
	c, err := f.Checkpoint()
	if err != nil {
		return err
	}

	return ignoreStop(d.printer(to).line(&c, func() string {
		s := fmt.Sprintf("physicMsgTimestamp  %s\nlogicsMsgTimestamp  %s\nindexMsgTimestamp   %s\n"+
			"masterFlushedOffset %d\nconfirmPhyOffset    %d",
			formatMillis(c.Log), formatMillis(c.Queues), formatMillis(c.Index), c.MasterFlushedOffset, c.ConfirmOffset)
		if o := c.Offsets; o != nil {
			s += fmt.Sprintf("\nlog durable to      %d\nqueues durable to   %d\nlog starts at       %d\nrunning             %v",
				o.Log, o.Queues, o.LogStart, o.Running)
		}
		return s
	}))
}

// Timer prints the units of the timer log.
func (d *Dump) Timer(f *Directory, to io.Writer) error {
	p := d.printer(to)
	_, err := f.Timers(func(t Timer) error {
		if t.At < d.From {
			return nil
		}
		return p.line(&t, func() string {
			return fmt.Sprintf("%d -> %d +%d deliver %s written %s magic %d previous %d",
				t.At, t.Phys, t.Size, formatMillis(t.Deliver), formatMillis(t.Written), t.Magic, t.Prev)
		})
	})
	return ignoreStop(err)
}
