//go:build long

package conformance

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// stepTimeout is the timeout for events that should happen at once. It is generous, to
// allow for a busy machine.
const stepTimeout = 10 * time.Second

// connRecorder guards the received data of all connections of a test case with one lock, so that
// the test can wait for data on any of them.
type connRecorder struct {
	mu      sync.Mutex
	changed chan struct{}   // closed at the next change
	conns   []*recordedConn // accepted by the origin, in that order
	origin  net.Listener
}

func newConnRecorder() *connRecorder { return &connRecorder{changed: make(chan struct{})} }

func (l *connRecorder) update(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	close(l.changed)
	l.changed = make(chan struct{})
}

// await waits until cond, called with the lock held, is true. It returns false on timeout.
func (l *connRecorder) await(cond func() bool) bool {
	late := time.NewTimer(stepTimeout)
	defer late.Stop()
	for {
		l.mu.Lock()
		ok, changed := cond(), l.changed
		l.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-changed:
		case <-late.C:
			return false
		}
	}
}

// recordedConn is the test's end of a connection. It buffers received data until a step consumes
// it.
type recordedConn struct {
	*net.TCPConn
	l    *connRecorder
	in   []byte
	err  error // the error that ended reading
	name string

	busy chan struct{} // closed when the background write ends; nil if there is none
}

func (l *connRecorder) wrapConn(c net.Conn, name string) *recordedConn {
	return &recordedConn{TCPConn: c.(*net.TCPConn), l: l, name: name}
}

// The record method appends all incoming data to s.in until a read fails.
func (s *recordedConn) record() {
	buf := make([]byte, 32<<10)
	for {
		n, err := s.Read(buf)
		s.l.update(func() {
			s.in = append(s.in, buf[:n]...)
			s.err = err
		})
		if err != nil {
			return
		}
	}
}

// send writes text to the connection. It ignores write errors, because later reads reveal
// them.
func (s *recordedConn) send(text string) {
	_ = s.SetWriteDeadline(time.Now().Add(stepTimeout))
	_, _ = io.WriteString(s, text)
}

// sendAsync writes text in the background, because the peer may read it late or never. Later writes
// wait until this one has ended.
func (s *recordedConn) sendAsync(text string, then func()) {
	before, done := s.busy, make(chan struct{})
	s.busy = done
	go func() {
		defer close(done)
		if before != nil {
			<-before
		}
		s.send(text)
		then()
	}()
}

// waitForSend waits until the background write that sendAsync started has ended.
func (s *recordedConn) waitForSend() {
	if s.busy != nil {
		<-s.busy
	}
}

// reset closes the connection with a TCP reset, so that the peer sees an error.
func (s *recordedConn) reset() {
	_ = s.SetLinger(0)
	_ = s.Close()
}

// listen accepts connections as an origin until the test ends.
func (l *connRecorder) listen(t *testing.T) net.Addr {
	t.Helper()
	// The port is reserved, so that no other test gets it after originStops.
	ln, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", lab.Port(t)))
	if err != nil {
		t.Fatal(err)
	}
	l.origin = ln
	var all sync.WaitGroup
	all.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			s := l.wrapConn(c, "origin")
			l.update(func() { l.conns = append(l.conns, s) })
			all.Go(s.record)
		}
	})
	t.Cleanup(func() {
		_ = ln.Close()
		l.mu.Lock()
		for _, s := range l.conns {
			_ = s.Close()
		}
		l.mu.Unlock()
		all.Wait()
		for _, s := range l.conns {
			s.waitForSend()
		}
	})
	return ln.Addr()
}

// message is a request or response as it appeared on the wire.
type message struct {
	start    string
	fields   []field
	trailers []field

	kind   framing
	length int

	body   []byte // as far as it was read
	chunks []byte // the part of the body that arrived in complete chunks
	at     int    // where the next chunk begins
}

type field struct{ name, value string }

// The framing type says how the end of a message's body is marked.
type framing int

const (
	noBody framing = iota
	fixedLength
	chunked
	untilClose
)

// headerValues returns the values of all header lines in list that have the given name.
func headerValues(list []field, name string) (out []string) {
	for _, f := range list {
		if strings.EqualFold(f.name, name) {
			out = append(out, f.value)
		}
	}
	return out
}

func (m *message) values(name string) []string { return headerValues(m.fields, name) }

// tokens splits the named header into its comma-separated tokens and returns them in
// lower case.
func (m *message) tokens(name string) (out []string) {
	for e := range strings.SplitSeq(strings.Join(m.values(name), ","), ",") {
		e = strings.ToLower(strings.TrimSpace(e))
		if e != "" {
			out = append(out, e)
		}
	}
	return out
}

// status returns the status of a response, or 0 for a request.
func (m *message) status() int {
	version, rest, _ := strings.Cut(m.start, " ")
	code, _, ok := strings.Cut(rest, " ")
	n, err := strconv.Atoi(code)
	if !strings.HasPrefix(version, "HTTP/1.") || len(code) != 3 || !ok || err != nil {
		return 0
	}
	return n
}

const headEnd = "\r\n\r\n"

// parseHead parses the header section at the start of b. It is very strict, because it parses only
// the front's output. The result n is 0 if the section is incomplete.
func parseHead(b []byte) (m *message, n int, err error) {
	before, _, ok := bytes.Cut(b, []byte(headEnd))
	if !ok {
		return nil, 0, nil
	}
	head := string(before)
	lines := strings.Split(head, "\r\n")
	m = &message{start: lines[0]}
	for _, l := range lines {
		if i := strings.IndexAny(l, "\r\n\x00"); i >= 0 {
			return nil, 0, fmt.Errorf("a line holds %q: %q", l[i], l)
		}
	}
	m.fields, err = parseFields(lines[1:])
	return m, len(head) + len(headEnd), err
}

func parseFields(lines []string) (out []field, err error) {
	for _, l := range lines {
		name, value, ok := strings.Cut(l, ":")
		if !ok || name == "" || strings.ContainsAny(name, " \t\"(),/;<=>?@[\\]{}") {
			return nil, fmt.Errorf("no field line: %q", l)
		}
		out = append(out, field{name, strings.Trim(value, " \t")})
	}
	return out, nil
}

// detectFraming determines from the headers how the end of the body is marked (RFC 9112, section
// 6.3).
func (m *message) detectFraming(otherwise framing) error {
	coding, length := m.values("Transfer-Encoding"), m.values("Content-Length")
	switch {
	case len(coding)+len(length) > 1:
		return fmt.Errorf("framed more than once: Transfer-Encoding %q, Content-Length %q", coding, length)
	case len(coding) == 1 && coding[0] == "chunked":
		m.kind = chunked
	case len(coding) == 1:
		return fmt.Errorf("Transfer-Encoding is %q", coding[0])
	case len(length) == 1:
		n, err := strconv.Atoi(length[0])
		if err != nil || length[0] != strconv.Itoa(n) || n < 0 {
			return fmt.Errorf("Content-Length is %q", length[0])
		}
		m.kind, m.length = fixedLength, n
	default:
		m.kind = otherwise
	}
	return nil
}

// read decodes as much of the body as b contains, and may be called again with more data. Once the
// body is complete, it returns done = true and the number of bytes of b that it consumed.
func (m *message) read(b []byte, ended error) (used int, done bool, err error) {
	switch m.kind {
	case fixedLength:
		m.body = b[:min(len(b), m.length)]
		return m.length, len(b) >= m.length, nil
	case chunked:
		return m.readChunks(b)
	case untilClose:
		m.body = b
		return len(b), ended == io.EOF, nil
	}
	return 0, true, nil
}

// readChunks decodes a chunked body in b. Each call continues after the last chunk that earlier
// calls decoded.
func (m *message) readChunks(b []byte) (used int, done bool, err error) {
	for {
		line, more, ok := bytes.Cut(b[m.at:], crlf)
		if !ok {
			return 0, false, nil
		}
		size, err := strconv.ParseUint(string(line), 16, 31)
		if err != nil {
			return 0, false, fmt.Errorf("a chunk of size %q", line)
		}
		if size == 0 {
			return m.readTrailers(b, more)
		}
		n := int(size)
		m.body = append(m.chunks, more[:min(n, len(more))]...)
		if len(more) < n+2 {
			return 0, false, nil
		}
		if !bytes.Equal(more[n:n+2], crlf) {
			return 0, false, errors.New("no CR LF after a chunk")
		}
		m.chunks = m.body
		m.at += len(line) + 2 + n + 2
	}
}

var crlf = []byte("\r\n")

// readTrailers reads the trailers after the last chunk.
func (m *message) readTrailers(b, rest []byte) (used int, done bool, err error) {
	if bytes.HasPrefix(rest, crlf) {
		return len(b) - len(rest) + 2, true, nil
	}
	section, more, ok := bytes.Cut(rest, []byte(headEnd))
	if !ok {
		return 0, false, nil
	}
	m.trailers, err = parseFields(strings.Split(string(section), "\r\n"))
	return len(b) - len(more), true, err
}
