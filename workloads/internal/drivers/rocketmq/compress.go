package rocketmq

import (
	"bytes"
	"cmp"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"rmqbench/workloads"
)

// zlibLevel is the level at which RocketMQ's producers compress by default.
const zlibLevel = 5

// codec has the state of all formats, each created on first use. It is pooled, because that takes up to a megabyte.
type codec struct {
	in      bytes.Reader
	out     bytes.Buffer
	limited io.LimitedReader
	writers map[workloads.Compression]compressor
	zlib    io.Reader
	gzip    gzip.Reader
	lz4     *lz4.Reader
	zstd    *zstd.Decoder
}

type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

var codecs = sync.Pool{New: func() any { return &codec{writers: map[workloads.Compression]compressor{}} }}

// Compress appends the compressed body to dst, in the format of Java's producer (CompressorFactory). If that would
// not compress it, because it is shorter than from bytes (0: workloads.CompressFrom) or algorithm is "", it returns
// body and false.
func Compress(dst, body []byte, algorithm workloads.Compression, from int) (_ []byte, ok bool) {
	if algorithm == "" || len(body) < cmp.Or(from, workloads.CompressFrom) {
		return body, false
	}

	c := codecs.Get().(*codec)
	defer c.release()

	w := c.writers[algorithm]
	if w == nil {
		w = newCompressor(algorithm)
		c.writers[algorithm] = w
	}

	c.out = *bytes.NewBuffer(dst)
	w.Reset(&c.out)
	_, _ = w.Write(body) // writing to memory cannot fail
	_ = w.Close()
	return c.out.Bytes(), true
}

// newCompressor ignores errors, which only invalid options can cause.
func newCompressor(algorithm workloads.Compression) compressor {
	switch algorithm {
	case workloads.LZ4:
		w := lz4.NewWriter(nil)
		_ = w.Apply(lz4.BlockSizeOption(lz4.Block64Kb))
		return w
	case workloads.Zstd:
		w, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		return w
	}

	w, _ := zlib.NewWriterLevel(nil, zlibLevel)
	return w
}

// Decompress appends the decompressed body to dst, and truncates it after workloads.MaxSize bytes. It recognizes zlib,
// gzip, LZ4 and Zstandard by their first byte, because proxies label all of them as gzip. Of a damaged body it appends
// what could be read, so that the ledger finds the message corrupt or lost.
func Decompress(dst, body []byte) []byte {
	c := codecs.Get().(*codec)
	defer c.release()
	c.out = *bytes.NewBuffer(dst)
	if r, err := c.newReader(body); err == nil {
		c.limited = io.LimitedReader{R: r, N: workloads.MaxSize}
		_, _ = c.out.ReadFrom(&c.limited)
	}
	return c.out.Bytes()
}

func (c *codec) newReader(body []byte) (_ io.Reader, err error) {
	c.in.Reset(body)

	switch string(body[:min(1, len(body))]) {
	case "\x1f":
		return &c.gzip, c.gzip.Reset(&c.in)
	case "\x04":
		if c.lz4 == nil {
			c.lz4 = lz4.NewReader(nil)
		}
		c.lz4.Reset(&c.in)
		return c.lz4, nil
	case "\x28":
		if c.zstd == nil {
			c.zstd, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(workloads.MaxSize))
		}
		return c.zstd, c.zstd.Reset(&c.in)
	}

	if r, ok := c.zlib.(zlib.Resetter); ok {
		return c.zlib, r.Reset(&c.in, nil)
	}

	r, err := zlib.NewReader(&c.in)
	if err == nil {
		c.zlib = r
	}
	return r, err
}

func (c *codec) release() {
	c.in.Reset(nil)
	c.out = bytes.Buffer{}
	codecs.Put(c)
}
