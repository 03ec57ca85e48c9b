package classify

import (
	"net/netip"
	"strings"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy/h1"
)

const browserAccept = "Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"

var realClients = []struct {
	name, path, fields string
	want               Kind
}{
	{"browser over HTTP", "/", browserAccept, Navigation},
	{"browser over HTTPS", "/", browserAccept + "|sec-fetch-dest: document|sec-fetch-mode: navigate", Navigation},
	{"page named after a file", "/wiki/Node.js", browserAccept, Navigation},
	{"frame", "/", browserAccept + "|Sec-Fetch-Dest: iframe|Sec-Fetch-Mode: navigate", Frame},
	{"service worker", "/", browserAccept + "|Sec-Fetch-Dest: empty|Sec-Fetch-Mode: same-origin", FetchedPage},
	{"Turbo or Inertia", "/a", "Accept: text/html, application/xhtml+xml", FetchedPage},
	{"Turbo's form", "/a", "Accept: text/vnd.turbo-stream.html, text/html, application/xhtml+xml", FetchedPage},
	{"Java", "/poll", "Accept: text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2", Other},
	{"jQuery", "/poll", "Accept: text/html, */*; q=0.01", Other},
	{"curl", "/", "Accept: */*", Other},
	{"Node.js", "/api", "Accept: */*|sec-fetch-mode: cors", Other},
	{"photo", "/IMG_1.JPG", "Accept: image/avif,image/webp,*/*", Asset},
	{"font", "/a.otf", "Accept: */*", Asset},
	{"style", "/a.css", "Accept: text/css,*/*;q=0.1", Script},
	{"generated style", "/load.php", "Accept: text/css|Sec-Fetch-Dest: style", Script},
	{"event stream", "/", "Accept: text/event-stream", Stream},
	{"WebSocket", "/", "Connection: Upgrade|Upgrade: websocket", Stream},
}

func parseRequest(fields string) (*h1.Request, error) {
	req, head := new(h1.Request), "GET / HTTP/1.1|Host: a.test|"+fields+"||"
	_, err := h1.ParseRequest([]byte(strings.ReplaceAll(head, "|", "\r\n")), nil, req)
	return req, err
}

func TestRealClients(t *testing.T) {
	for _, c := range realClients {
		req, err := parseRequest(c.fields)
		if err != nil {
			t.Fatal(err)
		}
		if got := Of(req, c.path).Kind; got != c.want {
			t.Errorf("%s: got the kind %d, want %d", c.name, got, c.want)
		}
		if n := testing.AllocsPerRun(10, func() { _ = Of(req, c.path).IsFile(nil) != MayBeDownload(c.path) }); n > 0 {
			t.Errorf("%s: %v allocations", c.name, n)
		}
	}
}

func TestContentTypeShowsAFile(t *testing.T) {
	for contentType, want := range map[string]bool{
		"image/x-new": true, "text/css; charset=utf-8": true, "application/javascript": true,
		"text/html": false, "application/json": false, "": false,
	} {
		if got := (Request{Kind: Other}).IsFile([]byte(contentType)); got != want {
			t.Errorf("%q: got %v", contentType, got)
		}
	}
}

func TestNetworkOf(t *testing.T) {
	for addr, want := range map[string]string{
		"192.0.2.1": "192.0.0.0/16", "::ffff:192.0.2.1": "192.0.0.0/16", "64:ff9b::192.0.2.1": "192.0.0.0/16",
		"2001:db8:1::1": "2001:db8::/32",
	} {
		if got := NetworkOf(netip.MustParseAddr(addr)); got.String() != want {
			t.Errorf("%s: got %v, want %s", addr, got, want)
		}
	}
}

func FuzzOf(f *testing.F) {
	for _, c := range realClients {
		f.Add(c.path, c.fields)
	}
	f.Fuzz(func(t *testing.T, path, fields string) {
		req, err := parseRequest(fields)
		if err != nil {
			return
		}
		if r := Of(req, path); r.Kind == 0 || r.HasFileName() != node.ClassOf("GET", "", path).IsFile() {
			t.Errorf("got %+v, which is incomplete or disagrees with balancing", r)
		}
	})
}
