package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// getEncoded requests a target from the front, and returns the response with its body unread.
func (l *lab) getEncoded(client *http.Transport, coding, target string) *http.Response {
	l.t.Helper()
	req := httptest.NewRequest("GET", "http://example.com"+target, nil)
	req.Header.Set("Accept-Encoding", coding)
	res, err := client.RoundTrip(req)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _ = res.Body.Close() })
	return res
}

// clientsByVersion returns a client for each HTTP version. The clients buffer little unread data.
func (l *lab) clientsByVersion() map[string]*http.Transport {
	h2 := l.h2cClient()
	h2.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 16 << 10}
	return map[string]*http.Transport{"HTTP/1.1": {DialContext: l.dialFront, DisableKeepAlives: true}, "HTTP/2": h2}
}

func readDecoded(t *testing.T, res *http.Response) string {
	t.Helper()
	body, err := io.ReadAll(decompressing(t, res.Header.Get("Content-Encoding"), res.Body))
	if err != nil {
		t.Error(err)
	}
	return string(body)
}

func TestResponseWithoutEncoderIsUncompressed(t *testing.T) {
	text := compressibleText(200)
	forEachTopology(t, compressingSite, serveText(text), func(t *testing.T, l *lab) {
		h := l.handler["front"]
		h.SetRoom(Room{Memory: 1 << 20})
		for version, client := range l.clientsByVersion() {
			res := l.getEncoded(client, "zstd, gzip", "/")
			if got := res.Header; got["Content-Encoding"] != nil || got.Get("Vary") != "Accept-Encoding" ||
				got.Get("ETag") != `"v1"` || got.Get("Accept-Ranges") != "bytes" ||
				res.ContentLength != int64(len(text)) || readDecoded(t, res) != text {
				t.Errorf("%s: got %v", version, got)
			}
		}
		if n := h.memory.Encoders.Refusals(); n != 2 {
			t.Errorf("%d refusals, want 2", n)
		}
	})
}

// Long responses (streamed responses, and responses to stalled clients) compete for the memory
// budget of compression encoders. Ordinary pages must still be compressed, and the long responses
// must stay intact. Each encoder must be released, however its response ends.
func TestLongResponsesCannotTakeAllEncoders(t *testing.T) {
	page, long := compressibleText(200), fmt.Sprintf("%x", randomBody(64<<10))
	server := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		switch r.FormValue("kind") {
		case "page":
			serveText(page)(w, r)
		case "chunked":
			_, _ = io.WriteString(w, page)
		case "stalled":
			_, _ = io.WriteString(w, long)
		default:
			_, _ = io.WriteString(w, long[:100])
			w.(http.Flusher).Flush()
			time.Sleep(2 * time.Second)
			if r.FormValue("kind") == "broken" {
				panic(http.ErrAbortHandler)
			}
			_, _ = io.WriteString(w, long[100:])
		}
	}
	forEachTopology(t, compressingSite, server, func(t *testing.T, l *lab) {
		h := l.handler["front"]
		h.SetRoom(Room{Memory: 64 << 20})
		for version, client := range l.clientsByVersion() {
			coding := map[string]string{"HTTP/1.1": "gzip", "HTTP/2": "zstd"}[version]
			for _, target := range []string{"/?kind=stream", "/?kind=stalled", "/buffered?kind=stream", "/?kind=broken"} {
				wantCompressed := func(kind string) {
					res := l.getEncoded(client, coding, "/?kind="+kind)
					if res.Header.Get("Content-Encoding") != coding || readDecoded(t, res) != page {
						t.Errorf("%s, %s beside %s: got %v", version, kind, target, res.Header)
					}
				}
				var open []*http.Response
				for range 6 {
					open = append(open, l.getEncoded(client, coding, target))
				}
				if open[0].Header.Get("Content-Encoding") != coding || open[5].Header.Get("Content-Encoding") != "" {
					t.Fatalf("%s %s: the budget is not exhausted", version, target)
				}
				wantCompressed("page")
				h.SetSite(compressingSite(l))
				time.Sleep(time.Second)
				wantCompressed("chunked")
				for i, res := range open {
					if i == 1 {
						_ = res.Body.Close()
					} else if target == "/?kind=broken" {
						_, _ = io.Copy(io.Discard, res.Body)
					} else if readDecoded(t, res) != long {
						t.Errorf("%s %s: response %d is corrupt", version, target, i)
					}
				}
				synctest.Sleep(2 * time.Second)
				if h.memory.Encoders.Used() != 0 {
					t.Fatalf("%s %s: %d bytes are still reserved", version, target, h.memory.Encoders.Used())
				}
			}
		}
	})
}

func TestCompressedOutputCountsInStreamBudget(t *testing.T) {
	text := fmt.Sprintf("%x", randomBody(100<<10))
	forEachTopology(t, compressingSite, serveText(text), func(t *testing.T, l *lab) {
		h, client := l.handler["front"], l.clientsByVersion()["HTTP/2"]
		h.SetRoom(Room{StreamMemory: 1 << 20})
		for _, coding := range []string{"identity", "gzip"} {
			first, second := l.getEncoded(client, coding, "/"), l.getEncoded(client, coding, "/")
			synctest.Wait()
			if h.connLimiter.streams.IsPlentiful() != (coding == "identity") {
				t.Errorf("%s: two stalled streams are charged wrongly", coding)
			}
			_, _ = first.Body.Close(), second.Body.Close()
		}
	})
}
