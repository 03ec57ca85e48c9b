package outside

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

func dialSystem(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error) {
	d.Timeout = 0 // the machine may be busy
	return d.DialContext(ctx, network, addr)
}

func TestProbe(t *testing.T) {
	const (
		ok       = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n"
		released = "HTTP/1.1 204 No Content\r\nAllow: GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS\r\n\r\n"
	)
	for name, c := range map[string]struct {
		replies []string
		want    Kind
	}{
		"drained agent":             {[]string{ok + "Backhand-Probe: drained 2 x future\r\n\r\n"}, Drained},
		"released agent":            {[]string{released}, Unmanaged},
		"1.5 that has another name": {[]string{ok + "\r\n", released}, Unmanaged},
		"Apache":                    {[]string{ok + "\r\n", ok + "\r\n"}, Foreign},
		"nginx":                     {[]string{"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n"}, Foreign},
		"at the connection limit":   {[]string{""}, Connected},
	} {
		t.Run(name, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			go func() {
				conn, err := ln.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				for _, reply := range c.replies {
					if r, err := http.ReadRequest(bufio.NewReader(conn)); err != nil || r.Method+r.RequestURI != "OPTIONS*" {
						t.Errorf("got the request %v, %v", r, err)
					}
					_, _ = io.WriteString(conn, reply)
				}
			}()
			p := NewProber("example.com", dialSystem)
			defer p.Close()
			if got := p.Probe(t.Context(), netip.MustParseAddrPort(ln.Addr().String()), false); got.Kind != c.want {
				t.Errorf("got %+v, want %q", got, c.want)
			}
		})
	}
	closed := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), lab.Port(t))
	if got := NewProber("example.com", dialSystem).Probe(t.Context(), closed, true); got.Kind != Silent {
		t.Errorf("a closed port gives %+v", got)
	}
}

func FuzzParseResponse(f *testing.F) {
	f.Add("serving 0")
	f.Add("up 0 ABC")
	f.Add("unable -1 x")
	f.Fuzz(func(t *testing.T, text string) {
		r := parseResponse(text)
		if !r.isHTTP() || r.MissingCertificates < 0 || parseResponse(r.String()) != r {
			t.Errorf("%q gives %#v", text, r)
		}
	})
}
