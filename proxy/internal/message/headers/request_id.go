package headers

import (
	"encoding/binary"
	"math/rand/v2"

	"backhand/proxy/h1"
)

// RequestIDHeader carries the request ID from trusted proxies, and to clients in error responses.
const RequestIDHeader = "X-Request-Id"

// MaxRequestIDLen limits the length of a received request ID. A UUID has 36 bytes.
const MaxRequestIDLen = 128

// NewRequestID fills buf with 128 random bits in hex and returns it as a string, without copying.
// The bits come from the runtime's ChaCha8 generator, so earlier IDs do not reveal later ones.
func NewRequestID(buf *[32]byte) string {
	a, b := rand.Uint64(), rand.Uint64()
	binary.LittleEndian.PutUint64(buf[0:], hexDigits(a))
	binary.LittleEndian.PutUint64(buf[8:], hexDigits(a>>4))
	binary.LittleEndian.PutUint64(buf[16:], hexDigits(b))
	binary.LittleEndian.PutUint64(buf[24:], hexDigits(b>>4))
	return UnsafeString(buf[:])
}

// hexDigits replaces each byte of w with the hex digit for its low four bits.
func hexDigits(w uint64) uint64 {
	const eachByte = 0x0101010101010101
	w &= 0x0f * eachByte
	isLetter := (w + 6*eachByte) >> 4 & eachByte
	return w + '0'*eachByte + isLetter*('a'-'0'-10)
}

// ReceivedRequestID returns the request ID in the named header. It returns "" if the header is
// missing, repeated, invalid or listed in Connection.
func ReceivedRequestID(s *h1.Section, name string) string {
	var id []byte
	lines := 0
	for i := range s.Fields {
		if f := &s.Fields[i]; EqualFold(f.Name, name) && !f.Named {
			id = f.Value
			lines++
		}
	}
	if lines != 1 || !isValidRequestID(id) {
		return ""
	}
	return UnsafeString(id)
}

// isValidRequestID accepts the IDs of common proxies, and nothing that needs escaping in a log,
// HTML or JSON, or that could be a dot segment or a command line option.
func isValidRequestID(id []byte) bool {
	for i, c := range id {
		isAlnum := ('0' <= c && c <= '9') || ('a' <= c|0x20 && c|0x20 <= 'z')
		if !isAlnum && (i == 0 || (c != '-' && c != '_' && c != '.' && c != ':' && c != '=')) {
			return false
		}
	}
	return len(id) > 0 && len(id) <= MaxRequestIDLen
}
