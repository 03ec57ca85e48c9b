package proxy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"backhand/proxy/internal/codec/h2"
	"backhand/proxy/route"
)

// wantDrainToWait checks that h has one request in flight until finish is called.
func wantDrainToWait(t *testing.T, h *Proxy, finish func()) {
	t.Helper()
	time.Sleep(time.Second)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := h.Drain(ctx); err == nil || h.InFlight() != 1 {
		t.Errorf("Drain returned %v with %d requests in flight, want an error and 1", err, h.InFlight())
	}
	finish()
	time.Sleep(time.Second)
	if h.InFlight() != 0 {
		t.Errorf("%d requests remain in flight", h.InFlight())
	}
}

// beginUpload sends the headers of a request with 1 MB to /refuse, and ignores the response.
func (l *http3Lab) beginUpload(version int) (disconnect func()) {
	const length = "1000000"
	if version == 3 {
		conn := l.dial()
		l.sendFrames(conn, http3Request("POST", "/refuse", "content-length", length))
		return func() { _ = conn.CloseWithError(0x100, "") }
	}
	c := l.conn(clientAddr, frontAddr)
	go func() { _, _ = io.Copy(io.Discard, c) }()
	if version == 1 {
		fmt.Fprint(c, "POST /refuse HTTP/1.1\r\nHost: a\r\nContent-Length: "+length+"\r\n\r\n")
	} else {
		const settings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		const block = "\x83\x86\x04\x07/refuse\x01\x01a\x0f\x0d\x07" + length // the same, in HPACK
		fmt.Fprintf(c, "%s\x00\x00%c\x01\x04\x00\x00\x00\x01%s", h2.Preface+settings, len(block), block)
	}
	return func() { _ = c.Close() }
}

func TestDrainWaitsForDiscardedUpload(t *testing.T) {
	for status, routes := range map[int][]route.Route{403: nil, 410: {{Answer: 410}}} { // from the member, and the agent
		for version := 1; version <= 3; version++ {
			t.Run(fmt.Sprintf("%d/HTTP%d", status, version), func(t *testing.T) {
				inHTTP3(t, serveTransfers, func(s *Settings) { s.Routes, _ = NewRoutes(routes) }, func(t *testing.T, l *http3Lab) {
					wantDrainToWait(t, l.front, l.beginUpload(version))
					if o := l.outcome(); o.Status != status {
						t.Errorf("outcome %+v", o)
					}
				})
			})
		}
	}
}

func TestBannedClientCannotProlongDrain(t *testing.T) {
	inHTTP3(t, serveTransfers, nil, func(t *testing.T, l *http3Lab) {
		l.front.SetBans(func(a netip.Addr, _ time.Time) (netip.Prefix, bool) { return netip.PrefixFrom(a, 32), true })
		defer l.beginUpload(1)()
		time.Sleep(time.Second)
		if l.outcome().Reason != "ban" || l.front.InFlight() != 0 {
			t.Errorf("%d requests in flight, outcome %+v", l.front.InFlight(), l.outcome())
		}
	})
}

func TestDrainWaitsForAuthenticationService(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		respond := make(chan struct{})
		s.respondWith(func(http.ResponseWriter, *http.Request) { <-respond })
		go l.get("/admin")
		wantDrainToWait(t, h, func() { close(respond) })
	})
}
