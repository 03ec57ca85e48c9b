package setup

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/gossip/text/human"
	"backhand/status"
)

// printCopySteps prints how the change reaches the other hosts. old is the previous configuration.
func (w *wizard) printCopySteps(old *config.Config) {
	cfg := w.parsed
	view, _ := w.env.View(w.ctx, w.opt.ConfigPath) // it is empty without an agent
	alike, unlike := groupByRole(&view)
	if len(cfg.Hosts) > 0 { // some may be new
		alike = nil
	}
	for _, h := range cfg.Hosts {
		if h[0] != cfg.Node.Address.Addr() && !slices.Contains(unlike, h[0]) && !w.isAddedToWatch(h) {
			alike = append(alike, h[len(h)-1])
		}
	}
	recipients := "the hosts with the same roles"
	if len(cfg.Serve) == 0 {
		recipients = "the other fronts, and never to a web server"
	}
	_, err := os.Stat(filepath.Join(certbotDir, deployHookFile))
	usesCertbot := err == nil
	hasOwnAddress := strings.Contains(w.text.value("node", "address"), cfg.Node.Address.String()) && len(cfg.Hosts) == 0
	edits := w.listEditCommands()
	printEdits := func() {
		if len(edits) > 0 {
			fmt.Fprintf(w.out, "\nOn each other host, first let its web server pass on the visitor:\n  %s\n", strings.Join(edits, " && "))
		}
	}
	knowsNoOther := len(view.Rows) > 0 && len(cfg.Hosts)+len(cfg.Addresses.Shared)+len(alike)+len(unlike) == 0
	switch {
	case len(cfg.Hosts) == 1 && len(cfg.Gossip.Send) == 0, cfg.Gossip.Alone(), knowsNoOther && len(w.config.Domains) > 0:
	case w.opt.WatchOnly && len(alike) == 0:
	case w.config.Origin != "" && (len(cfg.Route) == 0 || len(w.config.Domains) == 0):
		fmt.Fprintf(w.out, "\nRepeat this command on each other host that runs the application. If the farm is new, then run\n"+
			"'backhand setup --domain %s --farm %s' on a front.\n", cmp.Or(cmp.Or(w.config.Domains...), "NAME"), w.config.Farm)
	case usesCertbot || cfg.Node.AnnounceOnly:
		fmt.Fprintln(w.out, "\nThe files of this host do not fit the others. Repeat this command on each "+
			"running host,\nand set up a new one with a --peer for each entry of hosts.")
	case hasOwnAddress:
		printEdits()
		fmt.Fprintf(w.out, "\nCopy %s, the files that it includes and its secrets to %s.\n"+
			"Then restore node.address there, and reload their agents.\n", w.opt.ConfigPath, recipients)
	case !w.canUseService():
		printEdits()
		fmt.Fprintf(w.out, "\nCopy %s, the files that it includes, and its secrets (keys, acme.secret and dns.key, where they\n"+
			"exist) to %s. Then start or reload their agents.\n", w.opt.ConfigPath, recipients)
	default:
		fmt.Fprintln(w.out)
		if w.config.Origin != "" {
			fmt.Fprintln(w.out, "Start the application on each host.")
		} else if len(w.opt.AddPeers) > 0 && !w.opt.WatchOnly {
			fmt.Fprintln(w.out, "Install backhand on each new host, and start the application.")
		}
		fmt.Fprintf(w.out, "Copy the configuration and the secrets to %s:\n", recipients)
		if len(alike) == 0 {
			fmt.Fprintln(w.out, " ", w.copyCommand("HOST", edits))
		}
		for _, addr := range alike {
			fmt.Fprintln(w.out, " ", w.copyCommand(addr.String(), edits))
		}
		fmt.Fprintln(w.out, "If sudo needs a password there, see three-servers.md in the manual.")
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

// listEditCommands returns the commands that give another host the edits of this one's nginx or Apache.
// A new host or site needs them before it gets requests, or strangers could open its local pages.
func (w *wizard) listEditCommands() (all []string) {
	addsWebServer := len(w.opt.AddPeers) > 0 && !w.opt.WatchOnly
	for _, serve := range w.parsed.Serve {
		if !addsWebServer && (w.config.Origin == "" || serve.Farm != w.config.Farm) {
			continue
		}
		if e, _ := planOriginEdit(w.ctx, serve, audience{}); e != nil {
			all = append(all, "sudo "+formatEditCommand(serve))
		}
	}
	return all
}

// copyCommand returns a command that copies the service's configuration directory to a host, runs
// edits there, and starts or reloads its agent.
func (w *wizard) copyCommand(host string, edits []string) string {
	dir := filepath.Dir(w.opt.ConfigPath)
	parent := human.ShellWord(filepath.Dir(dir))
	remote := strings.Join(append([]string{"sudo tar -x -C " + parent}, edits...), " && ") +
		" && sudo systemctl enable backhand && sudo systemctl reload-or-restart backhand"
	if len(w.parsed.Addresses.Shared) > 0 {
		remote += " && sudo systemctl enable --now backhand-addresses"
	}
	return fmt.Sprintf("sudo tar -c -C %s %s | ssh %s %s", parent, human.ShellWord(filepath.Base(dir)), host, human.ShellWord(remote))
}
