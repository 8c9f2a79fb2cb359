// Package derive writes a workload that resembles the traffic that a RocketMQ cluster has stored.
//
// It only reads. It joins and creates no group, and it pulls as TOOLS_CONSUMER without committing, as mqadmin does. The rate
// curve comes from the offsets of the queues at given times, and everything else about the messages from a sample. The number of
// requests and their rate are bounded, however many messages a topic has.
package derive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/language"
)

// The budget of one call of Workload, which all topics share. Each queue also needs up to five requests of its own.
const (
	RequestsPerSecond = 250
	MaxSampleMessages = 40_000
	MaxSampleBytes    = 40 << 20 // of bodies; below the limit of a file with messages, even in Base64

	maxSearches = 5000 // for offsets by time
	maxGroups   = 1000 // whose connections are asked for
	inFlight    = 8

	// MaxRange is the longest time between From and To.
	MaxRange = 7 * 24 * time.Hour
)

// Config says what to read.
type Config struct {
	NameServers []string
	// Node returns a client for the node at an address. Its requests must have a timeout.
	Node func(address string) admin.Client

	Topics   []string // by their names on the cluster
	From, To time.Time
	// MessagesFile, if it is not nil, asks for the sampled messages. It returns the name under which the workload finds the
	// file of a topic. Otherwise the result contains no body, key or property value.
	MessagesFile func(topic string) string
}

// Result is a derived workload.
type Result struct {
	Text  string            // YAML with comments
	Files map[string][]byte // by the names from Config.MessagesFile

	From, To time.Time // the part of the range that has messages
	Messages int64     // stored in that time
	Sampled  int
	Requests int64
	// Notes say what could not be seen, or is not reproduced. They are also comments in Text.
	Notes []i18n.Message
}

// InputError says that the topics or the time range cannot give a workload.
type InputError struct{ error }

func (e InputError) Unwrap() error { return e.error }

// topic is what is known of one topic.
type topic struct {
	name       string
	queues     []*queue
	unreadable int     // further queues
	counts     []int64 // messages in each step
	sample     sample
	groups     []group
}

// Workload reads the cluster and returns the workload. An error that is not an InputError comes from the cluster.
func Workload(ctx context.Context, cfg Config) (*Result, error) {
	if length := cfg.To.Sub(cfg.From); length <= 0 || length > MaxRange {
		return nil, InputError{i18n.Errorf("the time range must end after it begins, and be at most seven days long")}
	}

	c := &cluster{nameServers: cfg.NameServers, connect: cfg.Node, pace: time.NewTicker(time.Second / RequestsPerSecond)}
	defer c.pace.Stop()

	topics, err := c.findTopics(ctx, cfg)
	if err != nil {
		return nil, err
	}

	steps := chooseSteps(topics)
	result := &Result{From: steps.start, To: steps.at(steps.count)}
	for _, t := range topics {
		if err := c.readTopic(ctx, t, steps, len(topics), cfg.MessagesFile != nil); err != nil {
			return nil, i18n.Errorf("topic %s: %w", t.name, err)
		}

		result.Messages += t.messageCount()
		result.Sampled += len(t.sample.sizes)
		result.Notes = append(result.Notes, t.describeGaps()...)
	}

	if err := c.readGroups(ctx, topics); err != nil {
		if errors.Is(err, ctx.Err()) {
			return nil, err
		}
		// The messages are worth having without the groups, which need more rights.
		result.Notes = append(result.Notes, i18n.Sprintf("Consumer groups may be missing: %s.", err))
	}

	result.Requests = c.requests.Load()
	newWriter(result, cfg.MessagesFile).writeWorkload(topics, steps)
	return result, nil
}

// findTopics returns the topics with the offset ranges of their queues. Each has a message in the time range.
func (c *cluster) findTopics(ctx context.Context, cfg Config) (topics []*topic, err error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(cfg.Topics))) {
		t := &topic{name: name}
		if err = c.findQueues(ctx, t); protocol.IsResponseError(err, protocol.RespTopicNotExist) {
			return nil, InputError{i18n.Errorf("the cluster has no topic %s; `mqadmin topicList` lists those that it has", name)}
		}
		if err == nil {
			err = c.findRanges(ctx, t.queues, cfg.From, cfg.To)
		}
		if err != nil {
			return nil, i18n.Errorf("topic %s: %w", name, err)
		}
		if t.messageCount() == 0 {
			return nil, InputError{t.explainEmpty(cfg.From, cfg.To)}
		}

		topics = append(topics, t)
	}

	return topics, nil
}

func (c *cluster) readTopic(ctx context.Context, t *topic, s steps, topics int, keepMessages bool) (err error) {
	if t.counts, err = c.countMessages(ctx, t.queues, s); err != nil {
		return err
	}

	t.sample = newSample(keepMessages)
	if err := c.takeSample(ctx, t, MaxSampleMessages/topics, MaxSampleBytes/topics); err != nil {
		return err
	}
	if len(t.sample.sizes) == 0 {
		return i18n.Errorf("the brokers returned none of its messages; they may have just expired")
	}

	return nil
}

// messageCount returns the number of messages in the time range.
func (t *topic) messageCount() (n int64) {
	for _, q := range t.queues {
		n += q.end - q.begin
	}
	return n
}

// describeGaps says which messages of the time range could not be seen.
func (t *topic) describeGaps() (notes []i18n.Message) {
	if t.unreadable > 0 {
		notes = append(notes,
			i18n.Sprintf("Topic %s has %d {queue|queues} that cannot be read, whose messages are left out.", t.name, t.unreadable))
	}
	if first := t.expiredBefore(); !first.IsZero() {
		notes = append(notes,
			i18n.Sprintf("Topic %s may have had more messages before %s, which have expired.", t.name, formatTime(first)))
	}
	return notes
}

// expiredBefore returns the time from which every queue still has its messages, if that is within the time range; otherwise zero.
func (t *topic) expiredBefore() (at time.Time) {
	for _, q := range t.queues {
		if q.mayHaveExpired && q.oldest.After(at) {
			at = q.oldest
		}
	}
	return at
}

// explainEmpty says which times are available.
func (t *topic) explainEmpty(from, to time.Time) error {
	stored := slices.DeleteFunc(slices.Clone(t.queues), func(q *queue) bool { return q.oldest.IsZero() })
	if len(stored) == 0 && t.unreadable > 0 {
		return i18n.Errorf("topic %s has no messages in queues that can be read: check its perm and readQueueNums", t.name)
	}
	if len(stored) == 0 {
		return i18n.Errorf("topic %s has no messages; if it had any, they have expired", t.name)
	}

	oldest := slices.MinFunc(stored, func(a, b *queue) int { return a.oldest.Compare(b.oldest) }).oldest
	newest := slices.MaxFunc(stored, func(a, b *queue) int { return a.newest.Compare(b.newest) }).newest
	return i18n.Errorf("topic %s has no messages between %s and %s; it has messages from %s to %s",
		t.name, formatTime(from), formatTime(to), formatTime(oldest), formatTime(cmp.Or(newest, oldest)))
}

// formatTime returns a time in a format that language.ParseTimestamp accepts.
func formatTime(t time.Time) string { return t.Local().Format(time.RFC3339) }

// ParseRange parses "FROM,TO". Each is a timestamp (see language.ParseTimestamp), by default in the zone and on the day of now,
// or "now", or a time before now such as "-2h".
func ParseRange(text string, now time.Time) (from, to time.Time, err error) {
	first, second, _ := strings.Cut(text, ",")
	from, validFrom := parseRangeEnd(first, now)
	to, validTo := parseRangeEnd(second, now)
	if !validFrom || !validTo {
		return from, to, i18n.Errorf("want two times with a comma, such as \"2026-11-11 20:00,2026-11-11 21:00\" or -2h,now, not %q",
			text)
	}

	return from, to, nil
}

// parseRangeEnd parses one end of the range of ParseRange.
func parseRangeEnd(text string, now time.Time) (t time.Time, ok bool) {
	text = strings.TrimSpace(text)
	if text == "now" {
		return now, true
	}
	if ago, isRelative := strings.CutPrefix(text, "-"); isRelative {
		seconds, err := language.ParseTime(ago)
		return now.Add(-time.Duration(seconds * float64(time.Second))), err == nil
	}

	t, ok = language.ParseTimestamp(text, now.Location())
	if hasNoDate := t.Year() == 0; hasNoDate {
		t = time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), now.Location())
	}
	return t, ok
}
