//go:build long

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"backhand/gossip/gossiptest/lab"
)

// growingSite follows contrib/docs/three-servers.md with a PHP site on hosts with systemd. All
// networks exist only in the lab's namespaces.
type growingSite struct {
	*certbotLab
	networks              []*lab.Lab
	www                   []*scratchHost
	zone                  *wildcardCA // only its name server is used
	visitor, crawler, cdn *lab.Host
	caRoots               string

	target atomic.Pointer[string] // the name to which the mock proxy connects

	mu       sync.Mutex
	servedBy map[string]int // logins, by host
}

// startGrowingSite boots the hosts. The site's names point at siteAddress.
func startGrowingSite(t *testing.T, deb, siteAddress string, records ...string) *growingSite {
	s := &growingSite{servedBy: map[string]int{}}
	for _, subnet := range []string{"192.0.2", "198.51.100", "203.0.113", "198.18.0", "192.0.1", "192.88.99", "192.0.0", "104.16.0"} {
		s.networks = append(s.networks, lab.NewOn(t, netip.MustParsePrefix(subnet+".0/24"), 1))
	}
	lab.Connect(t, s.networks...)
	s.visitor, s.crawler, s.cdn = s.networks[5].Host(1), s.networks[6].Host(1), s.networks[7].Host(1)
	s.certbotLab = &certbotLab{t: t, client: s.networks[3].Host(1), caDir: t.TempDir(), roots: x509.NewCertPool()}
	_, roots := s.startPebble()
	s.caRoots = string(roots)
	s.setDNS("www", siteAddress)
	s.must(os.WriteFile(s.caDir+"/example.com", []byte(siteAddress), 0o644))
	records = append(records, "@ A "+siteAddress, "www CNAME @", "first A 192.0.2.1", "ca A "+s.client.Addr.String())
	s.zone = startWildcardCA(t, s.networks[4].Host(1), records...)
	app, err := os.ReadFile("testdata/host/site.php")
	s.must(err)
	for i, network := range s.networks[:3] {
		h := bootRentedHost(t, network.Host(1), fmt.Sprint("www", i+1), deb)
		_, err := h.tryRun(fmt.Sprintf(`mkdir -p /srv/uploads; cat >/srv/site.php; echo nameserver %v >/etc/resolv.conf
			systemd-run -u site -E PHP_CLI_SERVER_WORKERS=4 php -q -S 127.0.0.1:8080 /srv/site.php
			dpkg --no-triggers -i /mnt/*.deb`, s.zone.host.Addr), string(app))
		s.must(err)
		h.runUntilSuccess("curl -fs 127.0.0.1:8080")
		s.www = append(s.www, h)
	}
	addOperator(t, s.www...)
	return s
}

// guide returns the commands below a heading of the guide.
func (s *growingSite) guide(heading string) string {
	return strings.TrimSuffix(manualBlock(s.t, "three-servers.md#"+heading+"\n", "sh"), "\n")
}

// follow runs commands on h, and then the one for the other hosts that they print.
func (s *growingSite) follow(h *scratchHost, commands, input string) string {
	s.t.Helper()
	out, err := h.tryRun(withoutSudo+commands, input)
	s.must(err)
	if strings.Contains(out, "FAIL") || strings.Contains(out, "warning") {
		s.t.Errorf("a command reports a problem:\n%s", out)
	}
	if printed := regexp.MustCompile(`(?m)^  backhand apply.*`).FindString(out); printed != "" {
		s.t.Log(s.follow(h, printed, ""))
	}
	return out
}

func (s *growingSite) setUpFirstHost(flags string) {
	s.follow(s.www[0], "cat >roots.pem; "+s.guide("The first server")+flags+
		" --acme-directory https://ca.example.com:14000/dir --acme-ca roots.pem", s.caRoots)
	s.waitUntilHealthy(s.www[0])
}

// addHosts returns the output of setup.
func (s *growingSite) addHosts() string {
	s.follow(s.www[0], s.guide("Uploads"), "")
	provider := fmt.Sprintf("rfc2136 --dns-server %v --dns-key-name acme", s.zone.host.Addr)
	commands := "(umask 077; cat >dns.key); " + strings.Replace(s.guide("Adding hosts"), "cloudflare", provider, 1)
	s.www[0].expectUnchanged(withoutSudo+commands, "d3Jvbmc=", "DNS failover cannot")
	return s.follow(s.www[0], commands, wildcardTSIGKey)
}

func (l *certbotLab) waitUntilHealthy(hosts ...*scratchHost) {
	l.t.Helper()
	for _, h := range hosts {
		lab.Eventually(l.t, 2*time.Minute, func() error {
			out, err := h.tryRun("backhand doctor --for 1s; backhand status", "")
			// A busy test machine, or its hypervisor, may pause the agent.
			for _, m := range regexp.MustCompile(`(?m)^finding.*`).FindAllString(out, -1) {
				if !regexp.MustCompile(`paused|late|hypervisor steals`).MatchString(m) {
					return fmt.Errorf("%s:\n%s", h.name, out)
				}
			}
			return err
		})
	}
}

// resolve returns the sorted addresses of a name.
func (s *growingSite) resolve(name string) (addrs []string) {
	res, _, err := (&dns.Client{Net: "tcp"}).Exchange(new(dns.Msg).SetQuestion(name+".", dns.TypeA), s.zone.knot)
	if err != nil {
		return nil
	}
	for _, rr := range res.Answer {
		if a, ok := rr.(*dns.A); ok {
			addrs = append(addrs, a.A.String())
		}
	}
	slices.Sort(addrs)
	return addrs
}

func (s *growingSite) waitForRecords(name string, want ...string) {
	s.t.Helper()
	lab.Eventually(s.t, 2*time.Minute, func() error {
		if got := s.resolve(name); !slices.Equal(got, want) {
			return fmt.Errorf("%s has the addresses %v, want %v", name, got, want)
		}
		return nil
	})
}

// dialAny connects to a random address of a name, and tries no other.
func (s *growingSite) dialAny(ctx context.Context, from *lab.Host, name string) (net.Conn, error) {
	addrs := s.resolve(name)
	if len(addrs) == 0 {
		return nil, fmt.Errorf("%s has no address", name)
	}
	return from.Dial(ctx, "tcp", addrs[rand.IntN(len(addrs))]+":443")
}

// siteUser keeps cookies, but no connections.
type siteUser struct{ *http.Client }

func (s *growingSite) newUser(from *lab.Host) siteUser {
	jar, _ := cookiejar.New(nil) // it fails only for options
	return siteUser{&http.Client{Jar: jar, Timeout: time.Minute, Transport: &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return s.dialAny(ctx, from, "example.com") },
		TLSClientConfig:   &tls.Config{RootCAs: s.roots, InsecureSkipVerify: s.target.Load() != nil},
		DisableKeepAlives: true,
	}}}
}

// visit requests a path, with POST if there is a form. It returns the body and the serving host.
func (b siteUser) visit(path string, form url.Values) (body, host string, _ error) {
	req, _ := http.NewRequest(http.MethodGet, "https://www.example.com"+path, nil)
	if form != nil {
		req, _ = http.NewRequest(http.MethodPost, req.URL.String(), strings.NewReader(form.Encode()))
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	req.Header.Set("X-Forwarded-For", "10.0.0.1")
	req.Header.Set("X-Forwarded-Host", "forged.example.org")
	res, err := b.Do(req)
	if err != nil {
		return "", "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s from %q", path, res.Status, res.Header.Get("X-Host"))
	}
	return string(text), res.Header.Get("X-Host"), err
}

// startUsers sends a few requests per second until stop is called. Users keep logging in, all of
// them return to their accounts, and an editor uploads files that they fetch.
func (s *growingSite) startUsers() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		requests := 0
		expect := func(b siteUser, path string, form url.Values, want string) (host string) {
			body, host, err := b.visit(path, form)
			if err != nil || body != want {
				s.t.Errorf("%s: got %q, %v; want %q", path, body, err, want)
			}
			requests++
			return host
		}
		editor := s.newUser(s.visitor)
		expect(editor, "/admin/login", url.Values{"user": {"editor"}}, "")
		var users []siteUser
		for n := 0; ctx.Err() == nil && !s.t.Failed(); n++ {
			users = append(users, s.newUser(s.visitor))
			host := expect(users[n], "/login", url.Values{"user": {fmt.Sprint(n)}}, "")
			s.mu.Lock()
			s.servedBy[host]++
			s.mu.Unlock()
			for _, i := range []int{0, n, rand.IntN(n + 1)} {
				expect(users[i], "/account", nil, fmt.Sprint(i))
			}
			expect(editor, "/admin/upload", url.Values{"file": {fmt.Sprint(n, ".png")}}, "editor")
			expect(editor, "/account", nil, "editor")
			expect(users[n], fmt.Sprint("/uploads/", rand.IntN(n+1), ".png"), nil, "editor")
			time.Sleep(time.Second)
		}
		s.t.Logf("%d requests by %d users", requests, len(users))
	})
	stop = func() { cancel(); wg.Wait() }
	s.t.Cleanup(stop)
	s.waitForLogins(1)
	return stop
}

// waitForLogins waits until that many hosts have each served a few logins.
func (s *growingSite) waitForLogins(hosts int) {
	s.t.Helper()
	lab.Eventually(s.t, 2*time.Minute, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, h := range s.www[:hosts] {
			if s.servedBy[h.name] < 2 {
				return fmt.Errorf("logins by host: %v", s.servedBy)
			}
		}
		return nil
	})
}

// startNginx puts Debian's nginx before each application, with a page for its own host.
func (s *growingSite) startNginx() {
	for _, h := range s.www {
		_, err := h.tryRun(`cat >/etc/nginx/sites-available/default; mkdir /var/log/nginx; systemctl stop site
			systemd-run -E PHP_CLI_SERVER_WORKERS=4 php -q -S 127.0.0.1:8000 /srv/site.php; nginx`, `server {
			listen 8080;
			location / { include proxy_params; proxy_pass http://127.0.0.1:8000; }
			location = /local { allow 127.0.0.1; deny all; alias /etc/hosts; }
		}`)
		s.must(err)
		h.runUntilSuccess("curl -fs 127.0.0.1:8080")
	}
}

// checkNginx checks that each host's nginx takes a forwarded client for a stranger.
func (s *growingSite) checkNginx() {
	for _, h := range s.www {
		const get = "curl -s -o /dev/null -w '%{http_code} ' 127.0.0.1:8080/local"
		if got := h.run(get + "; " + get + " -H 'X-Forwarded-For: 192.88.99.1'"); strings.TrimSpace(got) != "200 403" {
			s.t.Errorf("%s: the host itself and a stranger get %s, want 200 and 403", h.name, got)
		}
		if out := h.run("backhand doctor --for 1s || true"); !strings.Contains(out, "listens on this host's other addresses") {
			s.t.Errorf("%s: doctor misses that clients can bypass the agent:\n%s", h.name, out)
		}
	}
}

func testGrowth(t *testing.T, deb string) {
	s := startGrowingSite(t, deb, "192.0.2.1")
	s.startNginx()
	s.setUpFirstHost("")
	stop := s.startUsers()
	s.addHosts()
	s.waitForRecords("example.com", "192.0.2.1", "198.51.100.1", "203.0.113.1")
	s.waitForLogins(3)
	s.waitUntilHealthy(s.www...)
	stop()
	s.checkNginx()

	s.www[0].run(`curl -fs -H "Host: localhost:8000" localhost/backhand/ | grep www3`) // as through ssh -L
	configure, _, _ := strings.Cut(s.guide("Notifications"), "sudo backhand doctor")
	s.follow(s.www[1], configure, "")

	// A drain would add 100 s of waiting for caches, which TestDNSFailover covers.
	s.www[1].setRentedAddress(netip.MustParseAddr("198.51.100.7"))
	s.waitForRecords("example.com", "192.0.2.1", "203.0.113.1")
	s.follow(s.www[1], strings.Replace(s.guide("Changing an address"), " --wait", "", 1), "")
	s.waitForRecords("example.com", "192.0.2.1", "198.51.100.7", "203.0.113.1")
	s.waitUntilHealthy(s.www...)
}

// startMockProxy behaves as Cloudflare documents for "Always Use HTTPS" and the SSL mode "Full". It
// sets its own headers, and passes on all others.
func (s *growingSite) startMockProxy() {
	s.target.Store(new("first.example.com"))
	forward := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			client, _, _ := net.SplitHostPort(r.In.RemoteAddr)
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Header = "https", r.In.Host, r.In.Header.Clone()
			r.Out.Header.Set("X-Forwarded-For", strings.Join(append(r.In.Header["X-Forwarded-For"], client), ","))
			r.Out.Header.Set("X-Forwarded-Proto", "https")
			r.Out.Header.Set("CF-Connecting-IP", client)
		},
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return s.dialAny(ctx, s.cdn, *s.target.Load())
			},
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true,
		},
		ErrorLog: log.New(io.Discard, "", 0),
	}
	redirect := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := strings.Cut(r.Host, ":")
		http.Redirect(w, r, "https://"+host+r.RequestURI, http.StatusMovedPermanently)
	})
	for port, handler := range map[string]http.Handler{":80": redirect, ":443": forward} {
		ln, err := s.cdn.Listen(s.t.Context(), "tcp", s.cdn.Addr.String()+port)
		s.must(err)
		server := &httptest.Server{Listener: ln, Config: &http.Server{Handler: handler, ErrorLog: forward.ErrorLog}}
		if port == ":443" {
			server.StartTLS()
		} else {
			server.Start()
		}
		s.t.Cleanup(func() { server.Config.Close() })
	}
}

func testGrowthBehindProxy(t *testing.T, deb string) {
	s := startGrowingSite(t, deb, "104.16.0.1")
	s.startMockProxy()
	s.setUpFirstHost(" --behind cloudflare")
	s.waitForResponse(s.www[0], "https://www.example.com/", "200") // with the CA's certificate
	s.expectVisitorsPassCrawler()

	stop := s.startUsers()
	out := s.addHosts()
	records := regexp.MustCompile(`(origin-\w+\.example\.com)  A  (\S+) .*\n  example.com  CNAME  origin-.*\n  www`).FindStringSubmatch(out)
	if records == nil {
		t.Fatalf("want the records to create:\n%s", out)
	}
	target := records[1]
	s.addRecord(target + ". 60 A " + records[2])
	s.target.Store(&target)
	s.waitForRecords(target, "192.0.2.1", "198.51.100.1", "203.0.113.1")
	s.waitForLogins(3)
	s.waitUntilHealthy(s.www...)
	stop()
	for range 12 {
		body, _, err := s.newUser(s.visitor).visit("/whoami", nil)
		if want := s.visitor.Addr.String() + " https www.example.com "; body != want {
			t.Fatalf("the application sees %q (%v), want %q", body, err, want)
		}
	}

	s.networks[2].Isolate(1)
	began := time.Now()
	s.waitForRecords(target, "192.0.2.1", "198.51.100.1")
	t.Logf("the dead host left DNS after %.1f s", time.Since(began).Seconds()) // TestDNSFailover limits that
	for range 12 {
		_, _, err := s.newUser(s.visitor).visit("/", nil)
		s.must(err)
	}
	s.www[0].runUntilSuccess("backhand events | grep 'www3.*removed 203.0.113.1'")

	s.www[2].run("systemctl disable --now backhand; rm -r /etc/backhand/* /var/lib/backhand/*")
	s.www[2].setRentedAddress(netip.MustParseAddr("203.0.113.7"))
	s.networks[2].Rejoin(1)
	s.follow(s.www[0], s.guide("Replacing a dead host"), "")
	s.waitForRecords(target, "192.0.2.1", "198.51.100.1", "203.0.113.7")
	s.waitUntilHealthy(s.www...)
}

func (s *growingSite) addRecord(text string) {
	rr, err := dns.NewRR(text)
	s.must(err)
	update := new(dns.Msg).SetUpdate("example.com.")
	update.Insert([]dns.RR{rr})
	update.SetTsig("acme.", dns.HmacSHA256, 300, time.Now().Unix())
	client := &dns.Client{Net: "tcp", TsigSecret: map[string]string{"acme.": wildcardTSIGKey}}
	_, _, err = client.Exchange(update, s.zone.knot)
	s.must(err)
}

// expectVisitorsPassCrawler floods the site, and requires that visitors wait much less than the
// crawler. In one queue, as without the clients' addresses, both would wait equally long.
func (s *growingSite) expectVisitorsPassCrawler() {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	var waited, requests atomic.Int64
	for range 60 {
		wg.Go(func() {
			for b := s.newUser(s.crawler); ctx.Err() == nil; {
				began := time.Now()
				_, _, _ = b.visit(fmt.Sprint("/article/", rand.Int()), nil) // it may be refused
				waited.Add(int64(time.Since(began)))
				requests.Add(1)
			}
		})
	}
	visitor := s.newUser(s.visitor)
	lab.Eventually(s.t, 2*time.Minute, func() error {
		const visits = 5
		waited.Store(0)
		requests.Store(0)
		began := time.Now()
		for range visits {
			if _, _, err := visitor.visit("/article/news", nil); err != nil {
				return err
			}
		}
		own, crawler := time.Since(began)/visits, time.Duration(waited.Load()/max(requests.Load(), 1))
		if own > crawler/3 {
			return fmt.Errorf("visitors wait %v, and the crawler %v", own, crawler)
		}
		s.t.Logf("visitors wait %v, and the crawler %v", own, crawler)
		return nil
	})
}
