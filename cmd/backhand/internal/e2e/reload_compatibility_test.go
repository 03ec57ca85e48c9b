//go:build long && linux

package e2e

import (
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

func TestReloadPageBesidePreviousRelease(t *testing.T) {
	lab.Need(t)
	t.Parallel()
	current, old := agenttest.BuildAgent(t), agenttest.BuildPrevious(t)
	for _, tc := range []struct{ name, front, member string }{
		{"both new", current, current}, {"old front", old, current}, {"old member", current, old},
	} {
		t.Run(tc.name, func(t *testing.T) {
			group := net.JoinHostPort("239.255.221.20", freePort(t))
			front := startVersion(t, tc.front, "front", group, "")
			member := startVersion(t, tc.member, "member", group, "")
			member.addToTable(t, "[[serve]]", "connections = 1\nqueue = '1m'\n")
			front.waitForOrigin(t, "member")

			// A known client keeps a queue, in which each stranger's page has to wait.
			var regulars sync.WaitGroup
			defer regulars.Wait()
			done := make(chan struct{})
			defer close(done)
			for range 2 {
				regulars.Go(func() {
					for range 30 {
						select {
						case <-done:
							return
						default:
							_, _ = navigateFrom(1, front.url+"/?wait=1500ms")
						}
					}
				})
			}
			time.Sleep(200 * time.Millisecond)
			got := http.StatusOK
			for i := byte(2); i < 5 && got == http.StatusOK; i++ {
				var body string
				got, body = navigateFrom(i, front.url)
				if (got == http.StatusOK) == strings.Contains(body, "location.reload") {
					t.Errorf("got status %d with %q", got, body)
				}
			}
			if got != http.StatusServiceUnavailable {
				t.Errorf("got status %d, want the reload page", got)
			}
		})
	}
}

// addToTable adds settings to a table of the agent's file, and reloads it.
func (v *versionedAgent) addToTable(t *testing.T, table, settings string) {
	text, err := os.ReadFile(v.file)
	if err != nil {
		t.Fatal(err)
	}
	changed := strings.Replace(string(text), table+"\n", table+"\n"+settings, 1)
	if err := os.WriteFile(v.file, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(v.program, "reload", "--config", v.file).CombinedOutput(); err != nil {
		t.Fatalf("reload: %v: %s", err, out)
	}
}

// navigateFrom follows a link as a browser in the network 127.host would. The status is 0 after an
// error.
func navigateFrom(host byte, url string) (status int, body string) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, host, 0, host)}}
	client := http.Client{
		Timeout: time.Minute, Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true},
	}
	req, _ := http.NewRequest(http.MethodGet, url, nil)
	req.Header.Set("Accept", "text/html")
	req.Header.Set("Sec-Fetch-Dest", "document")
	req.Header.Set("Sec-Fetch-Site", "cross-site")
	res, err := client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(text)
}
