package setup

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"

	"backhand/agent/config"
	"backhand/gossip/text/human"
	"backhand/status"
)

// printCopySteps prints how the change reaches the other hosts. old is the previous configuration.
func (w *wizard) printCopySteps(old *config.Config) {
	cfg := w.parsed
	view, _ := w.env.View(w.ctx, w.opt.ConfigPath) // it is empty without an agent
	alike, unlike := groupByRole(&view)
	for _, h := range cfg.Hosts {
		if h[0] != cfg.Node.Address.Addr() && !slices.Contains(unlike, h[0]) && !w.isAddedToWatch(h) {
			alike = append(alike, h[0])
		}
	}
	knowsNoOther := len(view.Rows) > 0 && len(cfg.Hosts)+len(cfg.Addresses.Shared)+len(alike)+len(unlike) == 0
	switch {
	case len(cfg.Hosts) == 1 && len(cfg.Gossip.Send) == 0, cfg.Gossip.Alone(), knowsNoOther && len(w.config.Domains) > 0:
	case w.opt.WatchOnly && len(alike) == 0:
	case w.config.Origin != "" && (len(cfg.Route) == 0 || len(w.config.Domains) == 0):
		fmt.Fprintf(w.out, "\nRepeat this command on each other host that runs the application. If the farm is new, then run\n"+
			"'backhand setup --domain %s --farm %s' on a front.\n", cmp.Or(cmp.Or(w.config.Domains...), "NAME"), w.config.Farm)
	case w.config.Origin != "" && findServe(old, w.config.Farm) != nil: // apply leaves a [[serve]] alone
		fmt.Fprintln(w.out, "\nRepeat this command on each other host that runs the application.")
	case usesCertbot() || cfg.Node.AnnounceOnly || len(cfg.Route) == 0 || filepath.Base(filepath.Dir(w.opt.ConfigPath)) != "backhand":
		fmt.Fprintln(w.out, "\nThe files of this host do not fit the others. Repeat this command on each "+
			"running host,\nand set up a new one with a --peer for each entry of hosts.")
	default:
		fmt.Fprintln(w.out)
		if w.config.Origin != "" {
			fmt.Fprintln(w.out, "Start the application on each host.")
		} else if len(w.opt.AddPeers) > 0 && !w.opt.WatchOnly && len(cfg.Serve) > 0 {
			fmt.Fprintln(w.out, "Install backhand on each new host, and start the application.")
		}
		fmt.Fprintf(w.out, "Give the other fronts these files, without sudo:\n  %s\n", w.formatApplyCommand(old, len(alike) > 0))
	}
	if w.opt.WatchOnly { // the new hosts get neither these files nor a DNS record
		if len(unlike) > 0 {
			fmt.Fprintln(w.out, "On a running host with other roles, repeat this setup command.")
		}
		return
	}
	if len(w.opt.AddPeers)+len(w.opt.RemovePeers) > 0 && len(cfg.Hosts) > 1 {
		fmt.Fprintln(w.out, "On a host with other roles, repeat this setup command instead.")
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

// groupByRole returns the addresses of the other agents in a status. They are alike if they and
// this one all serve a farm, or all serve none.
func groupByRole(view *status.View) (alike, others []netip.Addr) {
	serves := slices.ContainsFunc(view.Rows, func(r status.Row) bool { return r.Self && r.Farm != "" })
	for _, r := range view.Rows {
		addr, err := netip.ParseAddrPort(r.Address)
		switch {
		case err != nil, r.Self, r.Physical, r.Untrusted:
		case r.Direct, serves != (r.Farm != ""):
			others = append(others, addr.Addr())
		case !slices.Contains(alike, addr.Addr()):
			alike = append(alike, addr.Addr())
		}
	}
	return alike, others
}

// formatApplyCommand returns the command that passes the change on, and that sets up the new fronts.
func (w *wizard) formatApplyCommand(old *config.Config, hasOtherFronts bool) string {
	words := []string{"backhand", "apply"}
	if w.opt.ConfigPath != w.env.ServiceConfigPath {
		words = append(words, "--config", w.opt.ConfigPath)
	}
	for _, h := range w.parsed.Hosts {
		if len(w.opt.AddPeers) > 0 && !containsHost(old.Hosts, h) && !w.isAddedToWatch(h) && h[0] != w.parsed.Node.Address.Addr() {
			words = append(words, h[len(h)-1].String())
		}
	}
	if !hasOtherFronts {
		words = append(words, "HOST")
	}
	return human.ShellWords(words)
}
