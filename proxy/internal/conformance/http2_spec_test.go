//go:build long

package conformance

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"backhand/proxy"
)

// Tests of invalid HTTP/2 from clients, by section of RFC 9113, over real sockets. They include the
// h2spec cases that matter for a proxy.

// specCase is one protocol test case.
type specCase struct {
	name string // begins with the section number
	send func(c *specConn)
	// The want field lists the server reactions that the RFC allows, in the format of
	// specConn.outcome.
	want []string
}

// specConn is a client connection that sends raw frames.
type specConn struct {
	*http2.Framer
	testing.TB
	nc net.Conn
}

func TestHTTP2Spec(t *testing.T) {
	var heads atomic.Int64
	server := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/wait" {
			select {
			case <-r.Context().Done():
			case <-time.After(stepTimeout):
			}
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, "hello")
	})
	front := startOneAgent(t, startHTTPServer(t, server), proxy.ServerConfig{})
	// Test cases about headers use a separate front and member. They count the requests that reach
	// the member, and late requests from other cases would distort that count.
	frontOfHeads := startOneAgent(t, startHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		heads.Add(1)
		server(w, r)
	})), proxy.ServerConfig{})
	for _, tc := range specCases() {
		t.Run(tc.name, func(t *testing.T) {
			before, at := heads.Load(), front
			if headerSections.MatchString(tc.name) {
				at = frontOfHeads
			}
			c := dialSpec(t, at)
			tc.send(c)
			got := c.outcome()
			if !slices.Contains(tc.want, got) {
				t.Errorf("got outcome %q, want one of %q", got, tc.want)
			}
			if n := heads.Load() - before; got != "200" && n > 0 {
				t.Errorf("a request rejected with %q reached the member %d times", got, n)
			}
		})
	}
}

// headerSections matches the RFC sections on request headers. A request that violates one of these
// must never reach the member.
var headerSections = regexp.MustCompile(`^(4\.3|8\.2|8\.3|8\.5)`)

func dialSpec(t *testing.T, front string) *specConn {
	t.Helper()
	nc, err := net.Dial("tcp", front)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(stepTimeout))
	c := &specConn{Framer: http2.NewFramer(nc, nc), TB: t, nc: nc}
	c.AllowIllegalWrites, c.ReadMetaHeaders = true, hpack.NewDecoder(4096, nil)
	return c
}

// The outcome method reads frames until the server's reaction is known, and returns it as one of:
// "GOAWAY CODE", "RST CODE", the status of a complete response, "alive" (the server acknowledged
// the PING sent by probe), "closed", or "HTTP/1.1" (the server responded in HTTP/1.1).
func (c *specConn) outcome() string {
	status := ""
	for {
		f, err := c.ReadFrame()
		if err != nil {
			if strings.Contains(err.Error(), "looked like an HTTP/1.1 header") {
				return "HTTP/1.1"
			}
			if n, ok := err.(net.Error); ok && n.Timeout() {
				return "nothing"
			}
			return "closed"
		}
		switch f := f.(type) {
		case *http2.GoAwayFrame:
			if f.ErrCode != http2.ErrCodeNo { // after a graceful GOAWAY, streams continue
				return "GOAWAY " + f.ErrCode.String()
			}
		case *http2.RSTStreamFrame:
			return "RST " + f.ErrCode.String()
		case *http2.PingFrame:
			if f.IsAck() {
				return "alive"
			}
		case *http2.MetaHeadersFrame:
			if status == "" {
				status = f.PseudoValue("status")
			}
		}
		if f.Header().Flags.Has(http2.FlagDataEndStream) && status != "" && (f.Header().Type == http2.FrameData || f.Header().Type == http2.FrameHeaders) {
			return status
		}
	}
}

// handshake starts an HTTP/2 connection.
func (c *specConn) handshake() *specConn {
	_, _ = io.WriteString(c.nc, http2.ClientPreface)
	_ = c.WriteSettings()
	return c
}

// ping sends a PING.
func (c *specConn) ping() { _ = c.WritePing(false, [8]byte{1}) }

func (c *specConn) writeRaw(kind http2.FrameType, flags http2.Flags, stream uint32, payload string) {
	_ = c.WriteRawFrame(kind, flags, stream, []byte(payload))
}

// The headers method opens a stream with these headers, given as alternating names and values.
func (c *specConn) headers(stream uint32, end bool, fields ...string) {
	c.writeBlock(stream, end, true, hpackLiterals(fields...))
}

func (c *specConn) writeBlock(stream uint32, end, endHeaders bool, block string) {
	_ = c.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: []byte(block), EndStream: end, EndHeaders: endHeaders})
}

// wait reads until the response to a stream has ended.
func (c *specConn) wait() {
	if got := c.outcome(); got != "200" {
		c.Fatalf("unexpected outcome %q during setup", got)
	}
}

// hpackLiterals encodes headers without indexing (RFC 7541, section 6.2.2), so that blocks
// need no state.
func hpackLiterals(fields ...string) string {
	var b strings.Builder
	for i := 0; i < len(fields); i += 2 {
		b.WriteByte(0)
		for _, s := range fields[i : i+2] {
			if len(s) >= 127 {
				n := len(s) - 127
				b.WriteByte(127)
				for ; n >= 128; n >>= 7 {
					b.WriteByte(byte(n&127) | 128)
				}
				b.WriteByte(byte(n))
			} else {
				b.WriteByte(byte(len(s)))
			}
			b.WriteString(s)
		}
	}
	return b.String()
}

// specGet returns the headers of a valid GET, followed by the given additional headers.
func specGet(more ...string) []string {
	return append([]string{":method", "GET", ":scheme", "http", ":path", "/", ":authority", "example.com"}, more...)
}

func specPost(more ...string) []string {
	return append([]string{":method", "POST", ":scheme", "http", ":path", "/", ":authority", "example.com"}, more...)
}

// specWait returns the headers of a request that the member never answers.
func specWait() []string {
	return []string{":method", "GET", ":scheme", "http", ":path", "/wait", ":authority", "example.com"}
}

// TestH2spec runs h2spec, a third-party HTTP/2 conformance suite. The tool is listed in
// contrib/tools and may have to be downloaded.
func TestH2spec(t *testing.T) {
	if os.Getenv("BACKHAND_TEST") != "all" {
		t.Skip("h2spec may have to be downloaded and built: set BACKHAND_TEST=all")
	}
	t.Attr("rerun", "once") // uses real processes; see contrib/tools/rerun
	server := startHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		_, _ = io.Copy(io.Discard, req.Body)
		_, _ = io.WriteString(w, "hello")
	}))
	serverTLS, _ := testTLS(t)
	for _, tc := range []struct {
		name  string
		cfg   proxy.ServerConfig
		args  []string
		known []string // cases that fail
	}{
		{"TLS", proxy.ServerConfig{TLS: serverTLS}, []string{"--tls", "--insecure"}, nil},
		// On this port, an invalid preface is parsed as HTTP/1 and gets a 400 before the connection
		// closes.
		{"plain text", proxy.ServerConfig{}, nil, []string{"Sends invalid connection preface"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			host, port, _ := net.SplitHostPort(startOneAgent(t, server, tc.cfg))
			failed, said := h2spec(t, append(tc.args, "-h", host, "-p", port, "--strict", "--timeout", "5")...)
			if d := cmp.Diff(tc.known, failed); d != "" {
				t.Errorf("failing cases (-known +failed):\n%s\n%s", d, said)
			}
		})
	}
}

// The h2spec helper runs the h2spec tool, and returns the failed cases and the tool's report on
// them.
func h2spec(t *testing.T, args ...string) (failed []string, said string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "go", append([]string{"tool", "-modfile=contrib/tools/go.mod", "h2spec"}, args...)...)
	cmd.Dir = "../../.."
	out, err := cmd.CombinedOutput() // h2spec exits with an error if any case fails
	summary := regexp.MustCompile(`\d+ tests, \d+ passed.*`).FindString(string(out))
	if summary == "" {
		t.Fatalf("h2spec: %v\n%s", err, out)
	}
	t.Log(summary)
	_, said, _ = strings.Cut(string(out), "Failures:")
	for _, m := range regexp.MustCompile(`(?m)^\s*× \d+: (.*)$`).FindAllStringSubmatch(said, -1) {
		failed = append(failed, m[1])
	}
	return failed, said
}
