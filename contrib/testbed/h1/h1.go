// Package h1 implements the minimal HTTP/1.1 that the load generator and the ideal balancer need:
// keep-alive connections and bodies of known length.
package h1

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"time"
)

const (
	maxHeaderSize = 16 << 10
	maxBodySize   = 1 << 20
	dialTimeout   = 3 * time.Second
)

// ReadHeader appends the start line and headers, including the final empty line, to the buffer.
func ReadHeader(r *bufio.Reader, to []byte) ([]byte, error) {
	for begin := len(to); ; {
		line, err := r.ReadSlice('\n')
		to = append(to, line...)
		switch {
		case err != nil:
			return to, err
		case len(line) <= 2 && len(to)-begin > len(line):
			return to, nil
		case len(to)-begin > maxHeaderSize:
			return to, errors.New("header section of more than 16 KiB")
		}
	}
}

// HeaderValue returns the value of the named header, or "".
func HeaderValue(header []byte, name string) string {
	for line := range bytes.Lines(header) {
		key, value, ok := bytes.Cut(line, []byte{':'})
		if ok && bytes.EqualFold(key, []byte(name)) {
			return string(bytes.TrimSpace(value))
		}
	}
	return ""
}

// Response is a raw HTTP response.
type Response struct {
	Header []byte
	Body   []byte
}

// Status returns the status code, or 0 if it is malformed.
func (r Response) Status() int {
	if len(r.Header) < 12 {
		return 0
	}
	n, _ := strconv.Atoi(string(r.Header[9:12]))
	return n
}

func readResponse(r *bufio.Reader) (a Response, err error) {
	a.Header, err = ReadHeader(r, nil)
	if err != nil {
		return a, err
	}
	length := HeaderValue(a.Header, "Content-Length")
	n, err := strconv.Atoi(length)
	if err != nil || n < 0 || n > maxBodySize {
		return a, fmt.Errorf("Content-Length is %q, after %.40q", length, a.Header)
	}
	a.Body = make([]byte, n)
	_, err = io.ReadFull(r, a.Body)
	return a, err
}

// Pool is an unbounded pool of keep-alive connections to one address.
type Pool struct {
	Addr string
	Dial func(ctx context.Context, network, addr string) (net.Conn, error) // optional

	mu   sync.Mutex
	idle []*conn // most recently used last
}

type conn struct {
	net.Conn
	r *bufio.Reader
}

// Do sends a request without a body and reads the response within the timeout. Like other clients,
// it retries once if the server had closed the idle connection.
func (p *Pool) Do(request []byte, timeout time.Duration) (Response, error) {
	end := time.Now().Add(timeout)
	if c := p.popIdle(); c != nil {
		a, err := p.roundTrip(c, request, end)
		var netErr net.Error
		if err == nil || len(a.Header) > 0 || (errors.As(err, &netErr) && netErr.Timeout()) {
			return a, err
		}
	}
	dial := p.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}
	c, err := dial(context.Background(), "tcp", p.Addr)
	if err != nil {
		return Response{}, err
	}
	return p.roundTrip(&conn{c, bufio.NewReaderSize(c, 2048)}, request, end)
}

func (p *Pool) roundTrip(c *conn, request []byte, end time.Time) (a Response, err error) {
	err = c.SetDeadline(end)
	if err == nil {
		_, err = c.Write(request)
	}
	if err == nil {
		a, err = readResponse(c.r)
	}
	if err != nil || HeaderValue(a.Header, "Connection") == "close" {
		c.Close()
		return a, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, c)
	return a, nil
}

func (p *Pool) popIdle() *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	c := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return c
}

// Close closes the idle connections.
func (p *Pool) Close() {
	for c := p.popIdle(); c != nil; c = p.popIdle() {
		c.Close()
	}
}
