package proxy

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	hosts "backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy/internal/certtest"
	"backhand/proxy/route"
)

// visitScript is a page that sends 100 GETs, a few at a time, and 40 POSTs, and opens a WebSocket.
// Each response identifies its request, so the script detects responses that were mixed up.
const visitScript = `<!doctype html><title>visit</title><script>
async function visit() {
	let wrong = [];
	const all = [];
	for (let i = 0; i < 100; i++) all.push(fetch("/text?n=" + i).then(r => r.text()).then(t => {
		if (t !== ("text " + i + "\n").repeat(1000)) wrong.push("text " + i);
	}));
	for (let i = 0; i < 40; i++) {
		const body = ("body " + i + ";").repeat(i * 500);
		const sum = Array.from(new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(body))))
			.map(b => b.toString(16).padStart(2, "0")).join("");
		all.push(fetch("/sum", {method: "POST", body: body}).then(r => r.text()).then(t => { if (t !== sum) wrong.push("sum " + i); }));
	}
	await Promise.all(all);
	const ws = new WebSocket(location.href.replace("http", "ws") + "echo"), long = "0123456789".repeat(50000);
	let back;
	ws.onopen = () => ws.send(long);
	ws.onmessage = m => { back = m.data; ws.close(1000) };
	const closed = await new Promise(done => ws.onclose = done);
	if (back !== long || !closed.wasClean) wrong.push("WebSocket " + closed.code);
	const gone = await fetch("/gone");
	if (gone.status !== 404) wrong.push("status " + gone.status);
	return wrong.length ? wrong.join(", ") : "well";
}
visit().then(s => { window.said = s }, e => { window.said = "failed: " + e });
</script>`

func serveBrowserPage(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/":
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, visitScript)
	case "/text":
		n, _ := strconv.Atoi(r.FormValue("n"))
		_, _ = io.WriteString(w, strings.Repeat(fmt.Sprintf("text %d\n", n), 1000))
	case "/echo":
		ws, err := new(websocket.Upgrader).Upgrade(w, r, nil)
		if err != nil {
			return
		}
		defer ws.Close()
		kind, text, _ := ws.ReadMessage()
		_ = ws.WriteMessage(kind, text)
		_, _, _ = ws.ReadMessage() // reading also replies to the close frame
	case "/sum":
		sum := sha256.New()
		_, _ = io.Copy(sum, r.Body)
		_, _ = fmt.Fprintf(w, "%x", sum.Sum(nil))
	default:
		http.NotFound(w, r)
	}
}

// Chromium must be able to use a site through the proxy, over HTTP/1.1 and over HTTP/2 with TLS.
func TestChromium(t *testing.T) {
	hosts.Need(t, "chromium")
	for _, tc := range []struct{ scheme, proto string }{{"http", "HTTP/1.1"}, {"https", "HTTP/2.0"}} {
		t.Run(tc.proto, func(t *testing.T) {
			origin := httptest.NewServer(http.HandlerFunc(serveBrowserPage))
			defer origin.Close()
			routes, err := NewRoutes([]route.Route{{Farm: "web", Chain: emptyChain(t)}})
			if err != nil {
				t.Fatal(err)
			}
			snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet(), Physicals: []node.Physical{
				{Farm: "web", Name: "p", URL: mustURL(origin.URL)},
			}})
			protos := make(chan string, 1000)
			h := New(Config{Snapshot: func() *node.Snapshot { return snap }, Done: func(o *Outcome) {
				if o.Err == nil {
					protos <- strings.Clone(o.Proto)
				}
			}}, &Settings{Routes: routes})
			var cfg ServerConfig
			if tc.scheme == "https" {
				cert, _ := certtest.New(t)
				cfg.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
			}
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			srv := h.NewServer(cfg)
			go func() { _ = srv.Serve(ln) }()
			defer func() { _ = srv.Close(); _ = h.Drain(context.Background()) }()
			if said := openInBrowser(t, tc.scheme+"://"+ln.Addr().String()+"/"); said != "well" {
				t.Error(said)
			}
			_, _ = srv.Close(), h.Drain(t.Context()) // so that the WebSocket is counted
			n := 0
			for len(protos) > 0 {
				if p := <-protos; p != tc.proto {
					t.Fatalf("a request came over %s, want %s", p, tc.proto)
				}
				n++
			}
			if n < 143 {
				t.Errorf("%d requests, want 143 at least", n)
			}
		})
	}
}
