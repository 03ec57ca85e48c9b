package healthcheck

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestCheckRepeatsAfterRedirectToHTTPS(t *testing.T) {
	const own, hangs, closes = "https://app/up", -1, -2
	only200 := func(status int) bool { return status == 200 }
	for name, c := range map[string]struct {
		location string
		status   int // of the repeat
		good     func(int) bool
		want     string
	}{
		"working":               {own, 200, nil, ""},
		"broken":                {own, 500, nil, "GET /up: 500"},
		"withdrawn":             {"https://APP:8080/up", 503, nil, "GET /up: 503"},
		"hanging":               {own, hangs, nil, "GET /up: no answer within 1s"},
		"no such page":          {own, 404, nil, ""},
		"rate limit":            {own, 429, nil, ""},
		"header is ignored":     {own, 301, nil, ""},
		"connection is closed":  {own, closes, nil, ""},
		"another page":          {"https://app/login", 500, nil, ""},
		"another host":          {"https://www.app/up", 500, nil, ""},
		"relative":              {"/up", 500, nil, ""},
		"only 200, working":     {own, 200, only200, ""},
		"only 200, not found":   {own, 404, only200, "GET /up: 404"},
		"any status is allowed": {own, 500, func(int) bool { return true }, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			serve := func(conn net.Conn) {
				defer conn.Close()
				status := 301
				if r, err := http.ReadRequest(bufio.NewReader(conn)); err == nil && r.Header.Get("X-Forwarded-Proto") == "https" {
					status = c.status
				}
				time.Sleep(700 * time.Millisecond) // both requests wait for a worker
				if status == hangs {
					<-t.Context().Done()
				} else if status != closes {
					fmt.Fprintf(conn, "HTTP/1.1 %d X\r\nlocation: %s\r\n\r\n", status, c.location)
				}
			}
			o, err := New(Config{
				URL: &url.URL{Scheme: "http", Host: "127.0.0.1:8080"}, Host: "app", Check: "/up", Good: c.good,
				Dial: func(context.Context, string, string) (net.Conn, error) {
					client, server := net.Pipe()
					go serve(server)
					return client, nil
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			o.Probe(t.Context())
			if _, got := o.Ready(); got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}

func FuzzRedirectLocation(f *testing.F) {
	f.Add("https://[::1]:443")
	f.Add("//[::1]/")
	o, err := New(Config{URL: &url.URL{Scheme: "http", Host: "[::1]:8080"}, Check: "/"})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, location string) {
		if o.isCheckOverHTTPS(location) && !strings.HasPrefix(strings.ToLower(location), "https://") {
			t.Errorf("%q counts as the check's URL", location)
		}
	})
}
