package pull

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

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

const (
	coldInterval  = 5 * time.Second
	coldHoldTime  = 3 * time.Second // how long a pull is held
	coldReaderTTL = time.Minute     // a group is forgotten this long after its last cold read
)

// coldReads throttles groups that read much cold data, because a disk that is busy with cold reads delays everyone else. It
// counts the cold bytes of each group per interval. Once a group exceeds its limit, or all groups together exceed the global
// limit, further cold pulls of that interval are throttled. A push consumer gets SYSTEM_BUSY; any other pull is held for
// coldHoldTime, and then gets at most one message if the group is still over the limit. As in Java, pops are exempt.
type coldReads struct {
	Deps
	holds  *heldPulls
	memory budget.Table // of limits

	mu       sync.Mutex
	readers  map[string]protocol.ColdReads // by group
	total    int64                         // bytes of all groups in this period
	limits   map[string]int64              // bytes in a period, from administrators
	adapted  map[string]int64              // limits of the other groups, set by adapt
	headroom []float64                     // unused bytes of the last intervals, see trend
}

// throttle rejects or holds a pull of a group that is over its limit. If it returns false, the pull proceeds
// and its cold reads are counted.
func (c *coldReads) throttle(p *pullCall) bool {
	group := p.key.Group
	if p.topic.Compacted || isExemptFromColdLimit(group) {
		return false
	}

	if c.isOverLimit(group) && c.startsCold(p) {
		switch {
		case c.Clients.IsPushGroup(group): // the client waits some seconds after an error
			p.r.Error(protocol.RespSystemBusy, "This consumer group is reading cold data. It has been flow control")
			return true
		case !p.woken && p.r.MayHold():
			c.holds.pause(p, coldHoldTime)
			return true
		}

		p.header.MaxMsgNums = 1
	}

	p.filter = &coldCounter{p.filter, c, group}
	return false
}

// isExemptFromColdLimit reports whether a group belongs to RocketMQ itself or to its tools.
func isExemptFromColdLimit(group string) bool {
	switch group {
	case "DEFAULT_CONSUMER", "SCHEDULE_CONSUMER", "__MONITOR_CONSUMER":
		return true
	}
	return meta.IsSystemGroup(group) || slices.Contains(meta.DefaultGroups, group)
}

// startsCold reports whether the first message of a pull is cold.
func (c *coldReads) startsCold(p *pullCall) bool {
	phys, _, _, ok := c.Store.ConsumeQueueUnit(p.key.Topic, p.header.QueueID, p.header.QueueOffset)
	return ok && c.Store.IsCold(phys)
}

// isOverLimit reports whether a group may not read more in this period.
func (c *coldReads) isOverLimit(group string) bool {
	cfg := c.Config.Get()
	c.mu.Lock()
	defer c.mu.Unlock()
	g, ok := c.readers[group]
	return ok && (g.ColdAcc >= c.limit(cfg, group) || c.total >= cfg.GlobalColdReadThreshold)
}

// limit returns the limit of a group. The caller holds mu.
func (c *coldReads) limit(cfg *config.Config, group string) int64 {
	for _, table := range []map[string]int64{c.limits, c.adapted} {
		if n, ok := table[group]; ok {
			return n
		}
	}
	return cfg.CgColdReadThreshold
}

// coldCounter wraps a filter and counts the cold bytes read, including the bytes of messages that the filter drops.
type coldCounter struct {
	other store.Filter // nil: all messages
	reads *coldReads
	group string
}

// MatchUnit implements store.Filter.
func (f *coldCounter) MatchUnit(tags int64, ext *store.ExtUnit) bool {
	return f.other == nil || f.other.MatchUnit(tags, ext)
}

// MatchRecord implements store.Filter.
func (f *coldCounter) MatchRecord(record []byte) bool {
	if f.reads.Store.IsCold(int64(binary.BigEndian.Uint64(record[protocol.OffPhysicalOffset:]))) {
		f.reads.count(f.group, int64(len(record)))
	}
	return f.other == nil || f.other.MatchRecord(record)
}

func (c *coldReads) count(group string, bytes int64) {
	now := time.Now().UnixMilli()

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

// endInterval adapts the limits, if that is enabled, and resets the counts.
func (c *coldReads) endInterval() {
	cfg := c.Config.Get()
	forget := time.Now().Add(-coldReaderTTL).UnixMilli()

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

// adapt changes the groups' limits. If there is headroom, it raises by a half each limit that its group has reached. If the
// groups read too much, it lowers the three highest adapted limits by a fifth. Limits that administrators have set are never
// changed.
func (c *coldReads) adapt(cfg *config.Config) {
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

// trend returns a positive value if the limits may rise, and a negative value if they must fall. Without usePIDColdCtrStrategy it
// considers only the last interval. With usePIDColdCtrStrategy, it is a PID controller with Java's weights, whose set point is
// 80% of the global threshold and whose integral spans ten intervals.
func (c *coldReads) trend(cfg *config.Config) float64 {
	if !cfg.UsePIDColdCtrStrategy {
		return float64(cfg.GlobalColdReadThreshold - c.total)
	}

	const periods = 10
	c.headroom = append(c.headroom, 0.8*float64(cfg.GlobalColdReadThreshold)-float64(c.total))
	if len(c.headroom) < periods {
		return 0
	}

	c.headroom = c.headroom[len(c.headroom)-periods:]
	sum := 0.0
	for _, room := range c.headroom {
		sum += room
	}

	last := c.headroom[periods-1]
	before := c.headroom[periods-2]
	return 0.5*last + 0.3*sum + 0.2*(last-before)
}

// updateLimits handles UPDATE_COLD_DATA_FLOW_CTR_CONFIG, whose body has lines group=bytes. If a
// limit is not a number, none is set.
func (c *coldReads) updateLimits(r *remoting.Request) {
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
	for group := range limits {
		if _, known := c.limits[group]; !known {
			size += limitSize(group)
		}
	}

	if r.FailOn(c.memory.Admit(size)) {
		return
	}

	c.memory.Add(size)

	for group, limit := range limits {
		c.limits[strings.Clone(group)] = limit
		delete(c.adapted, group)
	}

	r.Reply(r.Response())
}

// removeLimit handles REMOVE_COLD_DATA_FLOW_CTR_CONFIG: the body is a group.
func (c *coldReads) removeLimit(r *remoting.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if _, ok := c.limits[string(r.Body)]; !ok {
		r.Error(protocol.RespQueryNotFound, fmt.Sprintf("group %.255s has no limit of cold reads", r.Body))
		return
	}

	delete(c.limits, string(r.Body))
	c.memory.Add(-limitSize(string(r.Body)))
	r.Reply(r.Response())
}

// getInfo handles GET_COLD_DATA_FLOW_CTR_INFO. As in Java, adapted limits have a suffix.
func (c *coldReads) getInfo(r *remoting.Request) {
	cfg := c.Config.Get()

	c.mu.Lock()
	defer c.mu.Unlock()

	limits := maps.Clone(c.limits)
	for group, n := range c.adapted {
		limits[group+"||adaptive"] = n
	}

	r.ReplyJSON(&protocol.ColdReadInfo{
		RuntimeTable:            c.readers,
		ConfigTable:             limits,
		CgColdReadThreshold:     cfg.CgColdReadThreshold,
		GlobalColdReadThreshold: cfg.GlobalColdReadThreshold,
		GlobalAcc:               c.total,
	})
}

// setReadAhead handles SET_COMMITLOG_READ_MODE. Only mode 0 exists, in which the operating system
// decides how far it reads ahead. Mode 1, no reading ahead, is not supported.
func setReadAhead(r *remoting.Request, h *protocol.SetCommitLogReadModeRequestHeader) {
	switch h.Mode {
	case "0":
		r.Reply(&protocol.Command{Remark: "set commitlog readahead mode success, mode: 0"})
	case "1":
		r.Error(protocol.RespSystemError, "set commitlog readahead mode failed: this broker cannot switch it off")
	default:
		r.Error(protocol.RespInvalidParameter, "set commitlog readahead mode param value error")
	}
}

// slowGroupCheckInterval is how often the broker looks for groups that are too far behind, as in Java.
const slowGroupCheckInterval = 3 * time.Minute

// DisableSlowGroups implements disableConsumeIfConsumerReadSlowly: it disables the groups that lag by more than
// consumerFallbehindThreshold, until an administrator enables them again.
func (p *Processor) DisableSlowGroups() {
	cfg := p.Config.Get()
	if !cfg.DisableSlowGroups || !p.Role.IsMaster() {
		return
	}

	for _, k := range p.Clients.Subscriptions() {
		g := p.Groups.Get(k.Group)
		if g == nil || !g.ConsumeEnable {
			continue
		}

		if behind := p.bytesBehind(k); behind > cfg.ConsumerFallBehindThreshold {
			stopped := *g
			stopped.ConsumeEnable = false
			p.Groups.Update(stopped)
			p.Log.Warn("a group is more than consumerFallbehindThreshold behind, and was disabled; to enable it again, "+
				"use mqadmin updateSubGroup -s true",
				"group", k.Group, "topic", k.Topic, "bytes", behind)
		}
	}
}

// bytesBehind returns how far the next message that a group will pull is from the end of the log.
func (p *Processor) bytesBehind(k protocol.TopicGroup) int64 {
	t := p.Topics.Get(k.Topic)
	if t == nil {
		return 0
	}

	var farthest int64
	for id := range t.ReadQueueNums {
		if next, _, _, ok := p.Store.ConsumeQueueUnit(k.Topic, id, p.Offsets.PullOffset(k, id)); ok {
			farthest = max(farthest, p.Store.MaxPhysical()-next)
		}
	}

	return farthest
}

// limitSize estimates the memory of a group's limit, and of its copies in a listing.
func limitSize(group string) int { return config.SavedCost * (config.EntryCost + len(group)) }

// Memory returns the memory of the limits for cold reads.
func (p *Processor) Memory() *budget.Table { return &p.cold.memory }
