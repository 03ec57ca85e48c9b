package urlcheck

import (
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/doctor"
	"backhand/gossip/text/human"
)

// testOptions returns options with a fake resolver. The resolver knows example.com, which
// httptest's certificate covers, as well as other.test and half.test.
func testOptions() Options {
	loopback := netip.MustParseAddr("127.0.0.1")
	return Options{
		Timeout: time.Minute,
		Lookup: func(_ context.Context, _, host string) ([]netip.Addr, error) {
			switch host {
			case "example.com", "other.test":
				return []netip.Addr{loopback}, nil
			case "half.test":
				return []netip.Addr{netip.MustParseAddr("127.0.0.2"), loopback}, nil
			}
			return nil, &net.DNSError{IsNotFound: true}
		},
		Trace: func(context.Context, string) (control.CheckResult, error) { return control.CheckResult{}, nil },
	}
}

func run(t *testing.T, target string, opt Options) (*doctor.Report, string) {
	t.Helper()
	u, err := ParseURL(target)
	if err != nil {
		t.Fatal(err)
	}
	report := Run(t.Context(), u, opt)
	var text strings.Builder
	if err := report.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	return report, text.String()
}

func serveSite(w http.ResponseWriter, r *http.Request) {
	redirect := func(to string) {
		w.Header().Set("Location", to)
		w.WriteHeader(http.StatusFound)
	}
	switch r.URL.Path {
	case "/to":
		redirect(r.URL.Query().Get("url"))
	case "/self":
		redirect("/self")
	case "/ping":
		redirect("/pong")
	case "/pong":
		redirect("/ping")
	case "/grow":
		redirect("/grow?" + r.URL.RawQuery + "x")
	case "/cookie", "/cookie-loop":
		if _, err := r.Cookie("seen"); err != nil || r.URL.Path == "/cookie-loop" {
			http.SetCookie(w, &http.Cookie{Name: "seen", Value: "1"})
			redirect(r.URL.Path)
		}
	case "/down":
		http.Error(w, "down\x1b[2J\u202e\r\nok  forged", http.StatusServiceUnavailable)
	case "/private":
		if _, password, _ := r.BasicAuth(); password != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	case "/cut":
		w.Header().Set("Content-Length", "10")
		fmt.Fprint(w, "12345")
	case "/large":
		_, _ = w.Write(make([]byte, 2*maxBodyBytes))
	case "/events":
		w.Header().Set("Content-Type", "text/event-stream")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	case "/hang":
		<-r.Context().Done()
	}
}

func startSite(t *testing.T, secure bool) (s *httptest.Server, port string) {
	s = httptest.NewUnstartedServer(http.HandlerFunc(serveSite))
	s.Config.ErrorLog, s.EnableHTTP2 = log.New(io.Discard, "", 0), secure
	if secure {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s, s.URL[strings.LastIndex(s.URL, ":"):]
}

func TestRunNamesTheFailingStep(t *testing.T) {
	plain, port := startSite(t, false)
	secure, tlsPort := startSite(t, true)
	other, _ := startSite(t, false)
	site, login := "https://example.com"+tlsPort, "http://ann:secret@example.com"+port
	opt := testOptions()
	opt.Roots = x509.NewCertPool()
	opt.Roots.AddCert(secure.Certificate())
	for _, c := range []struct {
		url    string
		failed int
		want   string
	}{
		{site, 0, `(?s)ok +dns.*ok +connection.*ok +tls.*ok +certificate.*note +route.*200 OK.*succeeded`},
		{plain.URL + "/to?url=" + site, 0, `(?s)ok +redirect +302.*ok +tls.*succeeded`},
		{site + "/to?url=" + plain.URL, 0, `note +redirect .*not encrypted`},
		{site + "/cookie", 0, `succeeded`},
		{site + "/large", 0, `succeeded`},
		{site + "/events", 0, `succeeded`},
		{plain.URL + "/?q=a b", 0, `q=a%20b returned 200`},
		{"http://half.test" + port, 0, `note +connection .*127.0.0.2.*refused`},
		{"http://missing.test", 1, `FAIL +dns .*add an A`},
		{"http://127.0.0.2" + port, 1, `FAIL +connection .*refused.*\[\[listen`},
		{"https://example.com" + port, 1, `FAIL +tls .*does not speak TLS`},
		{"https://other.test" + tlsPort, 1, `FAIL +certificate .*for this name`},
		{site + "/self", 1, `FAIL +redirect +redirect loop.*X-Forwarded-Proto`},
		{site + "/ping", 1, `FAIL +redirect +redirect loop.*conflicting`},
		{site + "/cookie-loop", 1, `FAIL +redirect +redirect loop`},
		{plain.URL + "/grow", 1, `FAIL +redirect +more than 20`},
		{site + "/to?url=file:///etc/passwd", 1, `FAIL +redirect .*invalid location`},
		{site + "/to", 1, `FAIL +redirect .*invalid location`},
		{site + "/down", 1, `FAIL +response +503 .*down.*forged`},
		{plain.URL + "/cut", 1, `FAIL +response +200 OK, but the body ends after 5`},
		{login + "/to?url=/private", 0, `succeeded`},
		{login + "/to?url=http://other.test" + port + "/private", 1, `FAIL +response +401`},
		{login + "/to?url=" + site + "/private", 1, `FAIL +response +401`},
		{"http://ann:secret@" + plain.URL[len("http://"):] + "/to?url=" + other.URL + "/private", 1, `FAIL +response +401`},
	} {
		report, text := run(t, c.url, opt)
		if report.Failed != c.failed || !regexp.MustCompile(c.want).MatchString(text) {
			t.Errorf("%s: %d checks failed, want %d and %s:\n%s", c.url, report.Failed, c.failed, c.want, text)
		}
		if strings.ContainsAny(text, "\x1b\r\u202e") || strings.Contains(text, "secret") || strings.Contains(text, "\nok  forged") {
			t.Errorf("%s: unsafe output %q", c.url, text)
		}
	}

	if _, text := run(t, site, testOptions()); !strings.Contains(text, "--ca") {
		t.Errorf("unknown CA:\n%s", text)
	}
	opt.Timeout = 50 * time.Millisecond
	if report, text := run(t, plain.URL+"/hang", opt); report.Failed != 1 {
		t.Errorf("hanging server:\n%s", text)
	}
}

func TestResolveAppliesOnlyToTheFirstHost(t *testing.T) {
	_, port := startSite(t, false)
	opt := testOptions()
	opt.Resolve = netip.MustParseAddr("127.0.0.1")
	_, text := run(t, "http://new.test"+port+"/to?url=http://missing.test"+port, opt)
	if !regexp.MustCompile(`(?s)ok +redirect.*FAIL +dns +missing.test`).MatchString(text) {
		t.Error(text)
	}
}

func TestCredentialsFollowOnlyAnUpgradeToHTTPS(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"http://a.test", "https://a.test/x"}:      true,
		{"https://a.test", "https://A.test:443"}:   true,
		{"https://a.test", "http://a.test"}:        false,
		{"https://a.test", "http://a.test:443"}:    false,
		{"https://a.test", "https://www.a.test"}:   false,
		{"http://a.test:8080", "https://a.test/x"}: false,
	} {
		from, _ := ParseURL(pair[0])
		to, _ := ParseURL(pair[1])
		if got := (&checker{start: from}).maySendCredentials(to); got != want {
			t.Errorf("%v: got %v", pair, got)
		}
	}
}

func FuzzRedirect(f *testing.F) {
	for _, seed := range []string{"/a", "//u:p@b.test:0", "?\xff b#c", "HTTP://[::1%25x]", "ftp://a", "\x1b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, location string) {
		c := &checker{}
		next := c.checkRedirect(&url.URL{Scheme: "https", Host: "a.test", Path: "/"},
			&response{status: http.StatusFound, location: location}, 0)
		if next != nil && (next.User != nil || next.Hostname() == "" || !strings.HasPrefix(next.Scheme, "http")) {
			t.Errorf("follows %#v", next)
		}
		if text := c.report.Checks[0].Text; text != human.Printable(text) || (next == nil) != (c.report.Failed == 1) {
			t.Errorf("reports %+v", c.report)
		}
	})
}
