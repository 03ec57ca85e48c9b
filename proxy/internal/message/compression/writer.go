// Package compression compresses responses with gzip or zstd: it negotiates the coding, changes the
// headers, and encodes the body.
//
// A body has one streaming encoder, and a memory budget limits the number of encoders. If they are
// scarce, a long-lived response gives up its encoder and continues with the uncompressed blocks
// that both formats have. The body is always a single gzip member or zstd frame, because some
// clients stop decoding after the first one.
package compression

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"time"

	"backhand/proxy/internal/message/memory"
)

// OutputMemory estimates the output that a Writer holds for a slow client, even after it has given
// up its encoder.
const OutputMemory = 64 << 10

// stepSize is the most input that is encoded at once, and the least output that is sent unflushed.
const stepSize = 16 << 10

var (
	// RFC 1952, section 2.3: deflate, no flags or time, unknown operating system.
	gzipHeader = []byte{0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255}
	// RFC 8878, section 3.1.1: no size, checksum or dictionary, and a window of 2^(10+6) bytes.
	zstdHeader = []byte{0x28, 0xb5, 0x2f, 0xfd, 0, 6 << 3}

	buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}
)

// output collects the bytes that are ready to be sent. It holds no buffer while there are none.
type output struct{ buf *bytes.Buffer }

func (o *output) Write(p []byte) (int, error) {
	if o.buf == nil {
		o.buf = buffers.Get().(*bytes.Buffer)
	}
	return o.buf.Write(p)
}

// Writer encodes one body. The caller must call Close or Release.
type Writer struct {
	coding string
	pool   *encoderPool
	share  *memory.Share
	send   func([]byte) error

	mu        sync.Mutex  // not held during send, so that a stalled client can lose its encoder
	encoder   encoder     // nil once it is released
	lease     *time.Timer // calls renewLease
	out       *output     // separate, because an idle encoder still refers to it
	unflushed bool        // the encoder holds input
	size      int64       // of the input
	crc       uint32      // likewise, for gzip
	err       error       // ends the body
}

// NewWriter returns a writer for Gzip or Zstd, or nil if share has no memory for an encoder. length
// is the body's, or -1 if unknown. send receives the output and must not retain it.
func NewWriter(coding string, length int64, share *memory.Share, send func([]byte) error) *Writer {
	pool := choosePool(coding, length)
	if !reserveEncoder(share, pool.size, length) {
		return nil
	}
	w := &Writer{coding: coding, pool: pool, share: share, send: send, encoder: pool.Get().(encoder), out: new(output)}
	w.encoder.Reset(w.out)
	if coding == Gzip {
		_, _ = w.out.Write(gzipHeader)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lease = time.AfterFunc(leaseTime, w.renewLease)
	return w
}

// Write adds p to the body.
func (w *Writer) Write(p []byte) error {
	for part := range slices.Chunk(p, stepSize) {
		if err := w.encodeAndSend(stepSize, func() error { return w.encode(part) }); err != nil {
			return err
		}
	}
	return nil
}

// Flush sends all input so far, in a form that the client can decode at once.
func (w *Writer) Flush() error { return w.encodeAndSend(0, w.flushEncoder) }

// Close ends a complete body. Without it, decoders report the body as truncated.
func (w *Writer) Close() error { return w.encodeAndSend(0, w.encodeEnd) }

// Release abandons the body, unless it is complete. It may be called at any time.
func (w *Writer) Release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.releaseEncoder()
	w.err = io.ErrClosedPipe
}

// encodeAndSend runs encode under the lock, and sends the output if it has at least minSize bytes.
func (w *Writer) encodeAndSend(minSize int, encode func() error) error {
	buf, err := w.takeOutput(minSize, encode)
	if buf != nil {
		err = w.send(buf.Bytes())
		buf.Reset()
		buffers.Put(buf)
	}
	return err
}

func (w *Writer) takeOutput(minSize int, encode func() error) (buf *bytes.Buffer, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = encode()
	}
	if w.err == nil && w.out.buf != nil && w.out.buf.Len() >= minSize {
		buf, w.out.buf = w.out.buf, nil
	}
	return buf, w.err
}

// renewLease keeps the encoder for another leaseTime, or gives it up.
func (w *Writer) renewLease() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.encoder == nil:
	case mayRenewLease(w.share):
		w.lease.Reset(leaseTime)
	default:
		if w.err == nil {
			w.err = w.flushEncoder()
		}
		if w.coding == Zstd && w.size == 0 { // the encoder writes its header with the first block
			_, _ = w.out.Write(zstdHeader)
		}
		w.releaseEncoder()
	}
}

// The methods below require w.mu.

func (w *Writer) releaseEncoder() {
	if w.encoder != nil {
		w.lease.Stop()
		w.pool.Put(w.encoder)
		w.share.Release(w.pool.size)
		w.encoder = nil
	}
}

func (w *Writer) encode(p []byte) error {
	w.size += int64(len(p))
	if w.coding == Gzip {
		w.crc = crc32.Update(w.crc, crc32.IEEETable, p)
	}
	if w.encoder == nil {
		w.writeRawBlock(p, 0)
		return nil
	}
	w.unflushed = true
	_, err := w.encoder.Write(p)
	return err
}

// flushEncoder ends the current block at a byte boundary.
func (w *Writer) flushEncoder() error {
	if !w.unflushed {
		return nil
	}
	w.unflushed = false
	return w.encoder.Flush()
}

func (w *Writer) encodeEnd() (err error) {
	if w.encoder != nil {
		err, w.unflushed = w.encoder.Close(), false
		w.releaseEncoder()
	} else {
		w.writeRawBlock(nil, lastBlock)
	}
	if w.coding == Gzip {
		trailer := binary.LittleEndian.AppendUint32(make([]byte, 0, 8), w.crc)
		_, _ = w.out.Write(binary.LittleEndian.AppendUint32(trailer, uint32(w.size)))
	}
	return err
}

// lastBlock is the flag of the final block in both formats.
const lastBlock = 1

// writeRawBlock writes up to stepSize bytes as an uncompressed block.
func (w *Writer) writeRawBlock(p []byte, flags byte) {
	n := len(p)
	if w.coding == Gzip { // RFC 1951, section 3.2.4
		_, _ = w.out.Write([]byte{flags, byte(n), byte(n >> 8), ^byte(n), ^byte(n >> 8)})
	} else { // RFC 8878, section 3.1.1.2
		_, _ = w.out.Write([]byte{flags | byte(n<<3), byte(n >> 5), byte(n >> 13)})
	}
	_, _ = w.out.Write(p)
}
