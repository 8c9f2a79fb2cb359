package ha

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// reportReader reads the reports of a slave.
type reportReader struct {
	l        *link
	buf      [4096]byte
	from, to int
	begun    bool // the first report was taken
	deadline time.Time
}

// fill waits for more bytes.
func (r *reportReader) fill() error {
	now := time.Now()
	limit := ms(r.l.n.cfg().HaHousekeepingInterval)
	if r.deadline.Sub(now) < limit {
		r.deadline = now.Add(limit + time.Second)
		if err := r.l.conn.SetReadDeadline(r.deadline); err != nil {
			return err
		}
	}
	copy(r.buf[:], r.buf[r.from:r.to])
	r.from, r.to = 0, r.to-r.from
	n, err := r.l.conn.Read(r.buf[r.to:])
	r.to += n
	switch {
	case n > 0:
		return nil
	case errors.Is(err, io.EOF):
		return errors.New("the slave closed the connection")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the slave was silent for %s", limit)
	}
	return err
}

// bytes returns the next n bytes.
func (r *reportReader) bytes(n int) ([]byte, error) {
	for r.to-r.from < n {
		if err := r.fill(); err != nil {
			return nil, err
		}
	}
	b := r.buf[r.from : r.from+n]
	r.from += n
	return b, nil
}

// next returns the newest report that has arrived. But its first call returns the first
// report, which shows whether the peer is a slave at all.
func (r *reportReader) next() (int64, error) {
	for {
		ack, found, err := r.parse()
		r.begun = r.begun || found
		if found || err != nil {
			return ack, err
		}
		if err := r.fill(); err != nil {
			return 0, err
		}
	}
}

// parse reads all complete reports in the buffer. It skips further handshakes, which a
// Java slave sends while it waits for the answer to the first.
func (r *reportReader) parse() (ack int64, found bool, err error) {
	size := reportSize
	if r.l.n.opt.AutoSwitch {
		size = slaveReport
	}
	for r.to-r.from >= size && (r.begun || !found) {
		b := r.buf[r.from:r.to]
		if !r.l.n.opt.AutoSwitch {
			ack, found = int64(be.Uint64(b)), true
			r.from += size
			continue
		}
		switch state := be.Uint32(b); {
		case state == stateTransfer:
			ack, found = int64(be.Uint64(b[4:])), true
			r.from += size
		case state == stateHandshake && len(b) < slaveHandshake:
			return ack, found, nil
		case state == stateHandshake:
			r.from += slaveHandshake
		default:
			return 0, false, fmt.Errorf("%w: state %d", errProtocol, state)
		}
	}
	return ack, found, nil
}
