package load

import (
	"bytes"
	"errors"
)

// responseHeader holds the parts of a response header that the generator checks.
type responseHeader struct {
	size               int  // bytes, including the final empty line
	ok                 bool // HTTP/1.1 with status 200
	closeAfterResponse bool // Connection: close
	contentLength      int64
}

var (
	errPartial  = errors.New("incomplete response header")
	errNoLength = errors.New("no usable Content-Length")
)

// parseHeader parses the response header at the start of b. Without a usable Content-Length it
// returns errNoLength, and ok is still valid.
func parseHeader(b []byte) (h responseHeader, err error) {
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		return responseHeader{}, errPartial
	}
	h.size = end + 4
	h.contentLength = -1
	line, rest := cutLine(b[:end])
	h.ok = len(line) >= 12 && string(line[:12]) == "HTTP/1.1 200" && (len(line) == 12 || line[12] == ' ')
	for len(rest) > 0 {
		line, rest = cutLine(rest)
		if len(line) == 0 || (line[0]|0x20 != 'c' && line[0]|0x20 != 't') {
			continue
		}
		if v, found := headerValue(line, "content-length"); found {
			n, valid := parseLength(v)
			if !valid || (h.contentLength >= 0 && h.contentLength != n) {
				return h, errNoLength
			}
			h.contentLength = n
		} else if v, found := headerValue(line, "connection"); found {
			h.closeAfterResponse = h.closeAfterResponse || bytes.EqualFold(v, []byte("close"))
		} else if _, found := headerValue(line, "transfer-encoding"); found {
			return h, errNoLength // the origin never chunks, so a proxy need not
		}
	}
	if h.contentLength < 0 {
		return h, errNoLength
	}
	return h, nil
}

func cutLine(b []byte) (line, rest []byte) {
	line, rest, _ = bytes.Cut(b, []byte("\r\n"))
	return line, rest
}

// headerValue returns the value if line is the header called name, which must be lower case.
func headerValue(line []byte, name string) (value []byte, found bool) {
	if len(line) <= len(name) || line[len(name)] != ':' || !bytes.EqualFold(line[:len(name)], []byte(name)) {
		return nil, false
	}
	return bytes.Trim(line[len(name)+1:], " \t"), true
}

// parseLength parses a decimal number of at most 18 digits.
func parseLength(b []byte) (n int64, ok bool) {
	if len(b) == 0 || len(b) > 18 {
		return 0, false
	}
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	return n, true
}
