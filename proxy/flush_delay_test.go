package proxy

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/proxy/internal/certtest"
)

func jsonRow(i int) string {
	return fmt.Sprintf(`{"id": %d, "status": "shipped", "country": "DE", "currency": "EUR", "total": %d}`+"\n", i, i*7%500)
}

// serveRows sends as many JSON rows as the query parameter "rows" specifies. If the parameter "gap"
// is a duration, it flushes and pauses for that long after each row.
func serveRows(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	rows, _ := strconv.Atoi(r.FormValue("rows"))
	gap, err := time.ParseDuration(r.FormValue("gap"))
	for i := range rows {
		_, _ = io.WriteString(w, jsonRow(i))
		if err == nil {
			w.(http.Flusher).Flush()
			time.Sleep(gap)
		}
	}
	if r.FormValue("abort") != "" {
		panic(http.ErrAbortHandler)
	}
}

// withRowServers runs test once for each topology in which a compressing front forwards to
// serveRows.
func withRowServers(t *testing.T, test func(*testing.T, *lab)) {
	forEachTopology(t, compressingSite, serveRows, test)
	for _, scheme := range []string{"https", "h2c"} {
		t.Run(scheme, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				site := compressingSite(l)
				if scheme == "h2c" {
					l.serveH2C(localOriginAddr, http.HandlerFunc(serveRows))
				} else {
					cfg := &tls.Config{Certificates: []tls.Certificate{certtest.SelfSigned(t, "example.com")}}
					cfg.SessionTicketsDisabled = true // session tickets would deadlock an unbuffered connection
					srv, ln := &http.Server{Handler: http.HandlerFunc(serveRows)}, l.net.Listen(localOriginAddr)
					go func() { _ = srv.Serve(tls.NewListener(ln, cfg)) }()
					t.Cleanup(func() { _ = srv.Close() })
					site.Physicals = map[string]ConnSettings{"web": {TLS: &tls.Config{InsecureSkipVerify: true}}}
				}
				l.addPhysical("web", "p", scheme+"://"+localOriginAddr)
				l.serveAgent("front", frontAddr, site)
				test(t, l)
			})
		})
	}
}

// A response that arrives in small pieces must compress almost as well as with nginx. The reference
// size comes from compress/gzip at level 6. Like nginx, the reference flushes after each piece only
// for unbuffered streams.
func TestCompressedSizeOfPieces(t *testing.T) {
	const rows = 400
	referenceSize := func(flush bool) int {
		var out bytes.Buffer
		w, _ := gzip.NewWriterLevel(&out, 6)
		for i := range rows {
			_, _ = io.WriteString(w, jsonRow(i))
			if flush {
				_ = w.Flush()
			}
		}
		_ = w.Close()
		return out.Len()
	}
	whole, flushed := referenceSize(false), referenceSize(true)
	withRowServers(t, func(t *testing.T, l *lab) {
		for version, client := range l.clientsByVersion() {
			coding := map[string]string{"HTTP/1.1": "gzip", "HTTP/2": "zstd"}[version]
			for target, reference := range map[string]int{
				"/?gap=": whole, "/?gap=100us": whole, "/?gap=10ms": flushed,
				"/buffered?gap=": whole, "/buffered?gap=10ms": whole,
			} {
				raw, _ := io.ReadAll(l.getEncoded(client, coding, fmt.Sprint(target, "&rows=", rows)).Body)
				body, err := io.ReadAll(decompressing(t, coding, bytes.NewReader(raw)))
				if err != nil || bytes.Count(body, []byte("\n")) != rows || len(raw) > reference*115/100 {
					t.Errorf("%s %s: %d bytes for %d, reference %d, %v", coding, target, len(raw), len(body), reference, err)
				}
			}
		}
	})
}

// Compression may delay a row only for a bounded time, even if the member sends without a pause. If
// the member aborts the response, the client must still get all rows sent so far.
func TestDelayOfCompressedRows(t *testing.T) {
	withRowServers(t, func(t *testing.T, l *lab) {
		client := l.clientsByVersion()["HTTP/1.1"]
		const ms = time.Millisecond
		for _, tc := range []struct {
			path          string
			gap, maxDelay time.Duration
		}{{"/", 10 * ms, 2 * ms}, {"/", ms, 20 * ms}, {"/buffered", 200 * ms, 100 * ms}, {"/buffered", 60 * ms, time.Second}} {
			const rows = 50
			start := time.Now()
			res := l.getEncoded(client, "gzip", fmt.Sprint(tc.path, "?abort=1&rows=", rows, "&gap=", tc.gap))
			r := bufio.NewReader(decompressing(t, "gzip", res.Body))
			for i := range rows {
				row, _ := r.ReadString('\n')
				if delay := time.Since(start) - time.Duration(i)*tc.gap; row != jsonRow(i) || delay > tc.maxDelay {
					t.Fatalf("%v: row %d is %q after %v", tc, i, strings.TrimSpace(row), delay)
				}
			}
			if _, err := r.ReadByte(); err == nil || err == io.EOF {
				t.Errorf("%v: the broken response ended with %v", tc, err)
			}
		}
	})
}
