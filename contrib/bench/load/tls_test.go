package load

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"
)

// A net/http server must understand the generated HTTP/1.1 and HTTP/2 requests, and bad responses
// must be counted.
func TestOverTLS(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/"+r.Proto || r.Host != host || len(r.Header) != 12 || r.Header.Get("Sec-Fetch-Dest") != "image" {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write(make([]byte, 40_000))
	}))
	s.EnableHTTP2, s.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	for _, tc := range []struct {
		spec           Spec
		status, length int // 1 if every response has a wrong status or length
	}{
		{Spec{Path: "/HTTP/1.1", Length: 40_000}, 0, 0},
		{Spec{Path: "/HTTP/2.0", Length: 40_000, Streams: 3}, 0, 0},
		{Spec{Path: "/HTTP/2.0", Length: 40_000, Streams: 1, Close: true}, 0, 0},
		{Spec{Path: "/HTTP/2.0", Length: 40_000, Streams: 1, Idle: true}, 0, 0},
		{Spec{Path: "/HTTP/2.0", Length: 39_999, Streams: 1}, 0, 1},
		{Spec{Path: "/other", Length: 40_000, Streams: 1}, 1, 0},
	} {
		spec := tc.spec
		spec.Addr, spec.TLS, spec.Browser, spec.Conns = netip.MustParseAddrPort(s.Listener.Addr().String()), true, true, 2
		var r Result
		enough := func() bool { return r.Requests > 6 || (spec.Idle && r.Open == 2) }
		for spec.Duration = 50 * time.Millisecond; !enough() && spec.Duration < time.Minute; spec.Duration *= 3 { // the machine may be busy
			r, _ = Run(spec)
		}
		if !enough() || (spec.Idle && r.Requests != 2) || r.Errors > 0 || r.BadStatus != tc.status*r.Requests || r.BadLength != tc.length*r.Requests {
			t.Errorf("spec %+v: unexpected result %+v", spec, r)
		}
	}
}
