package proxy

import (
	"io"
	"net/http"
	"net/netip"
	"slices"
	"testing"
	"time"

	"backhand/proxy/route"
)

func banOnly(addr string) func(netip.Addr, time.Time) (netip.Prefix, bool) {
	network := netip.MustParsePrefix(addr + "/32")
	return func(client netip.Addr, _ time.Time) (netip.Prefix, bool) { return network, network.Contains(client) }
}

func TestBanAppliesToEveryRequest(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		site := l.siteWithRoutes(
			route.Route{Path: "/web", Farm: "web"}, route.Route{Path: "/.well-known", Farm: "web"},
			route.Route{Path: "/open", Farm: "web", NoInherit: true},
			route.Route{Path: "/moved", Redirect: "https://example.com/"},
			route.Route{Path: "/answer", Answer: 204},
		)
		front, kept := l.startHopWithSite(site, echo), l.conn(clientAddr, frontAddr)
		onKeptConn := func() int {
			_, _ = io.WriteString(kept, "GET /web HTTP/1.1\r\nHost: example.com\r\n\r\n")
			return l.read(kept, "GET").StatusCode
		}
		l.handler["a"].SetBans(banOnly(clientAddr))
		if status := onKeptConn(); status != 200 {
			t.Fatalf("the member's ban gave a hop the status %d", status)
		}
		front.SetBans(banOnly(clientAddr))
		front.SetSite(site)
		if status := onKeptConn(); status != 403 {
			t.Errorf("an existing connection got %d", status)
		}
		const challenge = "/.well-known/acme-challenge/a-Z_0"
		for _, path := range []string{
			"/web", "/open", "/moved", "/answer", "/no-route", "/backhand/", challenge + "?a", challenge + "/../../../web",
		} {
			if r := l.get(path, "X-Forwarded-For: 192.0.2.8"); r.StatusCode != 403 || l.outcome().Reason != "ban" {
				t.Errorf("%s: got %d", path, r.StatusCode)
			}
			if r := l.getAsHTTPS(clientAddr, path); r.StatusCode != 403 || l.outcome().Client.String() != clientAddr {
				t.Errorf("%s through a trusted proxy: got %d", path, r.StatusCode)
			}
			if r := l.getAsHTTPS("::ffff:"+clientAddr, path); r.StatusCode != 403 {
				t.Errorf("%s from a mapped address: got %d", path, r.StatusCode)
			}
			if r := l.getAsHTTPS("192.0.2.8", path); r.StatusCode == 403 {
				t.Errorf("%s: another client is banned", path)
			}
		}
		if plain, withPassword := l.get(challenge), l.get(challenge, "Authorization: Basic YTpi"); plain.StatusCode != 200 || withPassword.StatusCode != 403 {
			t.Errorf("a challenge got %d, and with a password %d", plain.StatusCode, withPassword.StatusCode)
		}
		e := front.Explain(Question{Host: "x", Target: "/web", Client: netip.MustParseAddr(clientAddr)})
		if e.Status != 403 || !slices.Contains(e.Rules, AppliedRule{"ban", clientAddr + "/32", "backhand ban"}) {
			t.Errorf("explain has the status %d and the rules %v", e.Status, e.Rules)
		}
		front.SetBans(nil)
		if onKeptConn() != 200 {
			t.Error("the ban outlasts its removal")
		}
	})
}

func TestBanAppliesToOpenHTTP2Connection(t *testing.T) {
	inHTTP2(t, echo, func(t *testing.T, l *lab, tr *http.Transport) {
		for _, want := range []int{200, 403} {
			res, err := (&http.Client{Transport: tr}).Get("http://" + frontAddr + "/")
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			if res.StatusCode != want || res.ProtoMajor != 2 {
				t.Errorf("got %d in %s, want %d", res.StatusCode, res.Proto, want)
			}
			l.handler["front"].SetBans(banOnly(clientAddr))
		}
	})
}

func TestBansOfOthersAllocateNothing(t *testing.T) {
	h := newExplainHandler(t)
	h.SetBans(banOnly("203.0.113.7"))
	x := h.newExchange()
	defer x.release()
	x.client.Client = netip.MustParseAddr(clientAddr)
	if n := testing.AllocsPerRun(100, func() { _ = checkBans(x) }); n != 0 {
		t.Errorf("the check allocates %v times", n)
	}
}
