package convert

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

// startEchoServer runs a server that echoes each request.
func startEchoServer(t *testing.T, h *lab.Host, port int) {
	ln, err := h.Listen(t.Context(), "tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("X-Echo", fmt.Sprint(port, " ", r.Host, r.RequestURI, " ", r.Header.Get("X-Note")))
		if strings.HasSuffix(r.URL.Path, "/moved") {
			w.Header().Set("Location", r.URL.Query().Get("to"))
		}
	})}
	go s.Serve(ln)
	t.Cleanup(func() { s.Close() })
}

// runConverted runs an agent with the converted configuration and a temporary state_dir.
func runConverted(t *testing.T, h *lab.Host, program, file string) {
	dir := t.TempDir()
	text := strings.Replace(convertFile(t, file).TOML, `"/var/backhand"`, tomlString(dir), 1)
	if !strings.Contains(text, "[node]") {
		text += "[node]\nstate_dir = " + tomlString(dir)
	}
	write(t, dir+"/backhand.toml", text)
	p := h.Start(t, program, "run", "--config", dir+"/backhand.toml")
	t.Cleanup(func() { _ = p.Signal(syscall.SIGKILL) })
}

const outagePage = "back soon"

// fetchSummary returns the parts of a response that conversion must preserve. The request is
// "METHOD HOST TARGET USER-AGENT". The user agent "websocket" requests an upgrade.
func fetchSummary(client *http.Client, address, request string) string {
	words := strings.Fields(request)
	req, _ := http.NewRequest(words[0], "http://"+address+words[2], nil)
	req.Host, req.Header["User-Agent"] = words[1], words[3:]
	if req.UserAgent() == "websocket" {
		req.Header.Set("Connection", "Upgrade")
		req.Header.Set("Upgrade", "websocket")
		req.Header.Set("Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==")
	}
	res, err := client.Do(req)
	if err != nil {
		return err.Error()
	}
	body, _ := io.ReadAll(res.Body)
	res.Body.Close()
	if got := res.Header.Get("X-Echo"); got != "" {
		return fmt.Sprint(res.StatusCode, " ", got, " ", res.Header.Get("X-Site"), res.Header.Get("Location"))
	}
	if string(body) == outagePage && res.StatusCode >= 502 && res.StatusCode <= 504 {
		return outagePage // convert reports that the status may differ
	}
	return fmt.Sprint(res.StatusCode, " ", res.Header.Get("Location"))
}

func waitForResponse(t *testing.T, client *http.Client, address, target, want string) {
	t.Helper()
	lab.Eventually(t, time.Minute, func() error {
		if got := fetchSummary(client, address, "GET www.test "+target+" curl"); !strings.HasPrefix(got, want) {
			return fmt.Errorf("%s%s: %s, want %s", address, target, got, want)
		}
		return nil
	})
}

func TestModBackhandExampleConvertsAndRuns(t *testing.T) {
	lab.Need(t, "root", "ip", "nft")
	program, l := agenttest.BuildAgent(t), lab.New(t, 2)
	startEchoServer(t, l.Host(2), 8080)
	runConverted(t, l.Host(2), program, "member.conf")
	runConverted(t, l.Host(1), program, "balancer.conf")
	client := l.Host(2).HTTPClient(t)
	waitForResponse(t, client, "10.58.4.1", "/index.php", "200 8080 www.test/index.php")
	waitForResponse(t, client, "10.58.4.2", "/index.php", "200 8080 www.test/index.php")
	waitForResponse(t, client, "10.58.4.1", "/backhand/", "200")
}

// The test sends the same requests to the original server on host 1 and to an agent with the
// converted configuration on host 4. Both must respond alike.
func TestConvertedConfigsBehaveLikeOriginalServers(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "nginx", "haproxy", "apache2")
	program, l := agenttest.BuildAgent(t), lab.New(t, 4)
	for port := 9001; port <= 9004; port++ {
		startEchoServer(t, l.Host(1), port)
		startEchoServer(t, l.Host(4), port)
	}
	var requests []string
	for target := range strings.FieldsSeq("/ /health /health/x /old/a?b=c /api/a?q=1 /api/x.PHP /api/inner/a /api/.git/x /admin /admin/a /administrator " +
		"/admin/x.php /static/x.php /static/.git /static/live/a /static/live/x.php /.git/config /.well-known/a /.well-known/.git") {
		for _, form := range []string{"GET www.test %s curl", "POST other.test %s curl", "GET www.test %s BadBot", "GET a.old.test %s curl"} {
			requests = append(requests, fmt.Sprintf(form, target))
		}
	}
	dir := t.TempDir()
	data, _ := filepath.Abs("testdata")
	for file, name := range map[string]string{"nginx.conf": "nginx", "haproxy.cfg": "haproxy", "httpd.conf": "apache"} {
		command := programCommand(name, dir)
		t.Run(file, func(t *testing.T) {
			p := l.Host(1).Start(t, command[0], append(command[1:], filepath.Join(data, file))...)
			defer p.Signal(syscall.SIGKILL)
			runConverted(t, l.Host(4), program, file)
			for _, from := range []struct {
				host int
				port string
			}{{2, ":80"}, {3, ":80"}, {3, ":81"}} {
				client := l.Host(from.host).HTTPClient(t)
				waitForResponse(t, client, "10.58.4.1"+from.port, "/api/", "200 900")
				waitForResponse(t, client, "10.58.4.4"+from.port, "/api/", "200 900")
				for _, r := range requests {
					if want, got := fetchSummary(client, "10.58.4.1"+from.port, r), fetchSummary(client, "10.58.4.4"+from.port, r); got != want {
						t.Errorf("%v %s: got %q, but %s returned %q", from, r, got, command[0], want)
					}
				}
			}
		})
	}
}
