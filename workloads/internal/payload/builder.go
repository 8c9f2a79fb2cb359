// Package payload generates the content of messages: size, body, key, tag, properties, delay and transaction,
// and the identity by which the ledger recognizes them.
//
// Everything except the identity and times is a pure function of the plan, its seed and the message's index, so every run
// and every shard generates the same messages. Generating does not allocate in the steady state. A Builder is
// for one goroutine; the functions are safe for concurrent use.
package payload

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"sync"
	"time"
	"unsafe"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
)

// Builder makes the messages of one producer group: size, content, key, tag, properties, delay, and how its
// transaction ends. Message i of a plan is the same in every run, except for its identity, which is stamped later into
// the space that Fill leaves for it. A Builder is for one goroutine, and allocates only while the buffers of messages
// grow.
type Builder struct {
	// Start is when the load began. The caller sets it for delays that count from there.
	Start time.Time

	group            workloads.Producer
	root, attributes random.Stream
	batch            int64 // messages of one send
	count            int64 // of producers in the group
	size             random.Dist
	tags             []string
	tag              random.Picker
	key              keyChooser
	properties       []property
	json             jsonTemplate
	template         template
	draws            random.Stream // of records
	intended         time.Time     // of the message that is being filled
	after            random.Dist
	priority         random.Picker
	scratch          []byte      // the key
	measured         driver.Item // see Size
}

// property generates one user property.
type property struct {
	name   string
	values []string
	picker random.Picker // of values
	number random.Dist   // when there are no values
}

// NewBuilder returns the generator of producer group g of the plan.
func NewBuilder(plan *workloads.Plan, g int) *Builder {
	p := &plan.Producers[g]
	gen := &Builder{
		root:       random.NewStream(plan.Seed, random.PurposeMessages, uint64(g)),
		attributes: random.NewStream(plan.Seed, random.PurposeAttributes, uint64(g)),
		draws:      random.NewStream(plan.Seed, random.PurposeRecords, uint64(g)),
		group:      *p,
		batch:      int64(max(1, p.Batch)),
		count:      int64(max(1, p.Count)),
		size:       random.NewDist(p.Size),
		key:        newKeyChooser(p.Keys),
		after:      random.NewDist(p.Delay.After),
		priority:   random.NewPicker(p.Priority),
	}

	gen.tags, gen.tag = pickerOfTags(p.Tags)

	for _, q := range p.Properties {
		t := property{name: q.Name, number: random.NewDist(q.Number)}
		t.values, t.picker = pickerOfTags(q.Values)
		gen.properties = append(gen.properties, t)
	}

	switch p.Content.Kind {
	case workloads.ContentJSON:
		gen.json = newJSONTemplate(p.Content.Template)
	case workloads.ContentTemplate:
		gen.template = newTemplate(p.Content.Template)
	}

	if p.Content.Kind.IsVerbatim() { // the content decides the size, and sampling it could take long
		gen.size = random.NewDist(workloads.Dist{Kind: workloads.DistFixed})
	}
	return gen
}

func pickerOfTags(tags []workloads.Tag) (names []string, _ random.Picker) {
	var weights []float64
	for _, t := range tags {
		names = append(names, t.Name)
		weights = append(weights, t.Weight)
	}
	return names, random.NewPicker(weights)
}

// Fill turns m into message index of the group or, with n > 1, into a batch of n messages that begins with it. It sets
// body, key, tag, properties, delay, priority and transaction. The caller has to set m.Intended before, because delivery times
// count from it. Fill reuses the arrays of m when they are large enough. The key and numeric properties share the array
// of the body: like the body, they are valid until m is filled again.
func (g *Builder) Fill(m *driver.Message, index int64, n int) {
	if n > 1 {
		g.FillBatch(m, n, func(i int) (int64, time.Duration) { return index + int64(i), 0 })
		return
	}

	g.intended = m.Intended
	g.setDelivery(m, index)
	one := driver.Item{Body: m.Body, Properties: m.Properties}
	g.fillItem(&one, index)
	m.Body = one.Body
	m.Key = one.Key
	m.Tag = one.Tag
	m.Properties = one.Properties
	m.Batch = m.Batch[:0]
}

// FillBatch is Fill for a batch that leaves at m.Intended, and whose n messages arrived earlier. item returns the index of
// each, and how long it has waited.
func (g *Builder) FillBatch(m *driver.Message, n int, item func(i int) (index int64, waited time.Duration)) {
	first, _ := item(0)
	g.setDelivery(m, first)
	m.Body = m.Body[:0]
	m.Key = ""
	m.Tag = ""
	m.Properties = m.Properties[:0]

	m.Batch = slices.Grow(m.Batch[:0], n)[:n] // items that it had before keep their arrays
	for i := range m.Batch {
		index, waited := item(i)
		g.intended = m.Intended.Add(-waited)
		g.fillItem(&m.Batch[i], index)
		m.Batch[i].Waited = waited
	}
}

// Size returns the size of the body of message index, in bytes.
func (g *Builder) Size(index int64) int {
	switch {
	case g.group.Content.Records != nil:
		return len(g.record(index).Body)
	case g.group.Content.Kind == workloads.ContentTemplate:
		g.fillItem(&g.measured, index)
		return len(g.measured.Body)
	}

	s := g.root.Sub(uint64(index))
	return int(g.size.Sample(&s))
}

// Key returns the key of message index without making the message. It is valid until the generator is used again.
func (g *Builder) Key(index int64) string {
	if g.key.Kind == workloads.KeyRecorded {
		return g.record(index).Key
	}

	s := g.root.Sub(uint64(index))
	if g.key.isRandom() { // skip what is drawn before the key
		g.size.Sample(&s)
		g.tag.Pick(&s)
	}

	g.scratch = g.key.append(g.scratch[:0], &s, index)
	return aliasString(g.scratch)
}

// record returns the captured message that message index repeats.
func (g *Builder) record(index int64) *workloads.Record {
	records := g.group.Content.Records
	if g.group.Content.AtRandom {
		s := g.draws.Sub(uint64(index))
		return &records[s.Uint64N(uint64(len(records)))]
	}
	return &records[index%int64(len(records))]
}

// Owner returns which producer of an ordered group sends the messages of a key.
func (g *Builder) Owner(key string) int { return int(KeyHash(key) >> 32 % uint64(g.count)) }

// KeyHash returns a well-mixed hash of key (FNV-1a, then SplitMix64's finalizer) that is the same on every machine.
func KeyHash(key string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 1099511628211
	}
	return random.Mix(h)
}

func (g *Builder) fillItem(it *driver.Item, index int64) {
	s := g.root.Sub(uint64(index))
	size := int(g.size.Sample(&s))
	step := g.key.step(index)
	it.Tag = step
	if i := g.tag.Pick(&s); i >= 0 {
		it.Tag = g.tags[i]
	}

	g.scratch = g.key.append(g.scratch[:0], &s, index)
	b := it.Body[:0]
	it.Properties = it.Properties[:0]
	it.Waited = 0

	switch {
	case g.group.Content.Records != nil:
		b = g.appendRecord(it, b, index)
	case g.group.Content.Kind == workloads.ContentJSON:
		v := g.placeholders(index, step)
		b = g.json.append(b, &v, size, &s)
	case g.group.Content.Kind == workloads.ContentTemplate:
		v := g.placeholders(index, step)
		b = g.template.append(b, &v, &s)
	default:
		b = g.appendPlain(b, size, &s)
	}

	end := len(b)
	b = append(b, g.scratch...)
	it.Key = aliasString(b[end:])

	b = g.fillProperties(it, b, index)
	if end < IdentitySize || g.group.Content.Kind.IsVerbatim() {
		from := len(b)
		b = slices.Grow(b, 2*IdentitySize)[:from+2*IdentitySize]
		it.Properties = append(it.Properties, driver.Property{Name: driver.IdentityProperty, Value: aliasString(b[from:])})
	}

	it.Body = b[:end]
}

// appendRecord appends the body of a captured message. It also gives the message the record's key, tag and properties.
func (g *Builder) appendRecord(it *driver.Item, b []byte, index int64) []byte {
	r := g.record(index)
	g.scratch = append(g.scratch, r.Key...)
	it.Tag = cmp.Or(r.Tag, it.Tag)
	for _, p := range r.Properties {
		it.Properties = append(it.Properties, driver.Property{Name: p.Name, Value: p.Value})
	}
	return append(b, r.Body...)
}

// fillProperties adds the group's properties to message index. Numbers are appended to b. If an append
// moves b to a new array, strings in the old array stay valid.
func (g *Builder) fillProperties(it *driver.Item, b []byte, index int64) []byte {
	s := g.attributes.Sub(uint64(index)).Sub(0)
	for i := range g.properties {
		t := &g.properties[i]
		var value string
		if k := t.picker.Pick(&s); k >= 0 {
			value = t.values[k]
		} else {
			from := len(b)
			b = strconv.AppendInt(b, t.number.SampleInt(&s), 10)
			value = aliasString(b[from:])
		}

		it.Properties = append(it.Properties, driver.Property{Name: t.name, Value: value})
	}

	return b
}

// aliasString returns b as a string that shares its memory.
func aliasString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// placeholders returns the values for the template of message index. If keys choose the producer, the sequence counts over
// the whole group.
func (g *Builder) placeholders(index int64, step string) placeholders {
	v := placeholders{key: g.scratch, step: step, intended: g.intended}
	if number := index / g.batch; g.group.Ordered {
		v.producer = int64(g.Owner(aliasString(g.scratch)))
		v.sequence = index
	} else {
		v.producer = number % g.count
		v.sequence = number/g.count*g.batch + index%g.batch
	}

	return v
}

// setDelivery sets what decides when and whether a message is delivered.
func (g *Builder) setDelivery(m *driver.Message, index int64) {
	m.Request = g.group.Request
	m.OneWay = g.group.OneWay
	m.DelayLevel = 0
	m.DeliverAt = time.Time{}
	m.Transaction = driver.TxNone
	m.Check = driver.TxNone

	s := g.attributes.Sub(uint64(index)).Sub(1)
	if g.group.Delay.Share > 0 && s.Uniform() < g.group.Delay.Share {
		m.DelayLevel = int32(g.group.Delay.Level)
		if g.group.Delay.After.Kind != "" {
			after := time.Duration(g.after.Sample(&s) * float64(time.Microsecond))
			if g.group.Delay.FromStart { // a message that is sent later than that is due at once
				after = max(0, after-m.Intended.Sub(g.Start))
			}
			m.DeliverAt = m.Intended.Add(after).Round(time.Millisecond)
		}
	}

	if g.group.Transaction.Enabled() {
		m.Transaction, m.Check = g.drawTransaction(&s)
	}

	priority := g.priority.Pick(&s)
	m.HasPriority = priority >= 0
	m.Priority = uint8(max(0, priority))
}

// drawTransaction draws how a transaction ends, and the response to the broker's check.
func (g *Builder) drawTransaction(s *random.Stream) (action, check driver.TxAction) {
	t := &g.group.Transaction
	switch u := s.Uniform() * (t.Commit + t.Rollback + t.Unknown); {
	case u < t.Commit:
		return driver.TxCommit, driver.TxCommit
	case u < t.Commit+t.Rollback:
		return driver.TxRollback, driver.TxRollback
	}

	if s.Uniform() < t.CheckCommit {
		return driver.TxUnknown, driver.TxCommit
	}
	return driver.TxUnknown, driver.TxRollback
}

// ShouldFail reports whether a consumer group fails on a message that was delivered attempt
// times before. Only the message decides that, so all members agree.
func ShouldFail(f workloads.Fail, seed uint64, group int, id Identity, attempt int) bool {
	if f.Share <= 0 || (f.Attempts >= 0 && attempt >= f.Attempts) {
		return false
	}
	s := random.NewStream(seed, random.PurposeFailing, uint64(group), uint64(id.Producer), uint64(id.Sequence))
	return s.Uniform() < f.Share
}

type keyChooser struct {
	workloads.Keys
	zipf random.Zipf
}

func newKeyChooser(k workloads.Keys) keyChooser {
	out := keyChooser{Keys: k}
	if k.Kind == workloads.KeyZipf {
		out.zipf = random.NewZipf(max(1, k.Count), k.S)
	}
	return out
}

// isRandom reports whether keys are drawn at random. Otherwise they follow from the index.
func (k *keyChooser) isRandom() bool {
	return k.Kind == workloads.KeyUniform || k.Kind == workloads.KeyZipf
}

// append appends the key of message index, if messages have keys.
func (k *keyChooser) append(b []byte, s *random.Stream, index int64) []byte {
	var number uint64
	switch k.Kind {
	case workloads.KeyUniform:
		number = s.Uint64N(uint64(max(1, k.Count)))
	case workloads.KeyZipf:
		number = k.zipf.Sample(s)
	case workloads.KeySequential:
		number = uint64(index)
	case workloads.KeyFlow:
		steps := int64(max(1, len(k.Steps)))
		number = uint64(index/steps + (steps-1-index%steps)*int64(k.Open))
	default:
		return b
	}

	return strconv.AppendUint(append(b, k.Prefix...), number, 10)
}

// step returns the name of the step that message index is in its key's flow, or "".
func (k *keyChooser) step(index int64) string {
	if k.Kind != workloads.KeyFlow || len(k.Steps) == 0 {
		return ""
	}
	return k.Steps[index%int64(len(k.Steps))]
}

// appendPlain appends a body that is not JSON. The identity is written over its first bytes later.
func (g *Builder) appendPlain(b []byte, size int, s *random.Stream) []byte {
	b = resize(b, size)
	switch g.group.Content.Kind {
	case workloads.ContentZero:
		clear(b)
	case workloads.ContentFile:
		copyCyclic(b, g.group.Content.Data, s)
		if size >= IdentitySize {
			copy(b, identityMagic) // keeps a file's content from being parsed as a JSON identity
		}
	case workloads.ContentCompressible:
		fillCompressible(b, randomBytesFor(size, g.group.Content.Ratio), s)
	default:
		fillIncompressible(b, s)
	}

	return b
}

// fillIncompressible copies short bodies from a random position in randomPool, which is ten times faster than
// generating them.
func fillIncompressible(b []byte, s *random.Stream) {
	if len(b) > maxPooledBody {
		fillRandom(b, s)
		return
	}
	copyCyclic(b, randomPool(), s)
}

const maxPooledBody = 16 << 10

// randomPool is larger than deflate's window.
var randomPool = sync.OnceValue(func() []byte {
	pool := make([]byte, 64<<10)
	s := random.NewStream(random.PurposePadding)
	fillRandom(pool, &s)
	return pool
})

// copyCyclic fills b with data from a random position on, wrapping around at its end.
func copyCyclic(b, data []byte, s *random.Stream) {
	if len(data) == 0 {
		fillRandom(b, s)
		return
	}
	for at := s.Uint64N(uint64(len(data))); len(b) > 0; at = 0 {
		b = b[copy(b, data[at:]):]
	}
}

// resize returns b with length n. Its content is undefined.
func resize(b []byte, n int) []byte {
	if cap(b) < n {
		return make([]byte, n, n+n/4+64)
	}
	return b[:n]
}

func fillRandom(b []byte, s *random.Stream) {
	at := *s // a copy stays in a register
	for len(b) >= 8 {
		binary.LittleEndian.PutUint64(b, at.Uint64())
		b = b[8:]
	}

	for u := at.Uint64(); len(b) > 0; b, u = b[1:], u>>8 {
		b[0] = byte(u)
	}

	*s = at
}

// chunk is the period of compressible content: random bytes, then zeros.
// Deflate codes the zeros of one chunk as one match.
const chunk = 256

// fillCompressible fills b, after the space for the identity, with n random bytes and zeros.
// The random bytes are spread evenly over the chunks.
func fillCompressible(b []byte, n int, s *random.Stream) {
	clear(b[:min(IdentitySize, len(b))])
	b = b[min(IdentitySize, len(b)):]
	for at, used := 0, 0; at < len(b); at += chunk {
		end := min(at+chunk, len(b))
		upTo := int(int64(n) * int64(end) / int64(len(b)))
		part := b[at:end]
		randomBytes := min(upTo-used, len(part))
		fillRandom(part[:randomBytes], s)
		clear(part[randomBytes:])
		used = upTo
	}
}

// A model of the size of compressible content after deflate, in bytes. A block uses fixed or dynamic Huffman
// codes, whichever is shorter.
const (
	costIdentity = 38
	costWrap     = 7   // header, checksum and end marker
	costRun      = 3.0 // the zeros of one chunk
	costFixed    = 1.055
	costCodes    = 75     // the table of dynamic codes
	costDynamic  = 1.0125 // a random byte with dynamic codes; costFixed with fixed ones
)

// randomBytesFor returns how many bytes after the identity must be random, so that a body of
// this size compresses to ratio of it.
func randomBytesFor(size int, ratio float64) int {
	rest := size - IdentitySize
	if ratio >= 1 || rest <= 0 {
		return max(0, rest)
	}
	left := ratio*float64(size) - costIdentity - costWrap - costRun*float64((rest+chunk-1)/chunk)
	n := max(left/costFixed, (left-costCodes)/costDynamic)
	return int(min(max(n, 0), float64(rest)))
}
