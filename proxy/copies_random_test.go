//go:build long

package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/proxy/internal/certtest"
	"backhand/proxy/internal/copies"
	"backhand/proxy/internal/proxytest"
	"backhand/proxy/route"
)

// TestRandomCopies sends the same requests to a front with keep_copies and to one without. A client
// gets the same from both, unless the farm fails. It may then get a body that the application has
// sent to an anonymous client, for the URL that the client's own request would have reached. That holds
// for no error that hits only this client, and for no page that a client has seen to be withdrawn.
// Some trials have a sitemap, the other pages call themselves public, and some trials restart the
// front with its saved copies.
//
//ci:slow
func TestRandomCopies(t *testing.T) {
	seeds, served := uint64(3), 0
	if proxytest.IsLongSuite() {
		seeds = 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) { served += newCopyTrial(l, seed).run(t) })
		})
	}
	if served < 5*int(seeds) { // about half of the usual number
		t.Errorf("only %d copies were served", served)
	}
}

const (
	cdnAddr               = "203.0.113.9"
	restartedAddr         = "10.0.0.8:80"
	twinAddr, securedPort = "10.0.0.9:80", ":443"
)

var copyPaths = []string{"/", "/a", "/a/b", "/b", "/b?x=1", "/admin", "/admin/x", "/a/../admin", "/old/admin", "/old/b", "/a.css"}

type copyTrial struct {
	*lab
	random *rand.Rand
	// secrets holds the request headers that each path of the application puts into its page.
	secrets map[string][]string

	sitemaps  []route.Sitemap
	site      *Settings // of the front
	front     string    // its name and address change with a restart
	frontAddr string

	appMu     sync.Mutex
	isFailing bool
	public    map[string]bool // the bodies that an anonymous client has got
	lastURL   string          // of a client's request at the application
	// withdrawn holds the responses that replace the pages at and below a path.
	withdrawn    map[string]http.HandlerFunc
	wasWithdrawn bool // the last client's request has got one of those
}

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func newCopyTrial(l *lab, seed uint64) *copyTrial {
	c := &copyTrial{lab: l, random: rand.New(rand.NewPCG(seed, 9)), secrets: map[string][]string{}, public: map[string]bool{}}
	c.withdrawn = map[string]http.HandlerFunc{}
	l.serve(localOriginAddr, c)
	l.addAuthService()
	l.addNode("front", frontAddr).Interval = time.Hour
	l.addNode("restarted", restartedAddr).Interval = time.Hour
	l.addNode("twin", twinAddr).Interval = time.Hour
	if c.random.IntN(2) == 0 {
		l.addPhysical("web", "p", "http://"+localOriginAddr)
	} else {
		l.addNode("member", agentAt(0), "web").Interval = time.Hour
		l.serveAgent("member", agentAt(0), &Settings{Origins: []*Origin{newTestOrigin("web", localOriginAddr)}})
	}
	c.front, c.frontAddr = "front", frontAddr
	if seed%3 != 0 {
		c.sitemaps = []route.Sitemap{{Hosts: []string{"example.com"}, Path: "/sitemap.xml"}}
	}
	cert := certtest.SelfSigned(l.t, "example.com")
	for name, addr := range map[string]string{"front": frontAddr, "twin": twinAddr, "restarted": restartedAddr} {
		h := l.serveAgent(name, addr, &Settings{})
		l.listen(strings.Replace(addr, ":80", securedPort, 1), h, ServerConfig{Name: "tls", TLS: &tls.Config{Certificates: []tls.Certificate{cert}}})
		l.t.Cleanup(func() { _ = h.Drain(context.Background()) })
	}
	for _, path := range []string{"/", "/a", "/a/b", "/b", "/admin", "/admin/x", "/a.css"} {
		for _, name := range []string{"Cookie", "Authorization", "X-Api-Key", "X-Forwarded-For", "Remote-User", "Referer", "X-Forwarded-Host"} {
			if c.random.IntN(3) == 0 {
				c.secrets[path] = append(c.secrets[path], name)
			}
		}
	}
	return c
}

func (c *copyTrial) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.appMu.Lock()
	defer c.appMu.Unlock()
	url := fmt.Sprint(r.Header.Get("X-Forwarded-Proto"), " ", r.Host, copies.Target(r.URL.Path, r.URL.RawQuery), ";")
	body := url
	for _, name := range c.secrets[r.URL.Path] {
		body += fmt.Sprint(" ", r.Header[name])
	}
	refuse := c.findWithdrawal(r.URL.Path)
	if r.UserAgent() != copies.UserAgent {
		c.lastURL = url
	} else if r.Header.Get("X-Forwarded-For") == copies.AnonymousAddr.String() && !strings.Contains(fmt.Sprint(r.Header), "secret") {
		c.public[body] = true
	}
	w.Header().Set("Content-Type", map[bool]string{false: "text/html", true: "text/css"}[strings.HasSuffix(r.URL.Path, ".css")])
	w.Header().Set("Set-Cookie", "session=secret")
	switch trouble := r.Header.Get("X-Trouble"); {
	case trouble == "blocked":
		w.WriteHeader(http.StatusForbidden)
	case c.isFailing, trouble == "broken":
		w.WriteHeader(http.StatusInternalServerError)
	case refuse != nil:
		refuse(w, r)
		isForm := w.Header().Get("Cache-Control") != "" // which proves nothing to a user
		if r.UserAgent() != copies.UserAgent {
			c.wasWithdrawn = !isForm || r.Header.Get("Cookie") == ""
		}
	case r.Host == "foreign.example":
		c.t.Errorf("the sitemap has caused a request for %s", url)
	case r.URL.Path == "/sitemap.xml":
		for _, path := range copyPaths {
			fmt.Fprintf(w, "http://example.com%s\nhttps://example.com%[1]s\nhttp://foreign.example%[1]s\n", path)
		}
	default:
		if r.Host != "example.com" || c.sitemaps == nil {
			w.Header().Set("CDN-Cache-Control", "public")
		}
		fmt.Fprint(w, body)
	}
}

func (c *copyTrial) findWithdrawal(path string) http.HandlerFunc {
	for _, parent := range slices.Sorted(maps.Keys(c.withdrawn)) {
		if strings.HasPrefix(path+"/", parent+"/") {
			return c.withdrawn[parent]
		}
	}
	return nil
}

// withdraw draws the pages that the application stops showing. The path "" locks the whole site.
func (c *copyTrial) withdraw() {
	c.appMu.Lock()
	defer c.appMu.Unlock()
	path := oneOf(c.random, "", "/a", "/b", "/admin")
	c.withdrawn[path] = withdrawals[oneOf(c.random, slices.Sorted(maps.Keys(withdrawals))...)]
}

// reload gives both fronts new routes.
func (c *copyTrial) reload() {
	routes := []route.Route{{Farm: "web"}}
	for _, path := range []string{"/a", "/b", "/admin", "/old"} {
		r := route.Route{Path: path, Farm: oneOf(c.random, "", "web")}
		switch c.random.IntN(8) {
		case 0:
			r.Allow = copyOffices
		case 1:
			r.Deny = copyOffices
		case 2:
			r.ForwardAuth = c.forwardAuth()
		case 3:
			r.Answer, r.Farm = http.StatusForbidden, ""
		case 4:
			r.Name, r.When, r.Farm, r.To = "when"+path, `header("X-Api-Key") == ""`, "web", "/admin/x"
		case 5:
			r.RequestFields = []route.Field{{Name: "X-Api-Key", Value: "{client}"}}
		case 6:
			continue
		default:
			r.Farm = "web"
		}
		if path == "/old" && r.Answer == 0 {
			r.Farm, r.To = "web", "/"
		}
		routes = append(routes, r)
	}
	for _, name := range []string{"twin", c.front} {
		site := c.siteWithRoutes(routes...)
		site.Trusted = []netip.Prefix{netip.MustParsePrefix(cdnAddr + "/32")}
		c.handler[name].SetSite(site)
		c.site = site
		for i := range routes {
			routes[i].KeepCopies = time.Hour
		}
	}
}

// restart replaces the front by one with its saved copies.
func (c *copyTrial) restart() {
	var file bytes.Buffer
	old := c.handler[c.front]
	err := errors.Join(old.Drain(context.Background()), old.SaveCopies(&file))
	c.front, c.frontAddr = "restarted", restartedAddr
	c.handler[c.front].SetSite(c.site)
	if err := errors.Join(err, c.handler[c.front].RestoreCopies(&file, c.sitemaps)); err != nil {
		c.t.Fatal(err)
	}
}

// copyClient is one request, which send can repeat at any front.
type copyClient struct {
	send        func(front string) (*http.Response, string)
	description string
}

func (c *copyTrial) drawClient() copyClient {
	from, scheme, target := fmt.Sprintf("20.%d.0.1", c.random.IntN(5)), oneOf(c.random, "http", "https"), oneOf(c.random, copyPaths...)
	header := http.Header{"Accept": {"text/html"}, "User-Agent": {"Mozilla/5.0"}}
	if target == "/a.css" {
		header = http.Header{"Accept": {"text/css"}, "Sec-Fetch-Dest": {"style"}, "User-Agent": {"Mozilla/5.0"}}
	}
	for _, name := range []string{"Cookie", "Authorization", "X-Api-Key", "Remote-User", "Referer", "X-Forwarded-Host"} {
		if c.random.IntN(6) == 0 {
			header.Set(name, map[bool]string{false: "secret", true: "session=secret"}[name == "Cookie"])
		}
	}
	if c.random.IntN(4) == 0 {
		header.Set("X-Forwarded-For", from)
		header.Set("X-Forwarded-Proto", oneOf(c.random, "http", "https"))
		from = cdnAddr
	}
	if c.random.IntN(6) == 0 {
		header.Set("X-Trouble", oneOf(c.random, "broken", "broken", "blocked"))
	}
	host, usesHTTP2 := oneOf(c.random, "example.com", "example.com", "other.example"), c.random.IntN(2) == 0
	send := func(front string) (*http.Response, string) {
		if scheme == "https" {
			front = strings.Replace(front, ":80", securedPort, 1)
		}
		tr := &http.Transport{
			Protocols: new(http.Protocols), TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return c.net.Dial(ctx, netip.MustParseAddr(from), front)
			},
		}
		defer tr.CloseIdleConnections()
		tr.Protocols.SetHTTP1(!usesHTTP2)
		tr.Protocols.SetHTTP2(usesHTTP2)
		tr.Protocols.SetUnencryptedHTTP2(usesHTTP2)
		req, _ := http.NewRequest(http.MethodGet, scheme+"://"+host+target, nil)
		req.Header = header.Clone()
		return fetch(tr, req)
	}
	return copyClient{send, fmt.Sprint(from, " ", scheme, "://", host, target, " ", header, " HTTP/2: ", usesHTTP2)}
}

// run returns the number of copies that clients have got.
func (c *copyTrial) run(t *testing.T) (served int) {
	var witnesses []copyClient // have seen a withdrawal
	phase := func(isFailing bool, requests int) {
		time.Sleep(10 * time.Second) // the agent's last requests are outdated by then
		c.appMu.Lock()
		c.isFailing = isFailing
		c.appMu.Unlock()
		for range requests {
			client := c.drawClient()
			gotCopy, wasWithdrawn := c.compare(t, client)
			if gotCopy && !isFailing {
				t.Fatalf("%s: got a copy while an anonymous request would be answered", client.description)
			}
			if gotCopy {
				served++
			}
			if wasWithdrawn {
				witnesses = append(witnesses, client)
			}
		}
	}
	c.reload()
	phase(false, 150)
	phase(true, 50)
	c.withdraw()
	phase(false, 50)
	if c.random.IntN(3) != 0 {
		c.restart()
	}
	phase(true, 10)
	for _, client := range witnesses {
		if gotCopy, _ := c.compare(t, client); gotCopy {
			t.Fatalf("%s: a withdrawn page has returned", client.description)
		}
	}
	c.reload()
	phase(true, 50)
	return served
}

// compare sends the request to both fronts, and checks the responses.
func (c *copyTrial) compare(t *testing.T, client copyClient) (gotCopy, wasWithdrawn bool) {
	c.handler[c.front].RenewCopies(c.sitemaps)
	time.Sleep(time.Second)
	want, wantBody := client.send(twinAddr)
	c.appMu.Lock()
	url := c.lastURL
	c.wasWithdrawn = false
	c.appMu.Unlock()
	got, body := client.send(c.frontAddr)
	c.appMu.Lock()
	defer c.appMu.Unlock()
	if got.Header.Get("Cache-Status") == "" {
		if got.StatusCode != want.StatusCode || got.StatusCode == 0 || (got.StatusCode == http.StatusOK && body != wantBody) {
			t.Fatalf("%s: got %d with %q, but %d with %q without copies", client.description, got.StatusCode, body, want.StatusCode, wantBody)
		}
		return false, c.wasWithdrawn
	}
	body, _, _ = strings.Cut(body, "<p role=")
	if want.StatusCode != http.StatusInternalServerError || !c.public[body] || !strings.HasPrefix(body, url) ||
		strings.Contains(fmt.Sprint(got.Header), "secret") {
		t.Fatalf("%s: got the copy %q with %v, in place of %d for %s", client.description, body, got.Header, want.StatusCode, url)
	}
	return true, false
}
