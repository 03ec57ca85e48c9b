package proxy

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"backhand/proxy/internal/hop"
)

func TestLengthAndUnannouncedTrailersPassAHop(t *testing.T) {
	for _, size := range []int{5, 100 << 10} {
		inLab(t, func(t *testing.T, l *lab) {
			sent := strings.Repeat("x", size)
			l.serveH2C(h2cAddr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header[hop.HeaderLength] != nil {
					t.Errorf("the origin gets %v", r.Header)
				}
				w.Header().Set("Content-Length", strconv.Itoa(size))
				w.Header().Set(hop.HeaderLength, "1") // which only agents may say
				_, _ = io.WriteString(w, sent)
				w.Header().Set(http.TrailerPrefix+"X-Sum", "7")
			}))
			l.overHop("h2c://" + h2cAddr)
			res, got := fetch(l.h2(), newRequest(t, "GET", "/", nil))
			if got != sent || res.ContentLength != int64(size) || res.Trailer.Get("X-Sum") != "7" || res.Header[hop.HeaderLength] != nil {
				t.Errorf("HTTP/2: %d of %d bytes, %v, trailers %v", len(got), size, res.Header, res.Trailer)
			}
			if r := l.get("/", hop.HeaderLength+": ?"); r.body != sent || r.ContentLength != int64(size) || r.Header[hop.HeaderLength] != nil {
				t.Errorf("HTTP/1.1: %d of %d bytes, %v", len(r.body), size, r.Header)
			}
		})
	}
}
