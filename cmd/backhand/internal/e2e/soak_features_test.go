//go:build long && linux

package e2e

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// featuresHost is the host name of the site whose routes use the optional features in the soak and
// memory tests.
const featuresHost = "features.test"

// featureSettings holds the [proxy] settings that the optional features need.
const featureSettings = `trusted_proxies = ["127.0.0.0/8", "cloudflare"]
real_ip_header = "Forwarded"
`

// featureRules holds a route's access rules, which admit requests that have the headers from
// addFeatureHeaders. The rules need the files from writeFeatureFiles, and a farm "auth" that is
// served by serveSoakAuth.
const featureRules = `deny = ["{dir}/denied"]
keep_copies = "1h"
allow = ["10.0.0.0/8"]
rate = "1000/s"
burst = 2000
rate_by = "header:Forwarded"
rate_scope = "cluster"
rate_headers = true
request_headers = { X-Request-Id = "{id}", Client-Cert = "{client_cert}", "Sec-Fetch-*" = "", User-Agent = { regex = "^Go", replace = "go" } }
response_headers = { X-Client = "{client}" }
max_body = "10MiB"
response_head = "5m"
error_pages = { 4xx = "{dir}/error.html", 5xx = "{dir}/error.html" }
intercept_errors = [404, "5xx"]
compress = true
compress_types = ["*/*"]
compress_min_size = "500B"
retry_on = [503]
error_on = [503]
hedge = true
when_empty = "any"
[route.forward_auth]
url = "http://auth/verify"
copy_headers = ["Remote-User"]
login = "/login?to={uri}"
request_headers = { X-Site = "{host}" }
timeout = "5m"
chain = ["auto"]
allow_ambiguous_paths = true
`

// soakFeatureRoutes holds the front's routes for featuresHost. {port} stands for its TLS
// port.
const soakFeatureRoutes = `[[route]]
name = "features"
host = "features.test"
farm = "h1"
chain = ["bySession", "byAge 6b", "byRandom", "addSession"]
` + featureRules + `[[route]]
host = "features.test"
path = "/prefix"
to = "http://h2c/"
chain = ["bySession", "byAge 6b", "byRandom", "addSession after=session"]
buffer = true
sticky = true
long_poll = false
hold = "2s"
retry_404 = true
rewrite_location = "always"
[[route]]
host = "features.test"
host_regex = '^features\.'
path_regex = '^/captures/(.*)'
to = "http://h1/{path.1}"
[[route]]
host = "features.test"
path = "/copies"
farm = "h1"
inherit = false
keep_copies = "1h"
sitemap = "/copies/sitemap.xml"
[[route]]
host = "features.test"
path = "/split"
split = { h1 = 50, h2c = 50 }
to = "/"
[[route]]
host = "features.test"
files = ["*.bak"]
inherit = false
when = 'method == "GET"'
answer = 404
error_pages = { 404 = "{dir}/error.html" }
[[route]]
host = "features.test"
path = "/robots.txt"
inherit = false
answer = 200
body = "User-agent: *\n"
content_type = "text/plain"
[[route]]
host = "features.test"
path = "/loop"
inherit = false
redirect = "/loop"
[[route]]
host = "features.test"
path = "/password"
inherit = false
users = "{dir}/users"
answer = 204
[[route]]
host = "features.test"
path = "/certificate"
inherit = false
listen = [{port}]
client_cert = true
answer = 204
`

// featureDNSFailover returns a [dns_failover] table whose resolver is down. The agent probes its
// own listener as if that were another host.
func featureDNSFailover(h *installation) string {
	return fmt.Sprintf("[dns_failover]\nnames = [%q]\nhosts = { %s = '::1', other = '{host}' }\nresolvers = [%q]\n",
		featuresHost, h.name, h.addr)
}

// startHealthPort serves a health page on its own port, and returns the settings that check it.
func startHealthPort(t *testing.T) string {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.Config.Protocols = cleartextProtocols()
	s.Start()
	t.Cleanup(s.Close)
	port := s.Listener.Addr().(*net.TCPAddr).Port
	return fmt.Sprintf("check = '/health'\ncheck_port = %d\ncheck_timeout = '10s'\ncheck_interval = '5s'\n", port)
}

// writeFeatureFiles writes the files that the optional features read. Each value of generation
// gives a different deny list.
func writeFeatureFiles(h *installation, generation int) {
	var denied strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&denied, "11.%d.%d.%d\n", generation%256, i>>7, i<<1&255|1)
	}
	for name, text := range map[string]string{
		"denied":     denied.String(),
		"error.html": strings.Repeat("<p>Sorry.</p>\n", 5000),
		"users":      "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n", // the password is "secret"
	} {
		path := filepath.Join(h.dir, name) // renamed, because a running agent rereads it at any time
		h.must(os.WriteFile(path+".new", []byte(text), 0o600))
		h.must(os.Rename(path+".new", path))
	}
}

// soakAuthPage is the body with which the authentication service rejects a request.
var soakAuthPage = make([]byte, 600_000)

// serveSoakAuth is an authentication service that admits requests with a session cookie.
func serveSoakAuth(w http.ResponseWriter, r *http.Request) {
	if _, err := r.Cookie("session"); err != nil {
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = w.Write(soakAuthPage)
		return
	}
	w.Header().Set("Remote-User", "ann")
	w.Header().Set("Set-Cookie", "session=renewed")
}

// addFeatureHeaders sets headers that give a request a random client address and a session cookie,
// and ask for a compressed response.
func addFeatureHeaders(h http.Header) http.Header {
	h.Set("Forwarded", fmt.Sprintf("for=10.%d.%d.%d;proto=https", rand.N(256), rand.N(256), rand.N(256)))
	h.Set("Cookie", "session=1")
	h.Set("Accept-Encoding", []string{"gzip", "zstd"}[rand.N(2)])
	return h
}

// readDecoded reads the body of res from r, and decompresses it.
func readDecoded(res *http.Response, r io.Reader) (_ []byte, err error) {
	switch coding := res.Header.Get("Content-Encoding"); {
	case res.Request.Method == http.MethodHead:
	case coding == "gzip":
		r, err = gzip.NewReader(r)
		if err != nil {
			return nil, err
		}
	case coding == "zstd":
		d, _ := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
		defer d.Close()
		r = d
	}
	return io.ReadAll(r)
}

// requestLocalResponse sends a request that the front answers itself instead of forwarding
// it.
func (s *soakSession) requestLocalResponse(ctx context.Context, _ string) error {
	requests := []struct {
		path, header, value string
		status              int
	}{
		{"/", "Forwarded", "for=192.0.2.1", 403},
		{"/", "Cookie", "", 401},
		{"/", "Sec-Fetch-Mode", "navigate", 302},
		{"/a.bak", "Cookie", "", 404},
		{"/robots.txt", "Cookie", "", 200},
		{"/loop", "Cookie", "", 308},
		{"/password", "Authorization", "Basic YW5uOnNlY3JldA==", 204},
		{"/password", "Authorization", "Basic YW5uOndyb25n", 401},
		{"/certificate", "Cookie", "", 403},
	}
	r := requests[rand.N(len(requests))]
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+r.path, nil)
	if err != nil {
		return err
	}
	req.Host = featuresHost
	addFeatureHeaders(req.Header).Del("Cookie")
	req.Header.Set("Sec-Fetch-Mode", "cors")
	req.Header.Set(r.header, r.value)
	res, err := s.http.Transport.RoundTrip(req) // follows no redirect
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if _, err := io.Copy(io.Discard, res.Body); err != nil || res.StatusCode != r.status {
		return fmt.Errorf("%+v: got %s, %v", r, res.Status, err)
	}
	return nil
}

// serveCopiedPage serves a public page, unless its client asks for an error or a removal.
func serveCopiedPage(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/html")
	if status, err := strconv.Atoi(r.Header.Get("X-Status")); err == nil {
		w.WriteHeader(status)
	}
	fmt.Fprint(w, strings.Repeat(r.URL.Path, 5000))
}

// requestCopiedPage requests a page whose copy is made, served and discarded all the time.
func (s *soakSession) requestCopiedPage(ctx context.Context, _ string) error {
	path := fmt.Sprint("/copies/", rand.N(5))
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+path, nil)
	if err != nil {
		return err
	}
	req.Host = featuresHost
	addFeatureHeaders(req.Header).Set("Accept", "text/html")
	req.Header.Set("X-Status", []string{"200", "200", "200", "200", "200", "200", "500", "410"}[rand.N(8)])
	res, err := s.http.Transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := readDecoded(res, res.Body)
	if err != nil || !strings.HasPrefix(string(body), strings.Repeat(path, 5000)) {
		return fmt.Errorf("%s: got %s with %d bytes, %v", path, res.Status, len(body), err)
	}
	return nil
}

// The soak test must use every route setting, or a leak in a feature could go unnoticed. This test
// takes the list of settings from contrib/docs/reference/configuration.md. A test in package config
// checks that the list is complete.
func TestSoakUsesEveryRouteSetting(t *testing.T) {
	reference, err := os.ReadFile(repository + "/contrib/docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	_, routes, _ := strings.Cut(string(reference), "\n## `[[route]]`\n")
	routes, _, _ = strings.Cut(routes, "\n## ")
	settings := regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(routes, -1)
	if !slices.ContainsFunc(settings, func(m []string) bool { return m[1] == "copy_headers" }) {
		t.Fatalf("found only the settings %q", settings)
	}
	for _, m := range settings {
		if !strings.Contains(soakFeatureRoutes, "\n"+m[1]+" = ") && !strings.Contains(soakFeatureRoutes, "[route."+m[1]+"]") {
			t.Errorf("add the route setting %s to soakFeatureRoutes", m[1])
		}
	}
}
