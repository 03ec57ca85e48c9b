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

// net/http's server reads the requests as they are meant, in both versions, and what is wrong with answers is counted.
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
		status, length int // wrong, of each answer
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
		enough := func() bool { return r.Requests > 6 || spec.Idle && r.Open == 2 }
		for spec.Duration = 50 * time.Millisecond; !enough() && spec.Duration < time.Minute; spec.Duration *= 3 { // the machine may be busy
			r, _ = Run(spec)
		}
		if !enough() || spec.Idle && r.Requests != 2 || r.Errors > 0 || r.BadStatus != tc.status*r.Requests || r.BadLength != tc.length*r.Requests {
			t.Errorf("%+v: %+v", spec, r)
		}
	}
}
