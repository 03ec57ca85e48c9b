package agent

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/process/component/componenttest"
)

// exampleCases lists requests and their expected responses for each example configuration in
// contrib/examples/fronts. Each entry has this form:
//
//	METHOD URL | HEADER ... => text in the response | !text not in the response
//
// The test's web servers respond with the name of their farm, the request target and the request
// headers. They prefix each header with ">", so ">Host: a" means that the server received "Host:
// a".
var exampleCases = map[string][]string{
	"club": {
		"GET http://cloud.example.org/a => 308 | Location: https://cloud.example.org:443/a",
		"GET http://cloud.example.org/.well-known/acme-challenge/t => acme /t",
		"GET https://cloud.example.org/ => 403 | Strict-Transport-Security",
		"GET https://cloud.example.org/ | Certificate: stranger => 403",
		"GET https://cloud.example.org/.well-known/acme-challenge/t | Certificate: stranger => acme /t",
		"GET https://cloud.example.org/ | Certificate: member => cloud / | >X-Forwarded-Port: 443",
		"GET https://cloud.example.org/ | TLS: 1.2 => protocol version",
	},
	"discourse": {
		"GET http://forum/ => discourse / | >X-Request-Start: t=",
		"GET http://forum/backups/a => 404",
		"GET http://forum/letter_avatar_proxy/a | Cookie: s=1 => to /a | >Host: avatars.example.net | !Cookie | !Forwarded-For | !forum",
	},
	"erp": {
		"GET https://erp.example.com/ | TLS: 1.2 => frontend /",
		"GET https://joe:secret@erp.example.com/backhand/metrics => 200 | backhand_",
		"GET https://erp.example.com/backhand/metrics => 401 | Www-Authenticate: Basic", // on the same connection
		"GET http://joe:secret@erp.example.com/backhand/ => 403",
	},
	"gitlab": {
		"GET http://git/a => 301 | Location: https://git:443/a",
		"POST https://git/upload | Expect: 100-continue => 413",
		"POST https://git/a.git/git-receive-pack | Expect: 100-continue => workhorse /a.git",
	},
	"jupyterhub": {
		"GET http://hub.example.org/ => 302",
		"GET https://hub.example.org/ => hub / | Strict-Transport-Security",
		"GET http://hub.example.org/.well-known/acme-challenge/t => files /",
	},
	"keycloak": {
		"GET https://id:1443/auth => keycloak /auth | >X-Forwarded-Port: 1443 | KC_ROUTE=",
		"GET https://id:1443/auth/a.php => 403",
	},
	"maps": {
		"GET https://www.maps.example/api/0.6/map | User-Agent: A Scraper => 403",
		"GET https://www.maps.example/api/0.5/map => 410",
		"GET https://www.maps.example/api/0.6/changeset/1/upload => backend / | >X-Request-Id",
		"GET https://www.maps.example/api/0.6/changeset/1/download => own /",
		"GET https://www.maps.example/assets/a => own / | >X-Request-Id | Cache-Control: max-age",
		"GET https://www.maps.example/wiki/A?b => 308 | Location: https://wiki.maps.example/A?b",
		"GET https://www.maps-uk.example/a => 301 | Location: https://www.maps.example/a",
	},
	"mod-backhand": {"GET http://www/ => web /", "GET http://www/cgi-bin/a => web /cgi-bin/a"},
	"nextcloud": {
		"PUT http://cloud/a => 308",
		"PROPFIND https://cloud/.well-known/carddav => 301 | Location: /remote.php/dav/",
	},
	"odoo": {
		"GET https://old.example.com/a => 308 | Location: https://erp.example.com/a | Strict-Transport-Security",
		"GET https://erp.example.com/ => Set-Cookie: session=1; Secure; SameSite=Lax",
	},
	"package-registry": {
		"GET http://packages:8080/a => 308 | Location: https://packages/a",
		"PUT http://packages:8080/api/v1/packages/new | X-Forwarded-Proto: https | Times: 40 => 429 | Retry-After | Content-Security-Policy",
		"GET http://packages:8080/api/v1/packages/new | X-Forwarded-Proto: https => app / | Access-Control-Allow-Origin: *",
	},
	"sentry": {
		"GET http://sentry/api/1/store => relay / | >X-Request-Id | Content-Disposition",
		"GET http://sentry/_assets/a => sentry /_static/dist/sentry/a | >X-Request-Id | !Content-Disposition",
	},
	"synapse": {
		"GET https://matrix.example.com/_matrix/a => synapse /_matrix/a",
		"GET https://matrix.example.com/_synapse/admin => 404",
		"GET https://matrix.example.com:8448/_synapse/admin => synapse /",
		"GET https://example.com/.well-known/matrix/client => files / | Access-Control-Allow-Origin",
	},
	"wordpress": {
		"POST https://blog/wp-login.php | Times: 20 => 429",
		"GET https://blog/.well-known/a => wordpress /wordpress/.well-known/a | X-Frame-Options",
		"GET https://blog/wp-login.php/.git/config => 403",
		"GET https://blog/wp-content/uploads/a.php/b => 403",
		"GET https://blog/backhand/metrics => 200 | !Permissions-Policy",
	},
}

func TestExampleLoadBalancerConfigs(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("../contrib/examples/fronts/*.toml")
	if len(files) != len(exampleCases) {
		t.Fatalf("found %d examples, but expectations for %d", len(files), len(exampleCases))
	}
	for name, list := range exampleCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := startExample(t, name)
			for _, major := range []int{1, 2} {
				for _, wish := range list {
					ask, want, _ := strings.Cut(wish, " => ")
					got := e.send(major, ask)
					for part := range strings.SplitSeq(want, " | ") {
						if len(part) == len("200") {
							part = fmt.Sprintf("HTTP/%d.%d %s", major, 2-major, part)
						}
						if text, not := strings.CutPrefix(part, "!"); strings.Contains(got, text) == not {
							t.Errorf("%s over HTTP/%d: want %q:\n%.900s", ask, major, part, got)
						}
					}
				}
			}
		})
	}
}

func TestReloadOfAccessRules(t *testing.T) {
	e := startExample(t, "club")
	const ask = "GET https://cloud.example.org/ | Certificate: member"
	e.writeConfig(strings.Replace(e.text, "client_cert = true", `users = "/no/such/users"`, 1))
	if err := e.Reload(); err == nil || !strings.Contains(e.send(2, ask), "cloud /") {
		t.Errorf("a reload that would lock everybody out: got %v, want an error and the old rules", err)
	}
	other := t.TempDir()
	componenttest.NewCA(t).Write(t, other, "other", 1)
	e.writeConfig(regexp.MustCompile(`client_ca = .*`).ReplaceAllString(e.text, fmt.Sprintf("client_ca = %q", other+"/ca.pem")))
	if err := e.Reload(); err != nil || !strings.Contains(e.send(2, ask), "403 Forbidden") {
		t.Errorf("a removed CA is still trusted on an open connection: %v", err)
	}
}

// frontExample is an agent that runs an example, adapted to the test's listeners, members and
// files.
type frontExample struct {
	*fixture
	text    string
	ports   map[string]string // addresses, by the port in the example
	certs   map[string]tls.Certificate
	clients map[string]*http.Transport
}

func startExample(t *testing.T, name string) *frontExample {
	dir, ca := t.TempDir(), componenttest.NewCA(t)
	ca.Write(t, dir, "front", 1, "example.com", "*.example.com", "example.org", "*.example.org")
	file, err := os.ReadFile("../contrib/examples/fronts/" + name + ".toml")
	if err == nil {
		err = os.WriteFile(dir+"/users", []byte("joe:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	e := &frontExample{ports: map[string]string{}, clients: map[string]*http.Transport{}, certs: map[string]tls.Certificate{
		"member": ca.Pair(t, "ecdsa", 2, "joe").Pair, "stranger": componenttest.NewCA(t).Pair(t, "ecdsa", 3, "joe").Pair,
	}}
	e.text = strings.ReplaceAll(string(file), `["auto"]`, `[{ cert = "/etc/backhand/front.pem", key = "/etc/backhand/front.key" }]`)
	e.text = strings.NewReplacer("/etc/backhand/clients.pem", dir+"/ca.pem", "/etc/backhand", dir, `allow = ["10.`, `allow = ["127.`).Replace(e.text)
	change := func(pattern string, by func(m []string) string) {
		re := regexp.MustCompile("(?m)" + pattern)
		e.text = re.ReplaceAllStringFunc(e.text, func(s string) string { return by(re.FindStringSubmatch(s)) })
	}
	change(`^\[(acme|gossip|node|log)\]\n(.+\n)*|^(cluster|ca|server_name|forward_down) =.*`, func([]string) string { return "" })
	change(`\$\{\w+:-(.*)\}`, func(m []string) string { return m[1] })
	farm := ""
	change(`^(?:name|farm) = "(.*)"|(url|origin) = "(?:unix:[^"]*|\w+://[^/"]*)`, func(m []string) string {
		if m[1] != "" {
			farm = m[1]
			return m[0]
		}
		return m[2] + ` = "` + startEchoMember(t, farm)
	})
	change(`^to = "https://[^/]*`, func([]string) string { return `to = "` + startEchoMember(t, "to") })
	// Use a random loopback IP address, so that other tests do not compete for its ports.
	own := fmt.Sprintf("127.77.%d.%d:0", rand.N(250), 1+rand.N(250))
	var held []net.Listener // keep them open so that no port is assigned twice
	change(`^address = ":(\d+)"`, func(m []string) string {
		ln, err := net.Listen("tcp", own)
		if err != nil {
			t.Fatal(err)
		}
		held, e.ports[m[1]] = append(held, ln), ln.Addr().String()
		return fmt.Sprintf("address = %q", ln.Addr())
	})
	change(`^listen = (\d+)`, func(m []string) string { return "listen = " + portOfAddr(e.ports[m[1]]) })
	e.fixture = prepareAgent(t, "")
	e.text = fmt.Sprintf("cluster = \"test\"\n[node]\naddress = %q\nstate_dir = %q\n%s", held[0].Addr(), e.dir, e.text)
	e.writeConfig(e.text)
	for _, ln := range held {
		_ = ln.Close()
	}
	if err := e.open(Options{}); err != nil {
		t.Fatal(err)
	}
	e.run()
	e.eventually(func() error {
		for _, f := range e.snapshot.Load().Farms {
			if len(f.Candidates) == 0 {
				return fmt.Errorf("the farm %s has no candidate", f.Name)
			}
		}
		return nil
	})
	return e
}

func startEchoMember(t *testing.T, farm string) (url string) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Set-Cookie", "session=1")
		w.Header().Set("Content-Disposition", "inline")
		fmt.Fprintf(w, "%s %s\n>Host: %s\n", farm, r.RequestURI, r.Host)
		for name, values := range r.Header {
			fmt.Fprintf(w, ">%s: %s\n", name, strings.Join(values, ", "))
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// send sends a request over the given major HTTP version, and returns the response or the error as
// text. The request has the form "METHOD URL | HEADER ...". Some headers control the test client:
// Certificate and TLS configure the connection, Times repeats the request, and Expect makes it
// declare a body of 30 MiB.
func (e *frontExample) send(major int, question string) string {
	parts := strings.Split(question, " | ")
	method, url, _ := strings.Cut(parts[0], " ")
	req, err := http.NewRequestWithContext(e.t.Context(), method, url, nil)
	if err != nil {
		e.t.Fatal(err)
	}
	for _, field := range parts[1:] {
		name, value, _ := strings.Cut(field, ": ")
		req.Header.Set(name, value)
	}
	if password, ok := req.URL.User.Password(); ok {
		req.SetBasicAuth(req.URL.User.Username(), password)
	}
	if req.Header.Get("Expect") != "" {
		req.Body, req.ContentLength, req.Close = io.NopCloser(strings.NewReader("never asked for")), 30<<20, true
	}
	times, answer := 1, []byte{}
	_, _ = fmt.Sscan(req.Header.Get("Times"), &times)
	for ; times > 0 && !strings.Contains(string(answer), "Retry-After"); times-- {
		res, err := e.transport(major, req.Header.Get("Certificate"), req.Header.Get("TLS")).RoundTrip(req)
		if err == nil {
			answer, err = httputil.DumpResponse(res, true)
		}
		if err != nil {
			return err.Error()
		}
	}
	return strings.ReplaceAll(string(answer), ":"+portOfAddr(e.ports["443"])+"/a", ":443/a")
}

func (e *frontExample) transport(major int, cert, version string) *http.Transport {
	key := fmt.Sprint(major, cert, version)
	if e.clients[key] != nil {
		return e.clients[key]
	}
	tr := &http.Transport{
		Protocols: new(http.Protocols), ExpectContinueTimeout: time.Minute, ResponseHeaderTimeout: time.Minute,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, e.ports[portOfAddr(addr)])
		},
		TLSClientConfig: &tls.Config{
			InsecureSkipVerify: true, MaxVersion: map[string]uint16{"1.2": tls.VersionTLS12}[version],
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return new(e.certs[cert]), nil },
		},
	}
	tr.Protocols.SetHTTP1(major == 1)
	tr.Protocols.SetHTTP2(major == 2)
	tr.Protocols.SetUnencryptedHTTP2(major == 2)
	e.t.Cleanup(tr.CloseIdleConnections)
	e.clients[key] = tr
	return tr
}
