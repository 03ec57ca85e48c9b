//go:build long && linux

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
)

const sharedRateConfig = `cluster = "web"
[node]
address = "%s:80"
name = %q
state_dir = %q
obey = ["ban", "unban"]
[gossip]
interval = "200ms"
accept = ["10.58.4.0/24"]
keys = %q
%s
[[listen]]
address = ":80"
[[route]]
path = "/"
answer = 204
rate = "10/d"
rate_by = "header:X-Api-Key"
rate_scope = "cluster"
`

// newLossyFronts returns three hosts that lose 20% of their datagrams, and a host for clients.
func newLossyFronts(t *testing.T) (fronts []*lab.Host, client *lab.Host) {
	l := lab.New(t, 4)
	fronts = l.Hosts()[:3]
	for _, h := range fronts {
		h.LoseBeats(20)
	}
	return fronts, l.Host(4)
}

// writeLossyConfigs writes the configuration files of a new cluster, and returns their names.
func writeLossyConfigs(t *testing.T, fronts []*lab.Host, transport string) (files []string) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	keys := write("keys", wire.NewKey(1).Line()+"\n")
	for _, h := range fronts {
		files = append(files, write(h.Name+".toml",
			fmt.Sprintf(sharedRateConfig, h.Addr, h.Name, filepath.Join(dir, h.Name), keys, transport)))
	}
	return files
}

// Three fronts must enforce one shared rate limit, although each loses 20% of its
// datagrams. The test runs once for each gossip transport.
func TestSharedRateLimitWithPacketLoss(t *testing.T) {
	lab.Need(t, "root", "ip", "nft")
	fronts, client := newLossyFronts(t)
	for name, transport := range map[string]string{
		"multicast":  `send = ["239.255.221.20:4445,1"]`,
		"unicast":    `peers = ["10.58.4.1:4445", "10.58.4.2:4445", "10.58.4.3:4445"]`,
		"memberlist": "[gossip.memberlist]\njoin = [\"10.58.4.1:4446\", \"10.58.4.2:4446\"]",
	} {
		t.Run(name, func(t *testing.T) {
			for i, file := range writeLossyConfigs(t, fronts, transport) {
				fronts[i].Start(t, agenttest.BuildAgent(t), "run", "--config", file)
			}
			checkSharedRate(t, client.HTTPClient(t), fronts)
		})
	}
}

func checkSharedRate(t *testing.T, client *http.Client, fronts []*lab.Host) {
	send := func(h *lab.Host, key string) (status int) {
		req, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+h.Addr.String(), nil)
		req.Header.Set("X-Api-Key", key)
		res, err := client.Do(req)
		if err != nil {
			return 0
		}
		defer res.Body.Close()
		return res.StatusCode
	}
	probes := 0
	for _, from := range fronts {
		for _, to := range fronts {
			lab.Eventually(t, time.Minute, func() error {
				probes++
				key := fmt.Sprint("probe", probes)
				for range 10 {
					send(from, key)
				}
				time.Sleep(60 * time.Millisecond)
				if send(to, key) != 429 {
					return fmt.Errorf("%s does not know the counts of %s", to.Name, from.Name)
				}
				return nil
			})
		}
	}
	// Check the total for many clients instead of a single client, so that a briefly stalled
	// process does not fail the test.
	const clients, limit = 20, 10
	allowed := 0
	for round := range 3 * limit {
		for c := range clients {
			switch status := send(fronts[(round+c)%3], fmt.Sprint("client", c)); {
			case status == 204:
				allowed++
			case status != 429 || round < limit:
				t.Fatalf("request %d of client %d has status %d", round+1, c, status)
			}
		}
		if limit-1 <= round && round < limit+3 {
			time.Sleep(300 * time.Millisecond)
		}
	}
	t.Logf("%d requests were allowed", allowed)
	if allowed > clients*limit*12/10 {
		t.Errorf("want at most 1.2 times %d", clients*limit)
	}
}
