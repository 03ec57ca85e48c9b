//go:build long && measure

package e2e

import (
	"bytes"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

var (
	uploadRoundTrip = flag.Duration("round-trip", 100*time.Millisecond, "the round trip in TestMeasureUpload")
	uploadSize      = flag.Int("upload", 100_000_000, "`bytes` per upload in TestMeasureUpload")
)

// delayLine copies from one connection to the other with a delay, and records in peak the most
// bytes that it has held.
func delayLine(to, from net.Conn, delay time.Duration, peak *atomic.Int64) {
	type packet struct {
		data []byte
		due  time.Time
	}
	var held atomic.Int64
	line := make(chan packet, 1<<14)
	defer close(line)
	go func() {
		defer to.Close()
		for p := range line {
			time.Sleep(time.Until(p.due))
			_, _ = to.Write(p.data)
			held.Add(-int64(len(p.data)))
		}
	}()
	for buf := make([]byte, 256<<10); ; {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		peak.Store(max(peak.Load(), held.Add(int64(n))))
		line <- packet{bytes.Clone(buf[:n]), time.Now().Add(delay)}
	}
}

// measureUpload sends one upload over a new connection with a long round trip.
func measureUpload(t *testing.T, addr string, body []byte) (bytesPerSecond float64, inFlight int64) {
	relay, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer relay.Close()
	var up, down atomic.Int64
	go func() {
		if near, err := relay.Accept(); err == nil {
			defer near.Close()
			if far, err := net.Dial("tcp", addr); err == nil {
				go delayLine(near, far, *uploadRoundTrip/2, &down)
				delayLine(far, near, *uploadRoundTrip/2, &up)
			}
		}
	}()
	began := time.Now()
	if _, err := bodyOK(clientFrom(t, "127.0.0.1", true).Post("http://"+relay.Addr().String(), "", bytes.NewReader(body))); err != nil {
		t.Fatal(err)
	}
	return float64(len(body)) / time.Since(began).Seconds(), up.Load()
}

// TestMeasureUpload prints the throughput of one HTTP/2 upload over a connection with high latency.
// A relay adds the delay above TCP, so only HTTP/2 flow control and the CPU limit the result.
// nginx, measured for comparison, by default stores the whole body in a file first. When it streams
// the body instead, its buffer size is its flow control window.
func TestMeasureUpload(t *testing.T) {
	lab.Need(t, "nginx")
	h := install(t, "www1", "")
	h.start("")
	proxies := [][2]string{{"backhand", h.addr}}
	dir, servers := t.TempDir(), ""
	for _, settings := range []string{
		"proxy_request_buffering on;",
		"proxy_request_buffering off; client_body_buffer_size 2m;",
	} {
		addr := reserveAddress()
		proxies = append(proxies, [2]string{"nginx, " + settings, addr})
		servers += fmt.Sprintf("server { listen %s http2; %s location / { proxy_pass %s; } }\n", addr, settings, h.origin.URL)
	}
	conf := filepath.Join(dir, "nginx.conf")
	h.must(os.WriteFile(conf, fmt.Appendf(nil, `daemon off; master_process off; pid %[1]s/pid; events {}
		http { access_log off; client_max_body_size 0; client_body_temp_path %[1]s/body; %s }`, dir, servers), 0o600))
	lab.Start(t, exec.Command("nginx", "-e", "stderr", "-c", conf))
	body := make([]byte, *uploadSize)
	for _, p := range proxies {
		t.Run(p[0], func(t *testing.T) {
			h.waitUntil("the proxy responds", func() bool {
				_, err := bodyOK(clientFrom(t, "127.0.0.1", true).Get("http://" + p[1]))
				return err == nil
			})
			var rates []float64
			var peak int64
			for range 3 {
				rate, inFlight := measureUpload(t, p[1], body)
				rates, peak = append(rates, rate/1e6), max(peak, inFlight)
			}
			slices.Sort(rates)
			t.Logf("%.1f MB/s [%.1f-%.1f], up to %d KiB in flight", rates[1], rates[0], rates[2], peak>>10)
		})
	}
}
