//go:build long && linux

package e2e

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"backhand/agent/control"
)

func TestProfilesAreOnlyOnTheControlSocket(t *testing.T) {
	t.Parallel()
	h := install(t, "www1", "")
	h.start("")
	control := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(h.state, control.Socket))
		},
	}}
	get := func(client *http.Client, url string) string {
		res, err := client.Get(url)
		h.must(err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		h.must(err)
		return res.Status + " " + string(body)
	}
	const gzipMagic = "\x1f\x8b"
	for target, want := range map[string]string{
		"":                  "200 OK profile\nallocs\n",
		"heap":              "200 OK " + gzipMagic,
		"profile?seconds=1": "200 OK " + gzipMagic,
		"goroutine?debug=1": "200 OK goroutine profile",
		"profile?seconds=0": "400",
		"cmdline":           "404",
	} {
		if got := get(control, "http://agent/debug/pprof/"+target); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %.40q, want %q", target, got, want)
		}
	}
	for _, prefix := range []string{"", "/backhand"} {
		if got := get(http.DefaultClient, h.url+prefix+"/debug/pprof/goroutine?debug=1"); strings.Contains(got, "goroutine profile") {
			t.Errorf("clients get profiles under %q", prefix)
		}
	}
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest("GET", "/debug/pprof/", nil)); pattern != "" {
		t.Error("programs that embed the agent get profiles on their default mux")
	}
}
