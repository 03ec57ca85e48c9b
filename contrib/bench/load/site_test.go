package load

import (
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"
)

func TestSite(t *testing.T) {
	lengths, counts := map[string]int64{}, map[int64]int{}
	for _, target := range (Spec{Site: true}).targets() {
		lengths[target.path] = target.maxLength
		counts[target.maxLength]++
	}
	if len(lengths) != 5000 || !maps.Equal(counts, map[int64]int{1000: 2000, 12_000: 2000, 30_000: 1000}) {
		t.Fatalf("got %d URLs with the lengths %v", len(lengths), counts)
	}
	for _, tc := range []struct {
		shortened       int64 // the server halves bodies of this length
		compressed, bad bool
	}{{0, false, false}, {30_000, false, true}, {30_000, true, false}, {12_000, true, true}} {
		var sent atomic.Int64
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			n := lengths[r.RequestURI]
			if n == 0 || len(r.Header.Get("Cookie")) != 202 {
				w.WriteHeader(http.StatusNotFound)
			}
			if n == tc.shortened {
				n /= 2
			}
			sent.Add(n)
			_, _ = w.Write(make([]byte, n))
		}))
		s.EnableHTTP2, s.Config.ErrorLog = true, log.New(io.Discard, "", 0)
		s.StartTLS()
		spec := Spec{Addr: netip.MustParseAddrPort(s.Listener.Addr().String()), TLS: true, Conns: 1, Streams: 6, Site: true, Compressed: tc.compressed}
		var r Result
		for spec.Duration = 30 * time.Millisecond; r.Requests < 40 && spec.Duration < time.Minute; spec.Duration *= 3 { // the machine may be busy
			sent.Store(0)
			r, _ = Run(spec)
		}
		s.Close()
		// The byte counts agree only if no request is abandoned at the end.
		if r.Requests < 40 || r.Errors+r.BadStatus > 0 || (r.BadLength > 0) != tc.bad || r.BodyBytes != sent.Load() {
			t.Errorf("%+v: the server sent %d bytes, and the result is %+v", tc, sent.Load(), r)
		}
	}
}
