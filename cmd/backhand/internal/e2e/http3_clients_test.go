//go:build long && chromium

package e2e

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"backhand/gossip/gossiptest/lab"
)

// browserLoad is a script that starts one long download, and meanwhile sends POST requests in a
// loop until window.stopLoad is set.
const browserLoad = `
window.download = fetch("/download", {method: "POST"}).then(r => r.text());
window.served = 0;
window.load = (async () => {
	for (let i = 0; i < 10000 && !window.stopLoad; i++, served++) {
		const res = await fetch("/page", {method: "POST", body: "x".repeat(100000)});
		if (!res.ok || (await res.text()).length != 61444) return "bad response: " + res.status;
	}
	return "done";
})().catch(String);
""`

const browserWebSocket = `new Promise(resolve => {
	const ws = new WebSocket("wss://" + location.host + "/ws");
	ws.onopen = () => ws.send("hello");
	ws.onmessage = e => resolve(e.data);
	ws.onerror = () => resolve("error");
})`

// Chromium must discover HTTP/3 from the Alt-Svc header, and keep using it through a reload and an
// upgrade of the agent.
func TestHTTP3InChromium(t *testing.T) {
	lab.Need(t, "chromium")
	t.Parallel()
	h := installHTTP3(t, reserveAddress())
	h.origin.Close()
	h.origin = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/ws" {
			h.ServeHTTP(w, r)
		} else if ws, err := websocket.Accept(w, r, nil); err == nil {
			defer ws.CloseNow()
			kind, message, _ := ws.Read(r.Context())
			_ = ws.Write(r.Context(), kind, message)
			_, _, _ = ws.Read(r.Context())
		}
	}))
	h.configure("http3 = true\n[log]\naccess = \"{dir}/access\"\n")
	cert := writeBrowserCertificate(t, h.certFile, "example.com")
	h.roots.AddCert(cert)
	h.start("")
	h.awaitHTTP3()
	ip, port, _ := net.SplitHostPort(h.tlsAddr)
	b := browserSetup{trust: []*x509.Certificate{cert}, hosts: map[string]string{"example.com": ip}, quic: []string{"example.com:1"}}.start(t)
	url := "https://example.com:" + port
	if got := b.open(url); got != "h2" {
		t.Errorf("the first page came over %s", got)
	}
	h.waitUntil("Chromium uses HTTP/3", func() bool { return b.open(url) == "h3" })
	if got := b.eval(browserWebSocket); got != "hello" {
		t.Errorf("the WebSocket returned %q", got)
	}
	b.eval(browserLoad)
	<-h.entered
	for _, command := range []string{"reload", "upgrade"} {
		h.mustRun(command)
		b.eval(`window.served = 0, ""`)
		h.waitUntil("more requests are served", func() bool {
			return b.eval(`Promise.race([load, served >= 10 ? "enough" : ""])`) != ""
		})
	}
	close(h.finish)
	if got := b.eval(`window.stopLoad = true, Promise.all([load, download]).then(String)`); got != "done,from www1" {
		t.Errorf("the load and the download returned %q", got)
	}
	h.waitUntil("Chromium uses HTTP/3 with the new process", func() bool { return b.open(url) == "h3" })
	log, _ := os.ReadFile(filepath.Join(h.dir, "access"))
	if !strings.Contains(string(log), `"POST /page HTTP/3.0" 200`) {
		t.Errorf("the access log:\n%s", log)
	}
}

// An HTTP/3 listener on the wildcard address must send its replies from the shared address that the
// client used, on whichever host currently has that address.
func TestHTTP3OnASharedAddress(t *testing.T) {
	lab.Need(t, "root", "gtlsclient", "chromium")
	t.Parallel()
	b := newTwoBalancers(t, manualBlock(t, "cluster.md#Shared addresses", "toml"))
	certFile := filepath.Join(b.dir, "site.pem")
	cert := writeBrowserCertificate(t, certFile, "example.com")
	for i := 1; i <= 2; i++ {
		text, _ := os.ReadFile(b.file(i, "toml"))
		b.write(b.file(i, "toml"), strings.Replace(string(text), `{ address = ":80" }`,
			fmt.Sprintf(`{ address = ":80" }, { address = ":443", certificates = [{ cert = %q }], http3 = true }`, certFile), 1))
		if code, out, errs := runBackhand(t, "reload", "-c", b.file(i, "toml")); code != exitOK {
			t.Fatal(out, errs)
		}
	}
	fetch := func(holder int, program string, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		out, err := b.Host(4).Command(ctx, program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s, with host%d as the holder: %v: %s", program, holder, err, out)
		}
		return string(out)
	}
	upload := b.write(filepath.Join(b.dir, "upload"), strings.Repeat("x", 1000))
	for holder := 1; holder <= 2; holder++ {
		b.addrManagers[holder] = b.start(holder, "addresses")
		for _, address := range []string{sharedV4, sharedV6} {
			b.waitForHolder(holder, address)
			out := fetch(holder, "gtlsclient", "--exit-on-all-streams-close", "--no-quic-dump", "-n", "3", "-m", "POST", "-d", upload,
				address, "443", "https://example.com/")
			if strings.Count(out, "[:status: 200]") != 3 || strings.Count(out, "|hello|") != 3 {
				t.Errorf("gtlsclient at %s, with host%d as the holder:\n%s", address, holder, out)
			}
		}
		if holder == 1 {
			b.addrManagers[holder].Stop(t)
		}
	}
	setup := browserSetup{trust: []*x509.Certificate{cert}, hosts: map[string]string{"example.com": sharedV4}, quic: []string{"example.com:443"}}
	args := append(setup.args(filepath.Join(b.dir, "chromium")), "--dump-dom")
	if out := fetch(2, "chromium", append(args, "https://example.com/")...); !strings.Contains(out, ">hello<") {
		t.Errorf("Chromium:\n%s", out)
	}
}
