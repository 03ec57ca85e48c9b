//go:build long && linux

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

const originCacheRecipe = "applications.md#Caching with nginx"

// startOriginCache starts the manual's nginx on port 8081. It returns the path of the site's only
// script.
func startOriginCache(t *testing.T, h *lab.Host) (script string) {
	dir, err := os.MkdirTemp("", "backhand-cache-") // PHP's user cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	recipe := strings.ReplaceAll(manualBlock(t, originCacheRecipe, "nginx"), "/var/cache", dir)
	top, location, _ := strings.Cut(recipe, "# in the PHP location")
	script = filepath.Join(dir, "index.php")
	conf := fmt.Sprintf(`daemon off; user root; pid nginx.pid; events {}
http { access_log off; %s
server { listen 127.0.0.1:8081; location / {
include /etc/nginx/fastcgi_params; fastcgi_param SCRIPT_FILENAME %s; fastcgi_pass 127.0.0.1:9000; %s
} } }`, top, script, location)
	shellIn(t, dir, `chmod 755 .; echo "$CONF" >nginx.conf; echo "$PAGE" >index.php`, "CONF="+conf,
		`PAGE=<?php if (file_exists(__FILE__.".broken")) http_response_code(500);
		elseif ($_SERVER["REQUEST_URI"] == "/") header("Cache-Control: max-age=600");
		echo uniqid("", true);`)
	startPHPHost(t, h)
	h.Start(t, "nginx", "-e", "stderr", "-p", dir, "-c", "nginx.conf")
	return script
}

func TestOriginCacheRecipe(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "nginx", "php-fpm")
	h := lab.New(t, 1).Host(1)
	script, dir := startOriginCache(t, h), t.TempDir()
	program, file := agenttest.BuildAgent(t), filepath.Join(dir, "backhand.toml")
	conf := fmt.Sprintf(`cluster = "web"
node = { state_dir = %q, address = "%v:80" }
listen = [{ address = ":80" }]
serve = [{ farm = "web", origin = "http://127.0.0.1:8081", check_host = "127.0.0.1" }]
route = [{ path = "/", farm = "web", request_headers = { X-Forwarded-Proto = "" } }]
`, filepath.Join(dir, "state"), h.Addr) // so that checks and visitors have one cache key
	if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	h.Start(t, program, "run", "--config", file)
	client := h.HTTPClient(t)
	get := func(path string, header http.Header) (string, error) {
		req, _ := http.NewRequestWithContext(t.Context(), "GET", "http://127.0.0.1"+path, nil)
		req.Header = header
		return bodyOK(client.Do(req))
	}
	fillCache := func(path string) (page string) {
		lab.Eventually(t, 30*time.Second, func() (err error) {
			first, _ := get(path, nil)
			page, err = get(path, nil)
			if err == nil && first != page {
				err = fmt.Errorf("got %s and %s, want one page from the cache", first, page)
			}
			return err
		})
		return page
	}
	public := fillCache("/")
	for _, header := range []http.Header{
		{"Cookie": {"session=1"}},
		{"Authorization": {"Bearer 1"}},
		{"X-Remote-User": {"editor"}},
		{"User-Agent": {"Mozilla/5.0 backhand-copy"}},
	} {
		own, err := get("/", header)
		if err != nil || own == public {
			t.Errorf("with %v: got %s, %v, want a new page", header, own, err)
		}
		if fillCache("/") == own {
			t.Errorf("the page for %v has got into the cache", header)
		}
	}

	fillCache("/post")
	shellIn(t, dir, "touch "+script+".broken")
	lab.Eventually(t, 30*time.Second, func() error {
		if _, err := get("/post", nil); err == nil {
			return errors.New("the cache hides an outage")
		}
		return nil
	})
	shellIn(t, dir, "rm "+script+".broken")

	fillCache("/")
	deploy := h.Command(t.Context(), program, "deploy", "--config", file, "--in-place", "--", "touch", script+".broken")
	if out, err := deploy.CombinedOutput(); err == nil || !strings.Contains(string(out), ": 500") {
		t.Errorf("the cache has hidden a bad release: %v\n%s", err, out)
	}
}

func TestTestbedMeasuresTheOriginCacheRecipe(t *testing.T) {
	conf, err := os.ReadFile(repository + "/contrib/testbed/wordpress/conf/origin-cache.conf")
	if err != nil {
		t.Fatal(err)
	}
	measured := strings.ReplaceAll(string(conf), "{{.Dir}}/cache", "/var/cache/nginx-pages")
	for line := range strings.Lines(manualBlock(t, originCacheRecipe, "nginx")) {
		if !strings.HasPrefix(line, "#") && !strings.Contains(measured, line) {
			t.Errorf("the testbed lacks %q", line)
		}
	}
}
