package heartbeat

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// Protocol limits and defaults.
const (
	MaxSize    = 1000    // message size limit in bytes, as in mod_heartmonitor
	MaxWorkers = 1000000 // maximum value of Ready and Busy

	UsualPort = 80 // port that mod_heartmonitor assumes if a host announces none

	Interval = time.Second // time between messages, mod_heartbeat's HEARTBEAT_INTERVAL
)

// Message is the content of a heartbeat.
type Message struct {
	Ready int    `json:"Ready"` // idle workers, from 0 to MaxWorkers
	Busy  int    `json:"Busy"`  // workers handling a request, from 0 to MaxWorkers
	Port  uint16 `json:"Port"`  // web server port; 0 if omitted, as it is by mod_heartbeat
}

// Errors returned by Parse.
var (
	errSize         = fmt.Errorf("want 1 to %d bytes", MaxSize)
	errInvalidByte  = errors.New("want a query string of printable ASCII")
	errEscapedKey   = errors.New("want keys without escapes")
	errVersion      = errors.New("want v=1")
	errMissingKey   = errors.New("want v, ready and busy")
	errDuplicateKey = errors.New("duplicate v, ready, busy or port")
	errNumber       = fmt.Errorf("want ready and busy from 0 to %d, and port from 1 to 65535, "+
		"as decimal digits", MaxWorkers)
)

// Bits in the set of keys that Parse has seen.
const (
	keyVersion = 1 << iota
	keyReady
	keyBusy
	keyPort

	requiredKeys = keyVersion | keyReady | keyBusy
)

// Parse parses a message, skipping unknown keys as the format requires. It is stricter than
// mod_heartmonitor, which uses the last of duplicate keys, reads "7x" as 7, and accepts -1.
func Parse(b []byte) (Message, error) {
	if len(b) == 0 || len(b) > MaxSize {
		return Message{}, errSize
	}
	for _, c := range b {
		if c <= ' ' || c > '~' {
			return Message{}, errInvalidByte
		}
	}
	var m Message
	seen := 0
	for pair := range bytes.SplitSeq(b, []byte("&")) {
		key, value, _ := bytes.Cut(pair, []byte("="))
		if bytes.IndexByte(key, '%') >= 0 {
			return Message{}, errEscapedKey // Apache might decode it to a known key
		}
		bit, err := m.setField(string(key), value)
		switch {
		case err != nil:
			return Message{}, err
		case seen&bit != 0:
			return Message{}, errDuplicateKey
		}
		seen |= bit
	}
	if seen&requiredKeys != requiredKeys {
		return Message{}, errMissingKey
	}
	return m, nil
}

// setField stores one value and returns the key's bit, or 0 for an unknown key.
func (m *Message) setField(key string, value []byte) (bit int, err error) {
	var n int
	switch key {
	case "v":
		n, err = parseNumber(value, MaxWorkers)
		if err != nil || n != 1 {
			return 0, errVersion
		}
		return keyVersion, nil
	case "ready":
		m.Ready, err = parseNumber(value, MaxWorkers)
		return keyReady, err
	case "busy":
		m.Busy, err = parseNumber(value, MaxWorkers)
		return keyBusy, err
	case "port":
		n, err = parseNumber(value, 65535)
		if n == 0 {
			err = errNumber
		}
		m.Port = uint16(n)
		return keyPort, err
	}
	return 0, nil
}

// parseNumber parses a number in printf's %u format that is at most limit.
func parseNumber(b []byte, limit int) (int, error) {
	if len(b) == 0 || len(b) > 7 || (b[0] == '0' && len(b) > 1) {
		return 0, errNumber
	}
	n := 0
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, errNumber
		}
		n = 10*n + int(c-'0')
	}
	if n > limit {
		return 0, errNumber
	}
	return n, nil
}

// Append appends the message in mod_heartbeat's format, followed by the port if it is set.
func (m Message) Append(dst []byte) []byte {
	dst = strconv.AppendInt(append(dst, "v=1&ready="...), int64(m.Ready), 10)
	dst = strconv.AppendInt(append(dst, "&busy="...), int64(m.Busy), 10)
	if m.Port != 0 {
		dst = strconv.AppendUint(append(dst, "&port="...), uint64(m.Port), 10)
	}
	return dst
}

// idleHostDivisor is the integer divisor that mod_lbmethod_heartbeat applies to the ready count of
// a host with no busy workers, which it assumes has just started.
const idleHostDivisor = 4

// Announce returns the message for a healthy host with the given worker counts. Ready is raised to
// the minimum at which Apache still selects the host. Apache weights by ready workers alone, so a
// host with none gets no requests, and if no host has any, the client gets a 503 where agents would
// queue the request. On an idle host, fewer than four ready workers would round down to none.
func Announce(total, busy int) Message {
	total, busy = min(max(total, 0), MaxWorkers), min(max(busy, 0), MaxWorkers)
	m := Message{Ready: max(total-busy, 1), Busy: busy}
	if busy == 0 {
		m.Ready = max(m.Ready, idleHostDivisor)
	}
	return m
}
