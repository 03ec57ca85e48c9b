package setup

import (
	"fmt"
	"strings"
	"testing"

	"backhand/status"
)

func TestWatchOnlyRejectsRoles(t *testing.T) {
	for want, opt := range map[string]Options{
		"remove --balancer, --shared, or": {Balancer: true, Shared: []string{"10.58.4.100"}},
		"remove --domain, or":             {Domains: []string{"example.com"}, AddPeers: []string{"10.58.4.9"}},
		"already exists":                  {Port: 80},
		"use only":                        {RemovePeers: []string{"10.58.4.9"}},
	} {
		opt.WatchOnly = true
		if out, text := newAmendedHost(t, "cluster = 'web'").run(opt); !strings.Contains(out, want) || text != "cluster = 'web'" {
			t.Errorf("got %s, want %q and no change", out, want)
		}
	}
}

func TestWatchOnlyCreatesNoKey(t *testing.T) {
	w := &wizard{opt: Options{ConfigPath: t.TempDir() + "/backhand.toml"}}
	if err := w.configureWatchOnly(); err == nil || !strings.Contains(err.Error(), "--keys FILE") {
		t.Errorf("got %v", err)
	}
}

func TestAddedWatchOnlyHostGetsNeitherFilesNorDNS(t *testing.T) {
	h := newAmendedHost(t, strings.Replace(listedHosts, "']", "', '10.58.4.2+203.0.113.202']", 1)+
		"[dns_failover]\nnames = ['www.example.com']\n")
	h.view.Rows = []status.Row{{Self: true}}
	for _, addr := range []string{"10.58.4.8", "10.58.4.9"} {
		out, text := h.run(Options{WatchOnly: true, AddPeers: []string{addr}})
		cfg, err := h.load()
		if err != nil {
			t.Fatalf("%v\n%s\n%s", err, out, text)
		}
		const want = "map[10.58.4.2:[203.0.113.202] 127.0.0.1:[203.0.113.201]]"
		if got := fmt.Sprint(cfg.DNSFailover.Hosts); got != want || strings.Contains(fmt.Sprint(cfg.Warnings), "dns_failover.hosts") {
			t.Errorf("DNS failover has %s, want %s; warnings: %v", got, want, cfg.Warnings)
		}
		if !strings.Contains(out, "--peer "+addr+" --cluster web --watch-only") || strings.Contains(out, "to DNS") {
			t.Errorf("wrong steps:\n%s", out)
		}
	}
	// The list must not get in the way of later changes.
	out, text := h.run(Options{DNSProvider: cloudflare, DNSKey: "-"})
	if cfg, err := h.load(); err != nil || cfg.DNSFailover.DNS.Provider != cloudflare {
		t.Errorf("%v\n%s\n%s", err, out, text)
	}
}
