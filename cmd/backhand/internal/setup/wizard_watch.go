package setup

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config"
)

// This file sets up a host that joins only to be seen, such as the database's. Its agent is an
// announcing one without a web server, so it opens no TCP port and no other agent calls it.

// checkWatchOnlyFlags rejects the flags that give a host a role.
func (o Options) checkWatchOnlyFlags() error {
	var given []string
	for flag, isSet := range map[string]bool{
		"--balancer": o.Balancer, "--origin": o.HasOrigin, "--server": len(o.Servers) > 0, "--announce": o.Announce,
		"--no-clients": o.NoClients, "--shared": len(o.Shared) > 0, "--farm": o.HasFarm, "--port": o.HasPort,
		"--domain": len(o.Domains) > 0, "--email": o.Email != "", "--acme-directory": o.ACMEDirectory != "",
		"--acme-ca": o.ACMECA != "", "--behind": o.Behind != "", "--dns-provider": o.DNSProvider != "",
		"--keep-copies": o.KeepCopies, "--move": o.Move,
	} {
		if isSet {
			given = append(given, flag)
		}
	}
	if len(given) > 0 {
		slices.Sort(given)
		return usagef("setup: a host with --watch-only gets no requests: remove %s, or remove --watch-only", strings.Join(given, ", "))
	}
	return nil
}

// configureWatchOnly takes the place of the steps that choose a role.
func (w *wizard) configureWatchOnly() error {
	_, err := os.Lstat(filepath.Join(filepath.Dir(w.opt.ConfigPath), "keys"))
	if err != nil && w.opt.Keys == "" && !w.opt.NoKeys {
		return usagef("setup: --watch-only joins an existing cluster: give its keys with --keys FILE, " +
			"or add --no-keys if it has none")
	}
	cfg := &w.config
	if len(cfg.Hosts) == 1 {
		return usagef("setup: --peer lists only this host: repeat it for each host of the cluster")
	}
	cfg.Cluster = w.opt.Cluster
	cfg.WatchOnly, cfg.Announce = true, true
	cfg.HopTLS = false // there are no hops
	w.hasSystemd = isSystemdRunning()
	fmt.Fprintf(w.out, "This host joins the cluster %q from %v on %s, only to be seen.\n", cfg.Cluster, w.address.Addr(), w.address.Interface)
	return nil
}

// printWatchOnlySteps prints what remains to do after this host is set up.
func (w *wizard) printWatchOnlySteps() {
	fmt.Fprintln(w.out)
	if len(w.config.Hosts) > 0 {
		fmt.Fprintf(w.out, "Unless the other hosts list this one already, run this on one of them:\n"+
			"  backhand setup --add-peer %v --watch-only\n", w.address.Addr())
	}
	fmt.Fprintf(w.out, "The agent needs only UDP port %d. 'backhand status' and the cluster map on the fronts\n"+
		"then show this host's load, and the fronts warn before one of its disks is full.\n", beatPort)
}

// pinFailoverHosts makes DNS failover keep its addresses, instead of following the list of hosts.
// That list would be invalid with a private host beside public ones.
func (w *wizard) pinFailoverHosts() {
	published := w.original.parsed.DNSFailover.Hosts
	hasOwnList := slices.ContainsFunc(w.original.settings, func(s setting) bool { return strings.HasPrefix(s.key, "dns_failover.hosts") })
	if len(published) == 0 || hasOwnList {
		return
	}
	var entries []string
	for _, host := range slices.Sorted(maps.Keys(published)) {
		var addrs []string
		for _, a := range published[host] {
			addrs = append(addrs, a.String())
		}
		entries = append(entries, strconv.Quote(host)+" = "+tomlList(addrs))
	}
	w.text.set("dns_failover", "hosts", "{ "+strings.Join(entries, ", ")+" }",
		"The hosts that DNS may point at. Update this when you add or remove a front.")
	fmt.Fprintln(w.out, "dns_failover.hosts now lists the fronts, so that DNS failover leaves out the new host.")
}

// printWatchOnlyCommand prints the command for the hosts that --add-peer has added with --watch-only.
func (w *wizard) printWatchOnlyCommand() {
	cfg := w.parsed
	w.config.Hosts, w.config.KeyFile = cfg.Hosts, cfg.Gossip.KeyFile
	flags := formatFlag("cluster", cfg.Cluster) + " --watch-only"
	if w.hasSystemd {
		flags += " --start"
	}
	fmt.Fprintln(w.out)
	w.printCommand("Install backhand on each new host, and set it up", flags, cfg.Gossip.KeyFile)
}

// isAddedToWatch reports whether this run adds h with --watch-only.
func (w *wizard) isAddedToWatch(h config.Host) bool {
	added, _ := parseHosts("--add-peer", w.opt.AddPeers) // amendHosts has validated them
	return w.opt.WatchOnly && containsHost(added, h)
}
