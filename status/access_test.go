package status_test

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"backhand/status"
	"backhand/status/page"
)

// isAllowedAddr reports whether an address is allowed to see the status page in these tests.
func isAllowedAddr(a netip.Addr) bool {
	return a.IsLoopback() || netip.MustParsePrefix("10.58.4.0/24").Contains(a) || netip.MustParsePrefix("2001:db8:58::/48").Contains(a)
}

func TestAccessControl(t *testing.T) {
	const peer = "10.58.4.9:1234"
	tests := []struct {
		name, peer string
		fields     []string // headers as "Name: value"
		status     int
	}{
		{"allowed client", peer, nil, 200},
		{"allowed IPv6 client", "[2001:db8:58::1]:1234", nil, 200},
		{"allowed client on a dual-stack socket", "[::ffff:10.58.4.9]:1234", nil, 200},
		{"allowed client with a zone", "[2001:db8:58::1%eth0]:1234", nil, 200},
		{"outside client", "192.0.2.7:1234", nil, 403},
		{"a connection without an address", "@", nil, 403},
		{"allowed client through an allowed proxy", peer, []string{"X-Forwarded-For: 10.58.4.10"}, 200},
		{"outside client through an allowed proxy", peer, []string{"X-Forwarded-For: 192.0.2.7"}, 403},
		{"outside client with a forged header", "192.0.2.7:1234", []string{"X-Forwarded-For: 10.58.4.9"}, 403},
		{"outside address in the middle of the list", peer, []string{"X-Forwarded-For: 10.58.4.1, 192.0.2.7 ,10.58.4.2"}, 403},
		{"outside address in a second header", peer, []string{"X-Forwarded-For: 10.58.4.1", "X-Forwarded-For: 192.0.2.7"}, 403},
		{"outside client in X-Real-Ip", peer, []string{"X-Real-Ip: 192.0.2.7"}, 403},
		{"addresses with ports", peer, []string{"X-Forwarded-For: 10.58.4.1:80, [2001:db8:58::1]:80, [2001:db8:58::2], 2001:db8:58::3"}, 200},
		{"an unknown client", peer, []string{"X-Forwarded-For: unknown"}, 403},
		{"empty list element", peer, []string{"X-Forwarded-For: 10.58.4.1,,10.58.4.2"}, 403},
		{"empty header", peer, []string{"X-Forwarded-For: "}, 403},
		{"host name", peer, []string{"X-Forwarded-For: www1.example.org"}, 403},
		{"maximum number of addresses", peer, []string{"X-Forwarded-For: " + repeat("10.58.4.1", 31)}, 200},
		{"too many addresses", peer, []string{"X-Forwarded-For: " + repeat("10.58.4.1", 32)}, 403},
		{"oversized header", peer, []string{"X-Forwarded-For: 10.58.4.1" + strings.Repeat(" ", 5000)}, 403},
		{"Forwarded for an allowed client", peer, []string{"Forwarded: for=10.58.4.10;proto=http;by=10.58.4.1"}, 200},
		{"Forwarded for an outside client", peer, []string{"Forwarded: for=192.0.2.7"}, 403},
		{"Forwarded in upper case for an outside client", peer, []string{"Forwarded: proto=http; FOR=192.0.2.7"}, 403},
		{"Forwarded for a quoted outside client", peer, []string{`Forwarded: for="192.0.2.7"`}, 403},
		{"outside client after a quoted comma", peer, []string{`Forwarded: host="a,b;c\"";for=192.0.2.7`}, 403},
		{"allowed client after a quoted comma", peer, []string{`Forwarded: host="a,b;c\"";for=10.58.4.2`}, 200},
		{"outside client in the second element", peer, []string{`Forwarded: for=10.58.4.1, for=192.0.2.7`}, 403},
		{"IPv6 in Forwarded", peer, []string{`Forwarded: for="[2001:db8:58::17]:4711"`}, 200},
		{"outside proxy", peer, []string{"Forwarded: for=10.58.4.1;by=192.0.2.7"}, 403},
		{"obfuscated proxy with an allowed client", peer, []string{"Forwarded: for=10.58.4.1;by=_backhand-feedface"}, 200},
		{"obfuscated proxy with an outside client", peer, []string{"Forwarded: for=192.0.2.7;by=_backhand-feedface"}, 403},
		{"Forwarded without addresses", peer, []string{"Forwarded: proto=https"}, 200},
		{"obfuscated client", peer, []string{"Forwarded: for=_hidden"}, 403},
		{"an unclosed quote", peer, []string{`Forwarded: for="10.58.4.1`}, 403},
		{"no value", peer, []string{`Forwarded: for`}, 403},
		{"no name", peer, []string{`Forwarded: ="10.58.4.1"`}, 403},
		{"missing separator", peer, []string{`Forwarded: for=10.58.4.1 by=10.58.4.1`}, 403},
	}
	h := page.NewHandler(page.Config{Source: status.SampleSource, Allow: isAllowedAddr, Now: status.FixedNow})
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			for _, path := range []string{"", "view.json", "style.css", "nothing"} {
				r := httptest.NewRequest(http.MethodGet, "/backhand/"+path, nil)
				r.RemoteAddr = tt.peer
				for _, f := range tt.fields {
					name, value, _ := strings.Cut(f, ": ")
					r.Header.Add(name, value)
				}
				w := httptest.NewRecorder()
				h.ServeHTTP(w, r)
				want := tt.status
				if path == "nothing" && want == 200 {
					want = 404
				}
				if w.Code != want {
					t.Errorf("%q: status %d, want %d: %s", path, w.Code, want, w.Body)
				}
				if w.Code == 403 && strings.Contains(w.Body.String(), "web") {
					t.Errorf("%q: the 403 response reveals the cluster: %s", path, w.Body)
				}
			}
		})
	}
}

func repeat(word string, n int) string { return strings.Repeat(word+",", n-1) + word }

func TestDefaultAccessIsLoopbackOnly(t *testing.T) {
	h := page.NewHandler(page.Config{Source: status.SampleSource})
	for peer, want := range map[string]int{"127.0.0.1:1": 200, "[::1]:1": 200, "10.58.4.1:1": 403} {
		r := httptest.NewRequest(http.MethodGet, "/backhand/style.css", nil)
		r.RemoteAddr = peer
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("%s: status %d, want %d", peer, w.Code, want)
		}
	}
}
