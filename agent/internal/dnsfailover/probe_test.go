package dnsfailover

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

func TestProbe(t *testing.T) {
	const ok = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n"
	for _, c := range []struct {
		name, reply          string
		isFrozen, sendsBeats bool
		want                 responseKind
	}{
		{name: "drained agent", reply: ok + "Backhand-Probe: drained 2 future\r\n\r\n", want: drained},
		{name: "released agent", reply: ok + "\r\n", want: unmanaged},
		{name: "at the connection limit", want: busy},
		{name: "frozen", isFrozen: true, want: silent},
		{name: "too busy to respond", isFrozen: true, sendsBeats: true, want: busy},
	} {
		t.Run(c.name, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			ctx, expire := context.WithTimeout(t.Context(), time.Minute)
			defer expire()
			go func() {
				conn, err := ln.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				if r, err := http.ReadRequest(bufio.NewReader(conn)); err != nil || r.Method+r.RequestURI != "OPTIONS*" {
					t.Errorf("got the request %v, %v", r, err)
				}
				if c.isFrozen {
					expire()
				}
				_, _ = io.WriteString(conn, c.reply)
			}()
			at := netip.MustParseAddrPort(ln.Addr().String())
			p := newProber("example.com", at.Port(), false, func(string) bool { return c.sendsBeats })
			if got := p.probe(ctx, "www2", at.Addr()); got.kind != c.want {
				t.Errorf("got %+v, want %q", got, c.want)
			}
		})
	}
	p := newProber("example.com", lab.Port(t), true, func(string) bool { return true })
	if got := p.probe(t.Context(), "www2", netip.MustParseAddr("127.0.0.1")); got.kind != silent {
		t.Errorf("a closed port gives %+v", got)
	}
}

func FuzzParseResponse(f *testing.F) {
	f.Add("serving 0")
	f.Add("unable -1 x")
	f.Fuzz(func(t *testing.T, text string) {
		r := parseResponse(text)
		if r.kind == silent || r.missingCertificates < 0 || parseResponse(r.String()) != r {
			t.Errorf("%q gives %#v", text, r)
		}
	})
}
