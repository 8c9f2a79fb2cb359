package broker

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// ColdReadSettings holds the settings of Java's BrokerConfig and MessageStoreConfig about groups
// that read messages which are on disk only. Thresholds are bytes in each coldPeriod.
type ColdReadSettings struct {
	ColdDataFlowControlEnable bool  `conf:"coldDataFlowControlEnable"`
	CgColdReadThreshold       int64 `conf:"cgColdReadThreshold"`     // of a group without a limit of its own
	GlobalColdReadThreshold   int64 `conf:"globalColdReadThreshold"` // of all groups together
	ColdCtrStrategyEnable     bool  `conf:"coldCtrStrategyEnable"`   // limits adapt to what all groups read
	UsePIDColdCtrStrategy     bool  `conf:"usePIDColdCtrStrategy"`   // see trend
}

func defaultColdReadSettings() ColdReadSettings {
	return ColdReadSettings{CgColdReadThreshold: 3 << 20, GlobalColdReadThreshold: 100 << 20, UsePIDColdCtrStrategy: true}
}

const (
	coldPeriod = 5 * time.Second
	coldWait   = 3 * time.Second // how long a pull is held
	coldMemory = time.Minute     // a group is forgotten this long after its last cold read
)

// coldReads slows down groups that read much of what is on disk only: a disk that is busy with
// them delays everybody else. It counts what each group reads in a period. Once that is more than
// the group's limit, or all groups together are over theirs, each further pull of such messages
// has to wait, until the next period begins. As in Java this is about pulls, not about pops.
type coldReads struct {
	*core

	mu      sync.Mutex
	readers map[string]protocol.ColdReads // by group
	total   int64                         // bytes of all groups in this period
	limits  map[string]int64              // bytes in a period, from administrators
	adapted map[string]int64              // the same for other groups, from adapt
	room    []float64                     // what all groups could have read more in the last periods, see trend
}

func newColdReads(c *core) *coldReads {
	return &coldReads{core: c, readers: map[string]protocol.ColdReads{}, limits: map[string]int64{}, adapted: map[string]int64{}}
}

// slow answers or holds a pull of a group that is over its limit. If it returns false the pull
// goes on, and what it reads is counted.
func (c *coldReads) slow(p *pullCall) bool {
	group := p.key.group
	if p.topic.compacted || neverSlowed(group) {
		return false
	}
	if c.over(group) && c.beginsCold(p) {
		switch {
		case c.clients.pushes(group): // the client waits some seconds after an error
			p.r.Error(protocol.RespSystemBusy, "This consumer group is reading cold data. It has been flow control")
			return true
		case !p.woken && p.r.MayHold():
			c.holds.pause(p, coldWait)
			return true
		}
		p.h.MaxMsgNums = 1
	}
	p.filter = &coldCounter{p.filter, c, group}
	return false
}

// neverSlowed reports whether a group is one of the system's or of its tools.
func neverSlowed(group string) bool {
	switch group {
	case "DEFAULT_CONSUMER", "SCHEDULE_CONSUMER", "__MONITOR_CONSUMER":
		return true
	}
	return isSystemGroup(group) || slices.Contains(defaultGroups, group)
}

// beginsCold reports whether the first message of a pull is on disk only.
func (c *coldReads) beginsCold(p *pullCall) bool {
	phys, _, _, ok := c.store.ConsumeQueueUnit(p.key.topic, p.h.QueueID, p.h.QueueOffset)
	return ok && c.store.IsCold(phys)
}

// over reports whether a group may not read more in this period.
func (c *coldReads) over(group string) bool {
	cfg := c.config()
	c.mu.Lock()
	defer c.mu.Unlock()
	g, ok := c.readers[group]
	return ok && (g.ColdAcc >= c.limit(cfg, group) || c.total >= cfg.GlobalColdReadThreshold)
}

// limit returns the limit of a group. The caller holds mu.
func (c *coldReads) limit(cfg *Config, group string) int64 {
	for _, table := range []map[string]int64{c.limits, c.adapted} {
		if n, ok := table[group]; ok {
			return n
		}
	}
	return cfg.CgColdReadThreshold
}

// coldCounter selects messages as another filter does, and counts the bytes that come from the
// disk for that. Messages that the filter refuses count, too.
type coldCounter struct {
	other store.Filter // nil: all messages
	reads *coldReads
	group string
}

// MatchUnit asks the other filter.
func (f *coldCounter) MatchUnit(tags int64, ext *store.ExtUnit) bool {
	return f.other == nil || f.other.MatchUnit(tags, ext)
}

// MatchRecord counts the record, and asks the other filter.
func (f *coldCounter) MatchRecord(record []byte) bool {
	if f.reads.store.IsCold(int64(binary.BigEndian.Uint64(record[protocol.OffPhysicalOffset:]))) {
		f.reads.count(f.group, int64(len(record)))
	}
	return f.other == nil || f.other.MatchRecord(record)
}

func (c *coldReads) count(group string, bytes int64) {
	now := c.now().UnixMilli()
	c.mu.Lock()
	defer c.mu.Unlock()
	g, ok := c.readers[group]
	if !ok {
		g.CreateTimeMills = now
	}
	g.ColdAcc += bytes
	g.LastColdReadTimeMills = now
	c.readers[group] = g
	c.total += bytes
}

// turn ends a period: limits adapt, if the settings want that, and all counts begin anew.
func (c *coldReads) turn() {
	cfg, forget := c.config(), c.now().Add(-coldMemory).UnixMilli()
	c.mu.Lock()
	defer c.mu.Unlock()
	if cfg.ColdCtrStrategyEnable {
		c.adapt(cfg)
	} else {
		clear(c.adapted)
	}
	for group, g := range c.readers {
		if g.LastColdReadTimeMills <= forget {
			delete(c.readers, group)
			delete(c.adapted, group)
			continue
		}
		g.ColdAcc = 0
		c.readers[group] = g
	}
	c.total = 0
}

// adapt raises the limits of the groups that have reached them by a half, or lowers the three
// highest by a fifth. It leaves those from administrators alone.
func (c *coldReads) adapt(cfg *Config) {
	trend := c.trend(cfg)
	if trend > 0 && c.total <= cfg.GlobalColdReadThreshold {
		for group, g := range c.readers {
			limit := c.limit(cfg, group)
			if _, set := c.limits[group]; !set && g.ColdAcc >= limit {
				c.adapted[group] = limit + limit/2
			}
		}
	}
	if trend < 0 {
		highest := slices.SortedFunc(maps.Keys(c.adapted), func(a, b string) int { return cmp.Compare(c.adapted[b], c.adapted[a]) })
		for _, group := range highest[:min(len(highest), 3)] {
			c.adapted[group] = max(c.adapted[group]*4/5, cfg.CgColdReadThreshold)
		}
	}
}

// trend says whether limits may rise (above 0) or have to fall (below 0). Without
// usePIDColdCtrStrategy only the period that ends counts. With it this is a PID controller, with
// Java's weights, which holds all groups together at four fifths of their threshold: it looks at
// the room left below that in this period, in the last ten, and at its change.
func (c *coldReads) trend(cfg *Config) float64 {
	if !cfg.UsePIDColdCtrStrategy {
		return float64(cfg.GlobalColdReadThreshold - c.total)
	}
	const periods = 10
	c.room = append(c.room, 0.8*float64(cfg.GlobalColdReadThreshold)-float64(c.total))
	if len(c.room) < periods {
		return 0
	}
	c.room = c.room[len(c.room)-periods:]
	sum := 0.0
	for _, room := range c.room {
		sum += room
	}
	last, before := c.room[periods-1], c.room[periods-2]
	return 0.5*last + 0.3*sum + 0.2*(last-before)
}

// limitColdReads handles UPDATE_COLD_DATA_FLOW_CTR_CONFIG, whose body has lines group=bytes. If a
// limit is not a number, none is set.
func (c *coldReads) limitColdReads(r *remoting.Request) {
	p, err := conf.Parse("request of "+r.Conn.Remote().String(), r.Body)
	if err != nil {
		r.Error(protocol.RespSystemError, "string2Properties error")
		return
	}
	limits := map[string]int64{}
	for _, e := range p.Entries {
		if limits[e.Key], err = strconv.ParseInt(e.Value, 10, 64); err != nil {
			r.Error(protocol.RespInvalidParameter, fmt.Sprintf("the limit of group %s is %q, want a number of bytes", e.Key, e.Value))
			return
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	size := 0
	for group := range c.limits {
		size += entryCost + len(group)
	}
	for group := range limits {
		if _, known := c.limits[group]; !known {
			size += entryCost + len(group)
		}
	}
	if size > maxDetailBytes {
		r.Error(protocol.RespSystemError, errColdLimit.Error())
		return
	}
	for group, limit := range limits {
		c.limits[strings.Clone(group)] = limit
		delete(c.adapted, group)
	}
	r.Reply(r.Response())
}

// unlimitColdReads handles REMOVE_COLD_DATA_FLOW_CTR_CONFIG: the body is a group.
func (c *coldReads) unlimitColdReads(r *remoting.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.limits[string(r.Body)]; !ok {
		r.Error(protocol.RespQueryNotFound, fmt.Sprintf("group %.255s has no limit of cold reads", r.Body))
		return
	}
	delete(c.limits, string(r.Body))
	r.Reply(r.Response())
}

// showColdReads handles GET_COLD_DATA_FLOW_CTR_INFO. As in Java, adapted limits have a suffix.
func (c *coldReads) showColdReads(r *remoting.Request) {
	cfg := c.config()
	c.mu.Lock()
	defer c.mu.Unlock()
	limits := maps.Clone(c.limits)
	for group, n := range c.adapted {
		limits[group+"||adaptive"] = n
	}
	replyJSON(r, &protocol.ColdReadInfo{
		RuntimeTable: c.readers, ConfigTable: limits,
		CgColdReadThreshold: cfg.CgColdReadThreshold, GlobalColdReadThreshold: cfg.GlobalColdReadThreshold, GlobalAcc: c.total,
	})
}

// setReadAhead handles SET_COMMITLOG_READ_MODE. Only mode 0 exists, in which the operating system
// decides how far it reads ahead. Mode 1, no reading ahead, is not supported.
func setReadAhead(r *remoting.Request) {
	switch mode, _ := r.Fields.Get("READ_AHEAD_MODE"); mode {
	case "0":
		resp := r.Response()
		resp.Remark = "set commitlog readahead mode success, mode: 0"
		r.Reply(resp)
	case "1":
		r.Error(protocol.RespSystemError, "set commitlog readahead mode failed: this broker cannot switch it off")
	default:
		r.Error(protocol.RespInvalidParameter, "set commitlog readahead mode param value error")
	}
}
