package h1

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// readPlainHeaders adds the lines of the usual form, "Name: value\r\n" with no other whitespace
// around the value and no tab, in a single pass. It stops at any other line, at the end of buf and
// after maxHeaders, so nextLine and parseHeaderLine decide everything that could be an error.
func (s *Section) readPlainHeaders(buf []byte, maxHeaders int) {
	start := s.parser.lineStart
	for len(s.Fields) < maxHeaders && start < len(buf) {
		line := buf[start:]
		colon := bytes.IndexByte(line, ':')
		if colon <= 0 || colon+2 >= len(line) || line[colon+1] != ' ' {
			break
		}
		name := line[:colon:colon]
		id := lookupExactID(name) // a known name needs no check
		if id == Unknown {
			if !ValidToken(name) {
				break
			}
			id = lookupID(name)
		}
		rest := line[colon+2:]
		n := indexControl(rest)
		if n == 0 || n+1 >= len(rest) || rest[n] != '\r' || rest[n+1] != '\n' || rest[0] == ' ' || rest[n-1] == ' ' {
			break
		}
		s.presentIDs |= 1 << (id & 63)
		s.Fields = append(s.Fields, Field{Name: name, Value: rest[:n:n], ID: id})
		start += colon + n + len(": \r\n")
	}
	s.parser.lineStart, s.parser.scannedTo = start, start
}

// indexControl returns the index of the first control character in b, or len(b).
func indexControl(b []byte) int {
	i := 0
	for ; i <= len(b)-8; i += 8 {
		if found := controlBits(binary.LittleEndian.Uint64(b[i : i+8])); found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	for i < len(b) && b[i] >= ' ' && b[i] != 0x7f {
		i++
	}
	return i
}
