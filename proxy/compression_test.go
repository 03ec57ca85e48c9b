package proxy

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"backhand/gossip/admit"
	hosts "backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy/route"
)

func compressibleText(lines int) string {
	var b strings.Builder
	for i := range lines {
		fmt.Fprintf(&b, "line %d of the text\n", i)
	}
	return b.String()
}

func compressingSite(l *lab) *Settings {
	return &Settings{
		Responses: &route.ResponseRules{Compress: []string{"zstd", "gzip"}},
		Routes: l.routes(route.Route{Farm: "web", Chain: l.chain()},
			route.Route{Path: "/off", Responses: &route.ResponseRules{Compress: []string{}}},
			route.Route{Path: "/buffered", Buffer: route.BufferResponse},
			route.Route{Path: "/events", Responses: &route.ResponseRules{CompressTypes: []string{"text/event-stream"}}},
			route.Route{Path: "/vary", ResponseFields: []route.Field{{Name: "Vary", Value: "Origin"}}},
			route.Route{Path: "/secret", ResponseFields: []route.Field{{Name: "Cache-Control", Value: "no-transform"}}}),
	}
}

// serveText returns a handler that responds with text. The request's query specifies the response
// headers.
func serveText(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("ETag", `"v1"`)
		maps.Copy(w.Header(), r.URL.Query())
		body := text
		if r.URL.Path == "/short" {
			body = text[:1023]
		}
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(body))
	}
}

func decompressing(t *testing.T, coding string, body io.Reader) io.Reader {
	t.Helper()
	var err error
	switch coding {
	case "gzip":
		body, err = gzip.NewReader(body)
	case "zstd":
		body, err = zstd.NewReader(body, zstd.WithDecoderConcurrency(1))
	}
	if err != nil {
		t.Fatal(err)
	}
	return body
}

func TestCompressionSelectsResponses(t *testing.T) {
	text := compressibleText(200)
	const gz, vary = "Accept-Encoding: gzip", "Accept-Encoding"
	forEachTopology(t, compressingSite, serveText(text), func(t *testing.T, l *lab) {
		for _, h := range l.handler { // all agents have the same settings
			h.site.Load().Responses = compressingSite(l).Responses
		}
		for _, tc := range []struct{ request, coding, vary string }{
			{rawRequest("GET", "/", gz), "gzip", vary},
			{rawRequest("POST", "/", "Accept-Encoding: gzip, br, zstd"), "zstd", vary},
			{rawRequest("GET", "/buffered", gz), "gzip", vary},
			{rawRequest("GET", "/?Content-Type=Application/Problem%2Bjson", gz), "gzip", vary},
			{rawRequest("GET", "/?Vary=Cookie", gz), "gzip", "Cookie, " + vary},
			{rawRequest("GET", "/?Vary=accept-encoding", gz), "gzip", "accept-encoding"},
			{rawRequest("GET", "/vary", gz), "gzip", "Origin, " + vary},
			{rawRequest("GET", "/"), "", vary},
			{rawRequest("GET", "/", gz+";q=0"), "", vary},
			{rawRequest("GET", "/", gz, "Cache-Control: no-transform"), "", vary},
			{"GET / HTTP/1.0\n" + gz + "\n\n", "", vary},
			{rawRequest("GET", "/short", gz), "", ""},
			{rawRequest("GET", "/off", gz), "", ""},
			{rawRequest("GET", "/secret", gz), "", ""},
			{rawRequest("GET", "/?Content-Type=image/png", gz), "", ""},
			{rawRequest("GET", "/?Content-Type=text/event-stream", gz), "", ""},
			{rawRequest("GET", "/?Content-Encoding=br", gz), "br", ""},
			{rawRequest("GET", "/?Cache-Control=public,+No-Transform", gz), "", ""},
			{rawRequest("GET", "/?Content-Digest=a", gz), "", ""},
			{rawRequest("GET", "/?Signature=a", gz), "", ""},
			{rawRequest("GET", "/?Trailer=Repr-Digest", gz), "", ""},
			{rawRequest("POST", "/", gz, "Content-Type: application/grpc-web+json"), "", ""},
		} {
			r := l.send(tc.request)
			coding := strings.Join(r.Header.Values("Content-Encoding"), ",")
			body, err := io.ReadAll(decompressing(t, coding, strings.NewReader(r.body)))
			compressed := tc.coding == "gzip" || tc.coding == "zstd"
			if coding != tc.coding || strings.Join(r.Header.Values("Vary"), "|") != tc.vary || err != nil ||
				(string(body) != text && string(body) != text[:1023]) || l.outcome().Bytes != int64(len(r.body)) ||
				compressed != (r.Header.Get("ETag") != `"v1"`) || compressed != (r.Header.Get("Accept-Ranges") == "") {
				t.Errorf("%q: got %v, %d bytes, %v", tc.request, r.Header, len(body), err)
			}
		}
		if n := l.net.DialCount(localOriginAddr); n != 1 {
			t.Errorf("%d connections to the web server, want 1", n)
		}
	})
}

func TestCompressionWithConditionsAndRanges(t *testing.T) {
	text := compressibleText(200)
	const gz, tag = "Accept-Encoding: gzip", `W/"v1-bh-gzip"`
	forEachTopology(t, compressingSite, serveText(text), func(t *testing.T, l *lab) {
		for _, tc := range []struct{ request, want string }{
			{rawRequest("GET", "/", gz), "200 gzip " + tag},
			{rawRequest("HEAD", "/", gz), "200 gzip " + tag},
			{rawRequest("GET", `/?Etag=W/"v1"`, gz), `200 gzip W/"v1"`},
			{rawRequest("GET", "/", gz, `If-None-Match: "v0", `+tag), "304  " + tag},
			{rawRequest("GET", "/", gz, `If-None-Match: "v1"`), `304  "v1"`},
			{rawRequest("GET", "/", "If-None-Match: "+tag), `200  "v1"`},
			{rawRequest("GET", "/", gz, `If-None-Match: W/"v0-bh-gzip"`), "200 gzip " + tag},
			{rawRequest("PUT", "/", "If-Match: "+tag), `200  "v1"`},
			{rawRequest("PUT", "/", `If-Match: W/"v0-bh-gzip"`), `412  "v1"`},
			{rawRequest("PUT", "/", "If-None-Match: "+tag), `412  "v1"`},
			{rawRequest("GET", "/", gz, "Range: bytes=1-"), `206  "v1"`},
			{rawRequest("GET", "/", gz, "Range: bytes=1-5", `If-Range: "v1"`), `206  "v1"`},
			{rawRequest("GET", "/", gz, "Range: bytes=1-", "If-Range: "+tag), "200 gzip " + tag},
		} {
			r := l.send(tc.request)
			coding := r.Header.Get("Content-Encoding")
			if got := fmt.Sprint(r.StatusCode, " ", coding, " ", r.Header.Get("ETag")); got != tc.want ||
				(r.StatusCode != 412 && r.Header.Get("Vary") != "Accept-Encoding") || (coding != "" && r.ContentLength >= 0) {
				t.Errorf("%q: got %s with %v, want %s", tc.request, got, r.Header, tc.want)
			}
		}
	})
}

func TestCompressionRestoresETagsInWebDAVIf(t *testing.T) {
	server := func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.Header.Get("If")) }
	forEachTopology(t, compressingSite, server, func(t *testing.T, l *lab) {
		const sent = `</a> (<urn:uuid:1> [W/"v1-bh-gzip"]) (Not [W/"v2-bh-zstd"] [W/"w"])`
		const restored = `</a> (<urn:uuid:1> ["v1"]) (Not ["v2"] [W/"w"])`
		for path, want := range map[string]string{"/": restored, "/off": sent} {
			for _, method := range []string{"PUT", "MOVE", "GET"} {
				if got := l.send(rawRequest(method, path, "if: "+sent)).body; got != want {
					t.Errorf("%s %s: got %s, want %s", method, path, got, want)
				}
			}
		}
	})
}

func TestCompressedStreams(t *testing.T) {
	server := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", r.FormValue("type"))
		w.Header().Set("Trailer", "X-Result")
		for i := range 3 {
			fmt.Fprintf(w, "data: %d\n", i)
			w.(http.Flusher).Flush()
			time.Sleep(time.Second)
		}
		if r.FormValue("abort") != "" {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("X-Result", "done")
		w.Header().Set(http.TrailerPrefix+"Content-Digest", "of the uncompressed body")
	}
	forEachTopology(t, compressingSite, server, func(t *testing.T, l *lab) {
		http1 := &http.Transport{DialContext: l.dialFront, DisableKeepAlives: true}
		for coding, client := range map[string]*http.Transport{"gzip": http1, "zstd": l.h2cClient()} {
			for _, target := range []string{"/?type=text/html", "/events?type=text/event-stream", "/buffered?type=text/html"} {
				for _, abort := range []string{"", "yes"} {
					req := httptest.NewRequest("GET", "http://example.com"+target+"&abort="+abort, nil)
					req.Header.Set("Accept-Encoding", coding)
					start := time.Now()
					res, err := client.RoundTrip(req)
					if err != nil || res.Header.Get("Content-Encoding") != coding {
						t.Fatalf("%s: got %v, %v", req.URL, res, err)
					}
					var raw bytes.Buffer
					r := bufio.NewReader(decompressing(t, coding, io.TeeReader(res.Body, &raw)))
					for i := range 3 {
						line, _ := r.ReadString('\n')
						if line != fmt.Sprintf("data: %d\n", i) || int(time.Since(start).Seconds()) != i {
							t.Errorf("%s %s: got %q after %v", coding, req.URL, line, time.Since(start))
						}
					}
					_, transferErr := io.Copy(&raw, res.Body)
					_, decodeErr := io.ReadAll(decompressing(t, coding, &raw))
					if complete := abort == ""; complete != (transferErr == nil) || complete != (decodeErr == nil) ||
						complete != (res.Trailer.Get("X-Result") == "done") || res.Trailer.Get("Content-Digest") != "" {
						t.Errorf("%s %s: ended with %v, %v and %v", coding, req.URL, transferErr, decodeErr, res.Trailer)
					}
					_ = res.Body.Close()
				}
			}
		}
	})
}

// compressingFront starts a front that compresses the given text, and returns its URL. It uses real
// sockets, because only there could the proxy splice the body instead of compressing it.
func compressingFront(t *testing.T, coding, text string) (url string) {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			_, _ = io.WriteString(w, `<!doctype html><script>
async function visit() {
	let want = "", said = "";
	for (let i = 0; i < 50000; i++) want += "line " + i + " of the text\n";
	for (let i = 0; i < 2; i++) {
		const r = await fetch("/text?Cache-Control=no-cache");
		said += r.headers.get("content-encoding") + " " + (await r.text() === want) + " ";
	}
	return said;
}
visit().then(s => { window.said = s }, e => { window.said = "failed: " + e });
</script>`)
			return
		}
		serveText(text)(w, r)
	}))
	t.Cleanup(origin.Close)
	snap := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	h := New(Config{Snapshot: func() *node.Snapshot { return snap }}, &Settings{
		Origins:   []*Origin{{Farm: "web", URL: mustURL(origin.URL), Meter: admit.NewMeter(4, time.Now())}},
		Responses: &route.ResponseRules{Compress: []string{coding}},
	})
	ln, srv := httptest.NewUnstartedServer(nil).Listener, h.NewServer(ServerConfig{})
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() { _ = srv.Close(); h.pools.CloseIdle() })
	return "http://" + ln.Addr().String()
}

func TestLongCompressedBodyOverTCP(t *testing.T) {
	text := compressibleText(50_000)
	res, err := http.Get(compressingFront(t, "gzip", text) + "/text")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); string(body) != text || err != nil || !res.Uncompressed {
		t.Errorf("got %d of %d bytes, %v, %v", len(body), len(text), res.Header, err)
	}
}

func TestCompressionWithRealClients(t *testing.T) {
	hosts.Need(t, "chromium", "curl")
	text := compressibleText(50_000)
	for _, coding := range []string{"gzip", "zstd"} {
		url := compressingFront(t, coding, text)
		if said, want := openInBrowser(t, url+"/"), strings.Repeat(coding+" true ", 2); said != want {
			t.Errorf("Chromium: got %q, want %q", said, want)
		}
		out, err := exec.CommandContext(t.Context(), "curl", "-sS", "--noproxy", "*", "--compressed",
			"-w", "%{size_download}", url+"/text").Output()
		size, _ := strconv.Atoi(strings.TrimPrefix(string(out), text))
		if err != nil || size == 0 || size > len(text)/4 {
			t.Errorf("curl, %s: %d bytes from %d, %v", coding, len(out), size, err)
		}
	}
}
