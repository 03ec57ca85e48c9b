//go:build long && linux

package e2e

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// An agent that starts before its host has an IP address must still serve what it can reach, and
// must join the cluster once the address appears.
func TestStartBeforeHostHasAddress(t *testing.T) {
	lab.Need(t, "root", "ip", "nft")
	l := lab.New(t, 2)
	first, late := l.Host(1), l.Host(2)
	startNamedOrigin(t, late, filepath.Join(t.TempDir(), "asked"))
	program := agenttest.BuildAgent(t)
	start := func(t *testing.T, h *lab.Host, address, more string) *labAgent {
		dir := filepath.Join(t.TempDir(), h.Name)
		text := fmt.Sprintf("cluster = 'web'\n[node]\naddress = '%s'\nname = %q\nstate_dir = %q\n[gossip]\nsend = ['239.255.221.20:4445,1']\n"+
			"accept = ['10.58.4.0/24']\ninterval = '500ms'\n%s\n[[listen]]\naddress = ':80'\nclients = true\n", address, h.Name, dir, more)
		if err := os.WriteFile(dir+".toml", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return &labAgent{Host: h, process: h.Start(t, program, "run", "--config", dir+".toml"), client: control.NewClient(dir)}
	}
	ip := func(t *testing.T, h *lab.Host, args ...string) {
		t.Helper()
		if out, err := h.Command(t.Context(), "ip", args...).CombinedOutput(); err != nil {
			t.Fatalf("ip %v: %v: %s", args, err, out)
		}
	}
	const template = `{{ GetAllInterfaces | include "network" "10.58.4.0/24" | attr "address" }}:80`
	ip(t, first, "addr", "add", "10.58.4.100/32", "dev", first.Dev) // as keepalived adds them
	ip(t, first, "addr", "add", "10.58.4.101/24", "dev", first.Dev)
	a := start(t, first, template, "")
	lab.Eventually(t, 10*time.Second, func() error {
		v := a.view(t)
		if !slices.ContainsFunc(v.Rows, func(r status.Row) bool { return r.Address == "10.58.4.1:80" }) {
			return fmt.Errorf("the agent did not choose its own address over the virtual ones: %+v", v.Rows)
		}
		return nil
	})
	const serve = "[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\n"
	for _, row := range []struct{ name, address, more string }{
		{"a template", template, serve},
		{"a literal address", late.Addr.String() + ":80", serve},
		{"with Apache heartbeats too", late.Addr.String() + ":80", serve + "[heartbeat]\nsend = '239.0.1.1:27999'\n"},
	} {
		t.Run(row.name, func(t *testing.T) {
			ip(t, late, "addr", "del", late.Prefix.String(), "dev", late.Dev)
			b := start(t, late, row.address, row.more)
			lab.Eventually(t, 10*time.Second, func() error {
				res, err := late.HTTPClient(t).Get("http://127.0.0.1/small?1")
				if err != nil {
					return err
				}
				defer res.Body.Close()
				if body, err := io.ReadAll(res.Body); err != nil || res.StatusCode != 200 {
					return fmt.Errorf("%s: %s, %v", res.Status, body, err)
				}
				return b.checkFindings(t, "address")
			})
			ip(t, late, "addr", "add", late.Prefix.String(), "dev", late.Dev)
			lab.Eventually(t, 15*time.Second, func() error {
				if err := a.checkPeers(t, status.Up, b); err != nil {
					return err
				}
				if v := b.view(t); slices.ContainsFunc(v.Findings, func(f finding.Finding) bool { return f.Kind == "address" }) {
					return fmt.Errorf("findings remain after the address appeared: %+v", v.Findings)
				}
				return b.checkPeers(t, status.Up, a)
			})
			b.process.Stop(t)
			lab.Eventually(t, 15*time.Second, func() error { return a.checkPeers(t, status.Left, b) })
		})
	}
}
