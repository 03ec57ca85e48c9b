package agent

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// Prometheus must work when it is proxied under a path prefix. The test runs it twice: with
// --web.external-url it adds the prefix to its redirects itself, and without that flag it does not.
func TestPrometheusUnderSubPath(t *testing.T) {
	lab.Need(t, "prometheus")
	t.Parallel()
	routes := "{head}"
	prefixes := map[string]string{"/aware": "http://www.test/aware/", "/unaware": ""}
	for prefix, externalURL := range prefixes {
		dir, addr := t.TempDir(), freePort(t)
		file := filepath.Join(dir, "prometheus.yml")
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		lab.Start(t, exec.Command("prometheus", "--config.file="+file, "--storage.tsdb.path="+dir,
			"--web.listen-address="+addr, "--web.external-url="+externalURL, "--web.route-prefix=/"))
		lab.Eventually(t, time.Minute, func() error {
			if status, _, err := get("http://" + addr + "/-/ready"); status != http.StatusOK {
				return fmt.Errorf("Prometheus is not ready: status %d, %v", status, err)
			}
			return nil
		})
		routes += fmt.Sprintf(`
			[[route]]
			path = "%s"
			to = "http://%s/"
			[[route]]
			path = "%[1]s"
			when = 'path == "%[1]s"'
			redirect = "%[1]s/"
			`, prefix, addr)
	}
	a := startAgent(t, routes, Options{})
	for prefix := range prefixes {
		var visited []string
		client := http.Client{
			Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true},
			CheckRedirect: func(r *http.Request, via []*http.Request) error {
				visited = append(visited, r.URL.RequestURI())
				if len(via) > 5 || !strings.HasPrefix(r.URL.String(), a.url+"/") {
					return http.ErrUseLastResponse
				}
				return nil
			},
		}
		res, err := client.Get(a.url + prefix + "?a=1")
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != http.StatusOK || len(visited) < 2 || visited[0] != prefix+"/?a=1" {
			t.Errorf("%s leads through %q to status %d, want the start page", prefix, visited, res.StatusCode)
		}
	}
}
