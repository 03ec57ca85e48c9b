//go:build long && linux

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quic-go/quic-go"

	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
)

// An agent with a low memory limit must survive many stalled HTTP/2 or HTTP/3 transfers, and
// complete them afterwards. Half of the transfers use routes with optional features, and some of
// those receive a large rejection page from the authentication service. All are traced, and the
// collector stalls too.
func TestStreamsStayWithinMemoryLimit(t *testing.T) {
	lab.Need(t, "root")
	t.Parallel()
	for _, tc := range []struct{ name, scheme, method string }{
		{"uploads", "http", http.MethodPost},
		{"downloads from h2c", "h2c", http.MethodGet},
	} {
		for version := 2; version <= 3; version++ {
			t.Run(fmt.Sprintf("HTTP%d %s", version, tc.name), func(t *testing.T) {
				t.Parallel()
				stallTransfers(t, version, tc.scheme, tc.method)
			})
		}
	}
}

// dialMultiplexed opens one HTTP/2 or HTTP/3 connection with small receive windows.
func (h *http3Host) dialMultiplexed(version int) (conn http.RoundTripper, url string) {
	if version == 3 {
		c := h.client()
		c.transport.QUICConfig = &quic.Config{
			InitialStreamReceiveWindow: 64 << 10, MaxStreamReceiveWindow: 64 << 10, InitialConnectionReceiveWindow: 15 << 20,
		}
		c.transport.TLSClientConfig.NextProtos = []string{"h3"}
		qc, err := c.transport.Dial(h.t.Context(), h.tlsAddr, c.transport.TLSClientConfig, c.transport.QUICConfig)
		h.must(err)
		return c.transport.NewClientConn(qc), h.tlsURL
	}
	c, err := clientFrom(h.t, "127.0.0.1", true).Transport.(*http.Transport).NewClientConn(h.t.Context(), "http", h.addr)
	h.must(err)
	h.t.Cleanup(func() { _ = c.Close() })
	return c, h.url
}

func stallTransfers(t *testing.T, version int, scheme, method string) {
	const limit, conns, streams = 48 << 20, 4, 100
	content, stalled := make([]byte, 350_000), make(chan struct{})
	_, _ = rand.Read(content) // so that compressed downloads stall too
	origin := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/verify" {
			serveSoakAuth(w, r)
			return
		}
		if r.URL.Path == "/copies/sitemap.xml" {
			serveSitemap(w, r, 50_000)
			return
		}
		if r.Method == http.MethodGet {
			_, _ = w.Write(content)
			return
		}
		<-stalled
		if n, _ := io.Copy(io.Discard, r.Body); n != int64(len(content)) {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	origin.Config.Protocols = cleartextProtocols()
	origin.Start()
	defer origin.Close()
	var exports atomic.Int64
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		exports.Add(1)
		<-stalled
	}))
	defer collector.Close()
	text := fmt.Sprintf("http3 = true\n[tracing]\nendpoint = %q\nsample_ratio = 1.0\n", collector.URL)
	text += "[proxy]\nconnect = \"30s\"\n" + featureSettings
	for _, farm := range []string{"files", "auth"} {
		text += fmt.Sprintf("[[farm]]\nname = %q\nmember = [{ name = %[1]q, url = \"%s://%s\" }]\n", farm, scheme, origin.Listener.Addr())
		text += startHealthPort(t)
	}
	text += fmt.Sprintf("[[route]]\npath = '/'\nfarm = 'files'\ninherit = false\n[[route]]\nhost = %q\nfarm = 'files'\n%s"+
		"[[route]]\nhost = %[1]q\npath = '/buffered'\nbuffer = true\n", featuresHost, featureRules)
	text += fmt.Sprintf("[[route]]\nhost = %q\npath = '/copies'\nfarm = 'files'\ninherit = false\nkeep_copies = '1h'\n"+
		"sitemap = '/copies/sitemap.xml'\n", featuresHost)
	h := installHTTP3(t, reserveAddress())
	h.configure(text + featureDNSFailover(h.installation))
	writeFeatureFiles(h.installation, 0)
	h.start(fmt.Sprintf(`unset GOMEMLIMIT; exec unshare -m sh -ec 'mount -t tmpfs limits /sys/fs/cgroup; cd /sys/fs/cgroup; mkdir memory
		touch cgroup.controllers; echo %d | tee memory.max memory/memory.limit_in_bytes; echo 0 | tee memory.current memory/memory.usage_in_bytes
		exec "$0" run --config "$1" >>"$2/log" 2>&1' "$0" "$@"`, limit))

	var wg sync.WaitGroup
	var served, refused atomic.Int64
	resume := sync.OnceFunc(func() { close(stalled); wg.Wait() })
	defer resume()
	for range conns {
		conn, url := h.dialMultiplexed(version)
		for i := range streams {
			wg.Go(func() {
				req, _ := http.NewRequest(method, url, nil)
				want := http.StatusOK
				if i%2 == 0 {
					req.Host, req.Header = featuresHost, addFeatureHeaders(req.Header)
				}
				switch i % 10 {
				case 0:
					req.URL.Path = "/buffered"
				case 2:
					req.Method, want = http.MethodDelete, http.StatusUnauthorized
					req.Header.Del("Cookie")
				}
				if req.Method == http.MethodPost {
					req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(content)), int64(len(content))
				}
				res, err := conn.RoundTrip(req)
				<-stalled
				if err == nil {
					_, err = io.Copy(io.Discard, res.Body)
					_ = res.Body.Close()
				}
				switch {
				case err == nil && res.StatusCode == want:
					served.Add(1)
				case err != nil && (strings.Contains(err.Error(), "REFUSED_STREAM") || strings.Contains(err.Error(), "H3_REQUEST_REJECTED")):
					refused.Add(1)
				default:
					t.Errorf("a transfer failed: %v, %v", res, err)
				}
			})
		}
	}
	h.waitUntil("it reports the delay", func() bool {
		return slices.ContainsFunc(h.view().Findings, func(f finding.Finding) bool {
			return f.Kind == "room" && strings.Contains(f.Text, "requests were delayed")
		})
	})
	peak := 0 // KiB
	for _, source := range []string{"127.0.0.1", "127.0.0.2"} {
		client := clientFrom(t, source, true)
		for range 10 {
			_, err := bodyOK(client.Get(h.url))
			h.must(err)
			now, _ := strconv.Atoi(strings.TrimSuffix(procStatusField(h.pid(), "RssAnon"), " kB"))
			peak = max(peak, now)
		}
	}
	resume()
	h.waitUntil("it exports spans", func() bool { return exports.Load() > 0 })
	t.Logf("peak %d MiB, %d served, %d refused", peak>>10, served.Load(), refused.Load())
	if peak == 0 || peak<<10 > limit || refused.Load() > conns*streams/10 {
		t.Error("want the agent to stay within its limit, and to delay transfers instead of refusing them")
	}
}

// cleartextProtocols lets a server speak HTTP/1.1 and h2c.
func cleartextProtocols() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetUnencryptedHTTP2(true)
	return p
}
