package setup

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/healthcheck"
)

func TestSetupWritesOnlyChecksThatPass(t *testing.T) {
	type pages = map[string]int
	const timeout = `check_timeout = "10s"`
	const root, slow, flaky, json = "127.0.0.1:8080/", -1, -2, -3
	const others, withoutHTTPS = "*", "http"
	for name, c := range map[string]struct {
		sites string
		pages pages
		want  string
	}{
		"home page":         {"", pages{root: 200}, `check = "/"`},
		"API":               {"", pages{root: 401, root + "healthz": 204}, `check = "/healthz"`},
		"health page":       {"", pages{root: 200, root + "up": 200}, `check = "/up"`},
		"catch-all":         {"", pages{others: 200}, `check = "/"`},
		"catch-all and API": {"", pages{others: 200, root + "healthz": json}, `check = "/healthz"`},
		"login everywhere":  {"", pages{others: 302}, `check = "/"`},
		"force_ssl":         {"", pages{withoutHTTPS: 301, root: 200, root + "up": 200}, `check = "/up"`},
		"force_ssl, broken": {"", pages{withoutHTTPS: 302, others: 500}, ""},
		"login":             {"", pages{root: 302}, `check = "/"`},
		"allowed hosts":     {"", pages{root: 400, "localhost/": 200}, `check = "/"check_host = "localhost"`},
		"virtual host":      {"a www.a", pages{root: 200, "a/": 302, "www.a/": 200}, `check = "/"check_host = "www.a"`},
		"only default site": {"a", pages{root: 200, "a/": 502}, ""},
		"several sites":     {"a b", pages{"a/": 200, "b/": 200}, ""},
		"redirect to HTTPS": {"", pages{root: 301}, ""},
		"slow":              {"", pages{root: slow}, `check = "/"`},
		"slow health page":  {"", pages{root + "health": slow}, ""},
		"flaky":             {"", pages{root: flaky}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int32
			serve := func(conn net.Conn) {
				defer conn.Close()
				r, err := http.ReadRequest(bufio.NewReader(conn))
				if err != nil {
					return
				}
				status, header := cmp.Or(c.pages[r.Host+r.URL.Path], c.pages[others], 404), "Content-Type: text/html"
				if c.pages[withoutHTTPS] != 0 && r.Header.Get("X-Forwarded-Proto") != "https" {
					status, header = c.pages[withoutHTTPS], "Location: https://"+r.Host+r.URL.Path
				}
				switch status {
				case json:
					status, header = 200, "Content-Type: application/json"
				case slow:
					time.Sleep(900 * time.Millisecond)
					status = 200
				case flaky:
					status = []int{500, 200}[requests.Add(1)%2]
				}
				fmt.Fprintf(conn, "HTTP/1.1 %d X\r\nContent-Length: 0\r\n%s\r\n\r\n", status, header)
			}
			origin := healthcheck.Config{URL: &url.URL{Scheme: "http", Host: "127.0.0.1:8080"}}
			origin.Dial = func(context.Context, string, string) (net.Conn, error) {
				client, server := net.Pipe()
				go serve(server)
				return client, nil
			}
			check, got := findCheck(t.Context(), origin, strings.Fields(c.sites)), ""
			for line := range strings.Lines(hostConfig{Origin: DefaultOriginURL, Check: check}.TOML()) {
				if strings.HasPrefix(line, "check") {
					got += strings.TrimSpace(line)
				}
			}
			if before, after, found := strings.Cut(got, `check_interval = "30s"`); found == (check.Path == "/" && got != "") {
				got = before + after
			} else {
				t.Errorf("%s: the file has %q, want check_interval only with the home page", name, got)
			}
			isHealthPage := got != "" && !strings.Contains(got, `check = "/"`)
			if before, after, found := strings.Cut(got, "check_maintenance = true"); found == isHealthPage {
				got = before + after
			} else {
				t.Errorf("%s: the file has %q, want check_maintenance only with a health page", name, got)
			}
			if got, hasTimeout := strings.Replace(got, timeout, "", 1), strings.Contains(got, timeout); got != c.want || hasTimeout != (got != "") {
				t.Errorf("%s: the file has %q, want %q", name, got, c.want)
			}
			time.Sleep(time.Second) // for the slow page
		})
	}
}
