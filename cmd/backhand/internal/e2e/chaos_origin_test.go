//go:build long && linux

package e2e

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
)

// These environment variables give an origin process its address, its name and its request log.
const chaosOriginEnv, chaosLabelEnv, chaosLogEnv = "BACKHAND_CHAOS_ORIGIN", "BACKHAND_CHAOS_LABEL", "BACKHAND_CHAOS_LOG"

// TestChaosOriginProcess is not a real test. TestChaos runs it in a child process, to get an origin
// server that can be killed.
func TestChaosOriginProcess(t *testing.T) {
	addr := os.Getenv(chaosOriginEnv)
	if addr == "" {
		return
	}
	log, err := os.OpenFile(os.Getenv(chaosLogEnv), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println("an origin is running")
	t.Fatal(http.ListenAndServe(addr, chaosHandler(os.Getenv(chaosLabelEnv), log)))
}

// chaosHandler returns a handler that logs each request and responds with two checksums: the header
// X-Request covers the request as received, and X-Content covers the response body. The paths /long
// and /chunks return as many bytes as the query asks for. /chunks omits Content-Length and sends
// the checksum in a trailer.
func chaosHandler(label string, log io.Writer) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := r.Header.Get("X-Id")
		if id != "" { // a single append is atomic and survives a kill
			_, _ = fmt.Fprintln(log, r.Method, id)
		}
		if r.Header.Get("Upgrade") != "" {
			serveChaosTunnel(w, label)
			return
		}
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler) // the request was truncated
		}
		length, _, _ := strings.Cut(r.URL.RawQuery, "&")
		n, _ := strconv.Atoi(length)
		answer := chaosBody(id, n)
		sum := digest(answer)
		h := w.Header()
		h.Set("X-Label", label)
		h.Set("X-Request", digest([]byte(r.Method), []byte(r.RequestURI), body))
		if strings.HasPrefix(r.URL.Path, "/chunks") {
			h.Set("Trailer", "X-Content")
			defer h.Set("X-Content", sum)
		} else {
			h.Set("X-Content", sum)
			h.Set("Content-Length", strconv.Itoa(len(answer)))
		}
		for len(answer) > 0 {
			k, err := w.Write(answer[:min(len(answer), 32<<10)])
			if err != nil {
				return
			}
			_ = http.NewResponseController(w).Flush()
			answer = answer[k:]
		}
	})
}

// serveChaosTunnel switches protocols, sends its name and then echoes every line.
func serveChaosTunnel(w http.ResponseWriter, label string) {
	c, rw, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer c.Close()
	_, _ = fmt.Fprintf(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n%s\n", label)
	for lines := bufio.NewScanner(rw); lines.Scan(); {
		if _, err := fmt.Fprintln(c, lines.Text()); err != nil {
			return
		}
	}
}

// chaosBody returns n bytes that repeat the request's ID, so that data from another request can be
// detected anywhere in the body.
func chaosBody(id string, n int) []byte {
	line := "this is for request " + id + "\n"
	b := []byte(strings.Repeat(line, n/len(line)+1))
	return b[:max(n, len(line))]
}

func digest(parts ...[]byte) string {
	h := sha256.New()
	for _, p := range parts {
		_, _ = fmt.Fprintf(h, "%d:", len(p))
		h.Write(p)
	}
	return hex.EncodeToString(h.Sum(nil)[:12])
}
