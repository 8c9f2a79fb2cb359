package clientjava

import (
	"encoding/binary"
	"maps"
	"slices"
	"unsafe"

	"rmqbench/workloads/driver"
)

// A frame is its length, its type and its fields. Numbers are big-endian. A string or an array of bytes is its length and its
// bytes, a list is its length and its elements, and a map is a list of names and values. Times are the JVM's System.nanoTime.
// Both sides are always of the same build, so there are no versions. adapter/common/Frame.java is the counterpart.
type frameType byte

// The frames to the JVM. Each of the first six is a call: it begins with a number, which its reply repeats.
const (
	frameReadClock     frameType = iota + 1
	frameCheckSettings           // the user's settings
	frameStartProducer           // a clientSpec
	frameStartConsumer           // a clientSpec
	frameClose                   // the ID of a client
	frameCrash                   // the ID of a consumer
	frameSend                    // see producer.encodeSend
	frameVerdict                 // see jvm.sendVerdict
)

// The frames from the JVM.
const (
	frameReply        frameType = iota + frameVerdict + 1 // see jvm.handleReply
	frameHeartbeat                                        // see jvm.handleHeartbeat
	frameResult                                           // see producer.handleResult
	frameReady                                            // the ID of a consumer
	frameDelivery                                         // see jvm.routeDelivery
	frameRequestError                                     // a request code and an outcome
	frameChecked                                          // the ID of a producer with which a broker has checked a transaction
)

const lengthSize = 4

// encoder appends frames to a buffer.
type encoder struct{ buffer []byte }

// begin starts a frame, and returns the argument for end.
func (e *encoder) begin(t frameType) (start int) {
	start = len(e.buffer)
	e.putInt(0)
	e.buffer = append(e.buffer, byte(t))
	return start
}

func (e *encoder) end(start int) { e.setInt(start, len(e.buffer)-start-lengthSize) }

func (e *encoder) putBool(value bool) {
	var b byte
	if value {
		b = 1
	}
	e.buffer = append(e.buffer, b)
}

func (e *encoder) putInt(n int) { e.buffer = binary.BigEndian.AppendUint32(e.buffer, uint32(n)) }

// setInt overwrites a number whose value was not known when it was put.
func (e *encoder) setInt(at, n int) { binary.BigEndian.PutUint32(e.buffer[at:], uint32(n)) }

func (e *encoder) putBytes(b []byte) {
	e.putInt(len(b))
	e.buffer = append(e.buffer, b...)
}

func (e *encoder) putString(s string) {
	e.putInt(len(s))
	e.buffer = append(e.buffer, s...)
}

func (e *encoder) putStrings(all []string) {
	e.putInt(len(all))
	for _, s := range all {
		e.putString(s)
	}
}

func (e *encoder) putMap(m map[string]string) {
	e.putInt(len(m))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		e.putString(name)
		e.putString(m[name])
	}
}

// decoder reads the fields of a frame in order. Strings and arrays alias the frame.
type decoder struct{ rest []byte }

func (d *decoder) next(n int) []byte {
	field := d.rest[:n:n]
	d.rest = d.rest[n:]
	return field
}

func (d *decoder) getBool() bool    { return d.next(1)[0] != 0 }
func (d *decoder) getInt() int32    { return int32(binary.BigEndian.Uint32(d.next(4))) }
func (d *decoder) getLong() int64   { return int64(binary.BigEndian.Uint64(d.next(8))) }
func (d *decoder) getBytes() []byte { return d.next(int(d.getInt())) }

func (d *decoder) getString() string {
	b := d.getBytes()
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// getStrings returns copies.
func (d *decoder) getStrings() (all []string) {
	for range d.getInt() {
		all = append(all, string(d.getBytes()))
	}
	return all
}

// clientKind is ClientSpec.Kind of the adapter.
type clientKind int

const (
	kindProducer clientKind = iota
	kindTransactionProducer
	kindPush
	kindOrderly
	kindPull
	kindPop
)

// connection says how a client reaches a cluster.
type connection struct {
	addresses            string // separated by semicolons
	accessKey, secretKey string // they are passed through the pipe, because a command line is public
	useTLS               bool
	tlsFiles             driver.TLSFiles
}

// clientSpec describes a producer or a consumer to the adapter.
type clientSpec struct {
	id   int32
	kind clientKind
	connection

	instance, group string
	topics          []string

	// The following fields are for consumers; see driver.ConsumerConfig.
	expression         string
	isSQL, isBroadcast bool
	together           int
	batchSize          int // the most messages in one delivery
	threads            int // this field and the next two are the arguments of a gRPC simple consumer's loops
	receiveSize        int
	invisibleMillis    int
	isHandledAtOnce    bool
	replies            bool

	// ofWorkload has the settings that the workload needs, by their Java names. ofUser is applied after them, as far as this kind
	// of client has the settings.
	ofWorkload, ofUser map[string]string
}

func (s *clientSpec) encode(e *encoder) {
	e.putInt(int(s.id))
	e.putInt(int(s.kind))

	e.putString(s.addresses)
	e.putString(s.accessKey)
	e.putString(s.secretKey)
	e.putBool(s.useTLS)
	e.putString(s.tlsFiles.CA)
	e.putString(s.tlsFiles.Cert)
	e.putString(s.tlsFiles.KeyPEM)

	e.putString(s.instance)
	e.putString(s.group)
	e.putStrings(s.topics)

	e.putString(s.expression)
	e.putBool(s.isSQL)
	e.putBool(s.isBroadcast)
	e.putInt(s.together)
	e.putInt(s.batchSize)
	e.putInt(s.threads)
	e.putInt(s.receiveSize)
	e.putInt(s.invisibleMillis)
	e.putBool(s.isHandledAtOnce)
	e.putBool(s.replies)

	e.putMap(s.ofWorkload)
	e.putMap(s.ofUser)
}
