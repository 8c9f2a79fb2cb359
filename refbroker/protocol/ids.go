package protocol

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"
)

// JavaHash returns what Java's String.hashCode returns for s: h = 31*h + c over
// the UTF-16 units, in 32 bits.
func JavaHash(s string) int32 {
	var h int32
	for i := 0; i < len(s); i++ {
		if s[i] >= utf8.RuneSelf {
			return hashRunes(h, s[i:])
		}
		h = 31*h + int32(s[i])
	}
	return h
}

func hashRunes(h int32, s string) int32 {
	for _, r := range s {
		if r > math.MaxUint16 {
			r -= 0x10000
			h = 31*h + (0xD800 + r>>10)
			r = 0xDC00 + r&0x3FF
		}
		h = 31*h + r
	}

	return h
}

// TagsCode returns the code of a tag in a consume queue, 0 for no tag.
func TagsCode(tag string) int64 { return int64(JavaHash(tag)) }

// TagIndexKey returns the key under which RocketMQ 5.5 enters the tag of a message into the index.
// RocketMQ 5.3 and refbroker do not index tags.
func TagIndexKey(tag string) string { return "T#" + tag }

// ErrBadMsgID means that a text is not an offset message id.
var ErrBadMsgID = errors.New("not an offset message id")

const (
	msgIDBytesV4 = 4 + 4 + 8
	msgIDBytesV6 = 16 + 4 + 8
	upperHex     = "0123456789ABCDEF"
)

// OffsetMsgID returns the id that a broker gives a message: the store host and the
// physical offset in upper-case hexadecimal. It has 32 characters, or 56 with IPv6.
func OffsetMsgID(host netip.AddrPort, physicalOffset int64) string {
	return string(AppendOffsetMsgID(make([]byte, 0, 2*msgIDBytesV6), host, physicalOffset))
}

// AppendOffsetMsgID appends the id that OffsetMsgID returns.
func AppendOffsetMsgID(dst []byte, host netip.AddrPort, physicalOffset int64) []byte {
	var raw [msgIDBytesV6]byte
	b := appendHost(raw[:0], host)
	b = binary.BigEndian.AppendUint64(b, uint64(physicalOffset))
	return appendUpperHex(dst, b)
}

func appendUpperHex(dst, b []byte) []byte {
	for _, c := range b {
		dst = append(dst, upperHex[c>>4], upperHex[c&15])
	}
	return dst
}

// ParseOffsetMsgID returns the store host and the physical offset in an offset message id.
func ParseOffsetMsgID(id string) (host netip.AddrPort, physicalOffset int64, err error) {
	n := len(id) / 2
	if len(id)%2 != 0 || (n != msgIDBytesV4 && n != msgIDBytesV6) {
		return host, 0, fmt.Errorf("%w: %d characters", ErrBadMsgID, len(id))
	}

	var raw [msgIDBytesV6]byte
	if _, err := hex.Decode(raw[:], []byte(id)); err != nil {
		return host, 0, fmt.Errorf("%w: %q: %w", ErrBadMsgID, id, err)
	}

	host, ok := hostAt(raw[:], n == msgIDBytesV6)
	if !ok {
		return netip.AddrPort{}, 0, fmt.Errorf("%w: %q has a port above %d", ErrBadMsgID, id, math.MaxUint16)
	}
	return host, int64(binary.BigEndian.Uint64(raw[n-8:])), nil
}

// UniqKeyLen is the number of characters of a UNIQ_KEY.
const UniqKeyLen = 32

// A UNIQ_KEY is 16 bytes in upper-case hexadecimal, laid out as in Java's MessageClientIDSetter:
//
//	offset  bytes  field
//	     0      4  IPv4 address
//	     4      2  process id
//	     6      4  random number of the process (Java: hash of the class loader)
//	    10      4  ms since the start of the month
//	    14      2  counter
//
// Java's counter wraps after 65536 messages, so a sender that exceeds this per millisecond repeats keys. Here
// clock and counter form one monotonic number: when the counter overflows, the clock runs a millisecond ahead.
// The random number changes each month, when the clock restarts at 0.

// uniqKeys generates the keys of one process.
type uniqKeys struct {
	prefix [6]byte
	number uint32
	last   atomic.Int64 // ms since 1970 << 16 | counter
	month  atomic.Pointer[monthSpan]
}

// monthSpan is a month in ms since 1970.
type monthSpan struct {
	start, end int64
	index      uint32 // counts months
}

var processKeys = sync.OnceValue(func() *uniqKeys {
	var seed [4]byte
	rand.Read(seed[:])
	return newUniqKeys(LocalIPv4(), os.Getpid(), binary.BigEndian.Uint32(seed[:]))
})

func newUniqKeys(ip netip.Addr, pid int, number uint32) *uniqKeys {
	k := &uniqKeys{number: number}
	addr := ip.As4()
	copy(k.prefix[:], addr[:])
	binary.BigEndian.PutUint16(k.prefix[4:], uint16(pid))
	return k
}

// NewUniqKey returns a UNIQ_KEY that no other call in this process returns.
func NewUniqKey() string { return string(AppendUniqKey(make([]byte, 0, UniqKeyLen))) }

// AppendUniqKey appends a new UNIQ_KEY.
func AppendUniqKey(dst []byte) []byte {
	return processKeys().append(dst, time.Now().UnixMilli())
}

func (k *uniqKeys) append(dst []byte, now int64) []byte {
	tick := k.tick(now)
	ms := tick >> 16
	month := k.monthOf(ms)
	var raw [16]byte
	copy(raw[:], k.prefix[:])
	binary.BigEndian.PutUint32(raw[6:], k.number^month.index)
	binary.BigEndian.PutUint32(raw[10:], uint32(ms-month.start))
	binary.BigEndian.PutUint16(raw[14:], uint16(tick))
	return appendUpperHex(dst, raw[:])
}

// tick returns a number that is larger than all earlier ones. Its clock shows now, unless
// the counter has pushed it ahead.
func (k *uniqKeys) tick(now int64) int64 {
	for {
		last := k.last.Load()
		next := max(last+1, now<<16)
		if k.last.CompareAndSwap(last, next) {
			return next
		}
	}
}

func (k *uniqKeys) monthOf(ms int64) *monthSpan {
	if m := k.month.Load(); m != nil && ms >= m.start && ms < m.end {
		return m
	}

	year, month, _ := time.UnixMilli(ms).Date()
	start := time.Date(year, month, 1, 0, 0, 0, 0, time.Local)
	m := &monthSpan{
		start: start.UnixMilli(),
		end:   start.AddDate(0, 1, 0).UnixMilli(),
		index: uint32(year)*12 + uint32(month),
	}

	k.month.Store(m)
	return m
}

// LocalIPv4 returns an address of this host, the loopback address if there is no other.
func LocalIPv4() netip.Addr {
	addrs, _ := net.InterfaceAddrs() // on error, fall back to loopback
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() && !p.Addr().IsLoopback() {
			return p.Addr()
		}
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1})
}

// RecallHandle identifies a message that waits in the timer, so that its producer can
// recall it. It is sent as text: "v1" and the fields in this order, separated by single
// spaces, in base64 (RocketMQ's RecallMessageHandle).
type RecallHandle struct {
	Topic      string
	BrokerName string
	Time       string // when the message is due, ms since 1970
	MessageID  string
}

// ErrRecallHandle means that a text is not a recall handle. Its message is Java's, and is sent to clients.
var ErrRecallHandle = errors.New("recall handle is invalid")

// String returns the text of h.
func (h *RecallHandle) String() string {
	return base64.URLEncoding.EncodeToString([]byte(strings.Join([]string{"v1", h.Topic, h.BrokerName, h.Time, h.MessageID}, " ")))
}

// ParseRecallHandle reads the text of a RecallHandle. As in Java, the base64 may have
// padding or not. The error is ErrRecallHandle.
func ParseRecallHandle(text string) (RecallHandle, error) {
	raw, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(text, "="))
	parts := strings.Split(string(raw), " ")
	if err != nil || len(parts) < 5 || parts[0] != "v1" {
		return RecallHandle{}, ErrRecallHandle
	}
	return RecallHandle{parts[1], parts[2], parts[3], parts[4]}, nil
}
