package setup

import (
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"backhand/agent/config"
)

// printCopySteps prints how the change reaches the other hosts. old is the previous configuration.
func (w *wizard) printCopySteps(old *config.Config) {
	cfg := w.parsed
	var others []netip.Addr
	for _, h := range cfg.Hosts {
		if h[0] != cfg.Node.Address.Addr() {
			others = append(others, h[len(h)-1])
		}
	}
	_, err := os.Stat(filepath.Join(certbotDir, deployHookFile))
	usesCertbot := err == nil
	switch {
	case len(cfg.Hosts) == 1, cfg.Gossip.Alone():
	case usesCertbot || cfg.Node.AnnounceOnly:
		fmt.Fprintln(w.out, "\nThe files of this host do not fit the others. Repeat this command on each "+
			"running host,\nand set up a new one with a --peer for each entry of hosts.")
	case !w.canUseService():
		fmt.Fprintf(w.out, "\nCopy %s, the files that it includes, and its secrets (keys, acme.secret and\n"+
			"dns.key, where they exist) to the other hosts. Then start or reload their agents.\n", w.opt.ConfigPath)
	default:
		first := "Install backhand on each new host."
		if w.config.Origin != "" {
			first = "Start the application on each host."
		}
		fmt.Fprintf(w.out, "\n%s Then copy the configuration and the secrets to all other hosts:\n", first)
		if len(others) == 0 {
			fmt.Fprintln(w.out, " ", w.copyCommand("HOST"))
		}
		for _, addr := range others {
			fmt.Fprintln(w.out, " ", w.copyCommand(addr.String()))
		}
		fmt.Fprintln(w.out, "On a host with other roles, repeat this setup command instead.\n"+
			"If sudo needs a password there, see three-servers.md in the manual.")
	}
	hasOwnList := len(cfg.DNSFailover.Hosts) > 0 && maps.EqualFunc(cfg.DNSFailover.Hosts, old.DNSFailover.Hosts, slices.Equal)
	if hasOwnList && slices.ContainsFunc(cfg.Hosts, func(h config.Host) bool { return cfg.DNSFailover.Hosts[h[0].String()] == nil }) {
		fmt.Fprintln(w.out, "dns_failover.hosts is a separate list: update it, or delete it to publish all hosts.")
	}
	for _, h := range old.Hosts {
		if !containsHost(cfg.Hosts, h) && len(w.opt.RemovePeers) > 0 {
			fmt.Fprintf(w.out, "Remove %v from DNS if it is still there. If that host is gone, run "+
				"'backhand forget %v'.\n", h[len(h)-1], h[0])
		}
	}
	if len(w.opt.AddPeers) > 0 && len(cfg.ACME.Names) > 0 && cfg.DNSFailover.DNS.Provider == "" {
		fmt.Fprintln(w.out, "When 'backhand doctor' passes on a new host, add its address to DNS.")
	}
}

// copyCommand returns a command that copies the service's configuration directory to a host, and
// starts or reloads its agent.
func (w *wizard) copyCommand(host string) string {
	dir := filepath.Dir(w.opt.ConfigPath)
	parent := filepath.Dir(dir)
	remote := "sudo tar -x -C " + parent + " && sudo systemctl enable backhand && sudo systemctl reload-or-restart backhand"
	if len(w.parsed.Addresses.Shared) > 0 {
		remote += " && sudo systemctl enable --now backhand-addresses"
	}
	return fmt.Sprintf("sudo tar -c -C %s %s | ssh %s %s", parent, filepath.Base(dir), host, shellQuote(remote))
}
