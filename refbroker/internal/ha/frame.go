package ha

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// Frames of the two protocols (Java's DefaultHAConnection and DefaultHAClient,
// AutoSwitchHAConnection and AutoSwitchHAClient; TCP, all integers big-endian).
//
// Classic, slave to master, with nothing before it:
//
//	0   8  end of the slave's log
//
// Classic, master to slave:
//
//	0   8  offset of the bytes that follow
//	8   4  their count; 0: a heartbeat
//
// Auto-switch, slave to master, first and then:
//
//	0   4  1: handshake                    0   4  2: transfer
//	4   2  1: an empty slave copies        4   8  end of the slave's log
//	       the last file only
//	6   2  1: never in the SyncStateSet
//	8   8  the slave's id
//
// Auto-switch, master to slave, first and then:
//
//	0   4  1: handshake                    0   4  2: transfer
//	4   4  bytes of epochs that follow     4   4  bytes of log that follow
//	8   8  end of the master's log         8   8  their offset
//	16  4  its last epoch                  16  4  their epoch
//	20     for each epoch, oldest first:   20  8  where the epoch begins
//	    4  epoch                           28  8  the master's confirmed offset
//	    8  where it begins                 36     log
const (
	reportSize        = 8
	classicHeader     = 12
	slaveHandshake    = 16
	slaveReport       = 12
	masterHandshake   = 20
	epochSize         = 12
	autoHeader        = 36
	stateHandshake    = 1
	stateTransfer     = 2
	maxEpochs         = 1000 // a Java master's limit
	maxReceivedEpochs = 1 << 16
	// maxReceived is the largest frame that a slave accepts. Frames are streamed, so this only detects invalid
	// lengths.
	maxReceived = 64 << 20
)

var be = binary.BigEndian

// errProtocol means that a peer sent something that is not a frame of the protocol.
var errProtocol = errors.New("not the replication protocol")

// frame is the header of a frame that carries log bytes.
type frame struct {
	offset     int64
	size       int // bytes of log that follow
	epoch      int32
	epochStart int64
	confirmed  int64
}

func headerSize(auto bool) int {
	if auto {
		return autoHeader
	}
	return classicHeader
}

func (f *frame) appendTo(b []byte, auto bool) []byte {
	if !auto {
		return be.AppendUint32(be.AppendUint64(b, uint64(f.offset)), uint32(f.size))
	}

	b = be.AppendUint32(b, stateTransfer)
	b = be.AppendUint32(b, uint32(f.size))
	b = be.AppendUint64(b, uint64(f.offset))
	b = be.AppendUint32(b, uint32(f.epoch))
	b = be.AppendUint64(b, uint64(f.epochStart))
	return be.AppendUint64(b, uint64(f.confirmed))
}

// decodeFrame decodes a header. A Java master with an empty log sends heartbeats with offset -1.
func decodeFrame(b []byte, auto bool) (f frame, err error) {
	var size uint32
	if auto {
		if state := be.Uint32(b); state != stateTransfer {
			return f, fmt.Errorf("%w: state %d instead of %d", errProtocol, state, stateTransfer)
		}
		size = be.Uint32(b[4:])
		f.offset = int64(be.Uint64(b[8:]))
		f.epoch = int32(be.Uint32(b[16:]))
		f.epochStart = int64(be.Uint64(b[20:]))
		f.confirmed = int64(be.Uint64(b[28:]))
	} else {
		f.offset = int64(be.Uint64(b))
		size = be.Uint32(b[8:])
	}

	isEmptyLogHeartbeat := f.offset == -1 && size == 0
	isInRange := f.offset >= 0 && f.offset <= math.MaxInt64-maxReceived && size <= maxReceived
	if !isEmptyLogHeartbeat && !isInRange {
		return f, fmt.Errorf("%w: %d bytes at offset %d", errProtocol, size, f.offset)
	}

	f.size = int(size)
	return f, nil
}

// handshakeRequest is the first frame of an auto-switch slave.
type handshakeRequest struct {
	lastFile, learner bool
	id                int64
}

func (h *handshakeRequest) encode() []byte {
	flag := func(b bool) uint16 {
		if b {
			return 1
		}
		return 0
	}

	b := be.AppendUint32(make([]byte, 0, slaveHandshake), stateHandshake)
	b = be.AppendUint16(b, flag(h.lastFile))
	b = be.AppendUint16(b, flag(h.learner))
	return be.AppendUint64(b, uint64(h.id))
}

func decodeHandshakeRequest(b []byte) handshakeRequest {
	return handshakeRequest{be.Uint16(b[4:]) == 1, be.Uint16(b[6:]) == 1, int64(be.Uint64(b[8:]))}
}

// handshakeResponse describes an auto-switch master's log.
type handshakeResponse struct {
	end    int64
	last   int32
	epochs []Epoch // without their ends
}

func (w *handshakeResponse) encode() []byte {
	epochs := w.epochs[max(len(w.epochs)-maxEpochs, 0):]
	b := be.AppendUint32(make([]byte, 0, masterHandshake+epochSize*len(epochs)), stateHandshake)
	b = be.AppendUint32(b, uint32(epochSize*len(epochs)))
	b = be.AppendUint64(b, uint64(w.end))
	b = be.AppendUint32(b, uint32(w.last))
	for _, e := range epochs {
		b = be.AppendUint64(be.AppendUint32(b, uint32(e.Epoch)), uint64(e.Start))
	}

	return b
}

// decodeHandshakeResponse decodes the header, and returns how many bytes of epochs follow it.
func decodeHandshakeResponse(b []byte) (w handshakeResponse, size int, err error) {
	if state := be.Uint32(b); state != stateHandshake {
		return w, 0, fmt.Errorf("%w: state %d instead of %d", errProtocol, state, stateHandshake)
	}

	n := be.Uint32(b[4:])
	w.end, w.last = int64(be.Uint64(b[8:])), int32(be.Uint32(b[16:]))
	if n%epochSize != 0 || n > epochSize*maxReceivedEpochs || w.end < 0 {
		return w, 0, fmt.Errorf("%w: %d bytes of epochs, log to %d", errProtocol, n, w.end)
	}

	return w, int(n), nil
}

func decodeEpochs(b []byte) ([]Epoch, error) {
	epochs := make([]Epoch, 0, len(b)/epochSize)
	for ; len(b) >= epochSize; b = b[epochSize:] {
		e := Epoch{Epoch: int32(be.Uint32(b)), Start: int64(be.Uint64(b[4:]))}
		if e.Start < 0 || !e.canFollow(epochs) {
			return nil, fmt.Errorf("%w: epoch %d begins at %d", errProtocol, e.Epoch, e.Start)
		}
		epochs = append(epochs, e)
	}

	return epochs, nil
}
