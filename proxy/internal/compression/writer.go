// Package compression compresses responses with gzip or zstd: it negotiates the coding, changes the
// headers, and encodes the body.
//
// A body is encoded in blocks that do not refer to each other. So a response needs an encoder only
// while the CPU works on a block, and neither idle streams nor slow clients hold one. There are at
// most GOMAXPROCS encoders in use. The blocks form a single gzip member or zstd frame, because some
// clients stop decoding after the first one.
package compression

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"runtime"
	"sync"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/zstd"
)

// The content codings.
const (
	Gzip = "gzip"
	Zstd = "zstd"
)

// blockSize is the most input that is encoded at once, and the zstd window. Browsers reject windows
// above 8 MiB (RFC 9659).
const blockSize = 64 << 10

var (
	// RFC 1952, section 2.3: deflate, no flags or time, unknown operating system.
	gzipHeader = []byte{0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255}
	// RFC 8878, section 3.1.1: no size, checksum or dictionary, and a window of 2^(10+6) bytes.
	zstdHeader = []byte{0x28, 0xb5, 0x2f, 0xfd, 0, 6 << 3}

	deflateLastBlock = []byte{3, 0}    // empty
	zstdLastBlock    = []byte{1, 0, 0} // empty
)

var (
	encoderSlots = make(chan struct{}, runtime.GOMAXPROCS(0))

	// The constructors fail only for invalid options.
	deflaters = sync.Pool{New: func() any {
		e, _ := flate.NewWriter(nil, flate.DefaultCompression)
		return e
	}}
	zstdEncoders = sync.Pool{New: func() any {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(blockSize),
			zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
		return e
	}}
	buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}
)

// Writer encodes one body. After Flush it holds no buffer, so an abandoned Writer needs no cleanup.
type Writer struct {
	coding  string
	send    func([]byte) error
	pending *bytes.Buffer // less than a block of input; nil if there is none
	started bool
	crc     uint32 // of the input, for gzip
	size    uint32 // likewise, modulo 2^32
}

// NewWriter returns a writer for Gzip or Zstd. send receives the output and must not retain it.
func NewWriter(coding string, send func([]byte) error) *Writer {
	return &Writer{coding: coding, send: send}
}

// Write adds p to the body, and sends each block that it completes.
func (w *Writer) Write(p []byte) error {
	for len(p) > 0 {
		if w.pending == nil {
			w.pending = buffers.Get().(*bytes.Buffer)
		}
		n := min(len(p), blockSize-w.pending.Len())
		w.pending.Write(p[:n])
		if p = p[n:]; w.pending.Len() == blockSize {
			if err := w.Flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// Flush sends all input so far, in a form that the client can decode at once.
func (w *Writer) Flush() error {
	if w.pending == nil {
		return nil
	}
	return w.sendPending(false)
}

// Close ends a complete body. Without it, decoders report the body as truncated.
func (w *Writer) Close() error { return w.sendPending(true) }

func (w *Writer) sendPending(last bool) error {
	out := buffers.Get().(*bytes.Buffer)
	defer releaseBuffer(out)
	switch {
	case w.started:
	case w.coding == Gzip:
		out.Write(gzipHeader)
	default:
		out.Write(zstdHeader)
	}
	w.started = true
	if in := w.pending; in != nil {
		w.pending = nil
		err := w.encodeBlock(out, in.Bytes())
		if releaseBuffer(in); err != nil {
			return err
		}
	}
	switch {
	case !last:
	case w.coding == Gzip:
		out.Write(deflateLastBlock)
		out.Write(binary.LittleEndian.AppendUint32(out.AvailableBuffer(), w.crc))
		out.Write(binary.LittleEndian.AppendUint32(out.AvailableBuffer(), w.size))
	default:
		out.Write(zstdLastBlock)
	}
	return w.send(out.Bytes())
}

func releaseBuffer(b *bytes.Buffer) {
	b.Reset()
	buffers.Put(b)
}

// encodeBlock appends the encoding of in to out. It waits only for other blocks to be encoded.
func (w *Writer) encodeBlock(out *bytes.Buffer, in []byte) error {
	encoderSlots <- struct{}{}
	defer func() { <-encoderSlots }()
	if w.coding == Zstd {
		return appendZstdBlock(out, in)
	}
	w.crc, w.size = crc32.Update(w.crc, crc32.IEEETable, in), w.size+uint32(len(in))
	e := deflaters.Get().(*flate.Writer)
	defer deflaters.Put(e)
	e.Reset(out)
	if _, err := e.Write(in); err != nil {
		return err
	}
	return e.Flush() // ends at a byte boundary, where another encoder can continue
}

// appendZstdBlock encodes in as the first block of a frame, and appends only that block.
//
// The block is valid after others only if it does not use the initial repeat offsets of a frame.
// The library never does, because it may store any block raw. The tests check that.
func appendZstdBlock(out *bytes.Buffer, in []byte) error {
	e := zstdEncoders.Get().(*zstd.Encoder)
	defer zstdEncoders.Put(e)
	start := out.Len()
	e.Reset(out)
	if _, err := e.Write(in); err != nil {
		return err
	}
	if err := e.Flush(); err != nil {
		return err
	}
	frame := out.Bytes()[start:]
	block, err := new(zstd.Header).DecodeAndStrip(frame)
	out.Truncate(start + copy(frame, block))
	return err
}
