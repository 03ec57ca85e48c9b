package compression

import (
	"io"
	"sync"
	"time"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/zstd"

	"backhand/proxy/internal/message/memory"
)

// The content codings.
const (
	Gzip = "gzip"
	Zstd = "zstd"
)

// encoder is a streaming encoder of the library.
type encoder interface {
	io.WriteCloser
	Flush() error
	Reset(io.Writer)
}

// encoderPool holds the idle encoders of one coding and level.
type encoderPool struct {
	sync.Pool
	size int64 // of an encoder and its output buffer, in bytes
}

// The constructors fail only for invalid options.
var (
	// Level 5 takes half the time of level 7, for a few percent more bytes. But levels below 7
	// discard their history when fewer than 128 bytes are flushed, which streams often do.
	gzipPool, gzipStreamPool = newGzipPool(5), newGzipPool(7)

	zstdPool = &encoderPool{size: 2 << 20, New: func() any {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest),
			zstd.WithWindowSize(zstdWindow), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false),
			zstd.WithAllLitEntropyCompression(true))
		return e
	}}
)

func newGzipPool(level int) *encoderPool {
	return &encoderPool{size: 1152 << 10, New: func() any {
		e, _ := flate.NewWriter(nil, level)
		return e
	}}
}

// choosePool returns the encoders for a body of the given length, which is -1 if unknown.
func choosePool(coding string, length int64) *encoderPool {
	switch {
	case coding == Zstd:
		return zstdPool
	case length < 0:
		return gzipStreamPool
	}
	return gzipPool
}

// zstdWindow is far below the 8 MiB that browsers accept (RFC 9659), to keep encoders small.
const zstdWindow = 64 << 10

const (
	// maxShortBody is the longest body that may use the last quarter of the encoders' memory, which
	// a burst of streams or downloads therefore cannot take.
	maxShortBody = 256 << 10
	// leaseTime is the interval at which a response must renew its claim to an encoder.
	leaseTime = 500 * time.Millisecond
)

// reserveEncoder reserves size bytes for a body of the given length, which is -1 if unknown.
func reserveEncoder(share *memory.Share, size, length int64) bool {
	if isShort := length >= 0 && length <= maxShortBody; !isShort && share.Used()+size > share.Limit()/4*3 {
		share.Refuse()
		return false
	}
	return share.Reserve(size)
}

// mayRenewLease reports whether a long-lived response may keep its encoder. Every older response
// asks before a new one first does, so streams and stalled clients are the first to give way.
func mayRenewLease(share *memory.Share) bool {
	if share.Used() > share.Limit()/2 {
		share.Refuse()
		return false
	}
	return true
}
