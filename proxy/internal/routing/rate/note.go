package rate

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"
)

// A note has this format. Numbers without a size are unsigned varints, and times are milliseconds
// on the sender's monotonic clock. Readers ignore trailing bytes.
//
//	key number (1), sender's instance (8), time of sending, number of reports (1), reports
//	report: keyed hash (16), age and count of the total, age and count of its recent part
//
// The keyed hash is the client's shared ID, a SHA-256 digest, encrypted with AES. A receiver can
// therefore match it under any of its keys, and counts survive a key rotation.
const (
	maxAge   = 1 << 61 // in nanoseconds; sums of three times do not overflow
	maxCount = 1 << 49

	// MaxNote is the maximum size of a note in bytes. A typical report needs 22.
	MaxNote       = 1000
	maxHeaderSize = 16
	maxReportSize = aes.BlockSize + 2*(6+7)
)

var errMalformedNote = errors.New("malformed rate limit counts")

type note struct {
	instance uint64
	sentAt   time.Duration
	reports  []report
}

// report tells how many requests of a client the sender has allowed. total.start identifies the
// sender's record, within which total.count only grows.
type report struct {
	id            Client
	total, recent span
}

// newIDCipher returns nil without a secret.
func newIDCipher(secret []byte) cipher.Block {
	if secret == nil {
		return nil
	}
	key, err := hkdf.Key(sha256.New, secret, nil, "backhand v1 rate", 32)
	if err != nil {
		return nil
	}
	block, _ := aes.NewCipher(key) // the size is valid
	return block
}

func (n note) encode(key uint8, block cipher.Block) []byte {
	be, sent := binary.BigEndian, n.sentAt.Milliseconds()
	b := be.AppendUint64(append(make([]byte, 0, MaxNote), key), n.instance)
	b = append(binary.AppendUvarint(b, uint64(sent)), byte(len(n.reports)))
	for _, r := range n.reports {
		b = be.AppendUint64(be.AppendUint64(b, r.id[0]), r.id[1])
		id := b[len(b)-aes.BlockSize:]
		block.Encrypt(id, id)
		b = r.appendSpans(b, n.sentAt)
	}
	return b
}

func (r report) appendSpans(b []byte, sentAt time.Duration) []byte {
	for _, s := range [...]span{r.total, r.recent} {
		b = binary.AppendUvarint(b, uint64(max(0, sentAt.Milliseconds()-s.start.Milliseconds())))
		b = binary.AppendUvarint(b, min(s.count, maxCount-1))
	}
	return b
}

func (r report) encodedSize(sentAt time.Duration) int {
	var buf [maxReportSize]byte
	return aes.BlockSize + len(r.appendSpans(buf[:0], sentAt))
}

// parseNote decodes a note after its key number.
func parseNote(b []byte, block cipher.Block) (n note, err error) {
	be := binary.BigEndian
	readBytes := func(size int) []byte {
		field := make([]byte, size)
		if copy(field, b) < size {
			err = errMalformedNote
		}
		b = b[min(size, len(b)):]
		return field
	}
	readNumber := func(limit uint64) uint64 {
		v, size := binary.Uvarint(b)
		if size <= 0 || v >= limit {
			err = errMalformedNote
			return 0
		}
		b = b[size:]
		return v
	}
	readTime := func() time.Duration {
		return time.Duration(readNumber(uint64(maxAge/time.Millisecond))) * time.Millisecond
	}
	n.instance, n.sentAt = be.Uint64(readBytes(8)), readTime()
	for count := readBytes(1)[0]; count > 0 && err == nil; count-- {
		id := readBytes(aes.BlockSize)
		block.Decrypt(id, id)
		n.reports = append(n.reports, report{
			id:     Client{be.Uint64(id), be.Uint64(id[8:])},
			total:  span{n.sentAt - readTime(), readNumber(maxCount)},
			recent: span{n.sentAt - readTime(), readNumber(maxCount)},
		})
	}
	return n, err
}
