package setup

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config"
	"backhand/gossip"
	"backhand/gossip/node"
)

var toLineFeeds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// amend changes the existing configuration: its hosts, the proxy in front, DNS failover, or copies.
func (w *wizard) amend() error {
	if w.opt.hasFlagsForNewFile() {
		return usagef("setup: to change %s, use only --add-peer, --remove-peer, --behind, "+
			"--keep-copies and the --dns flags", w.opt.ConfigPath)
	}
	before, err := os.ReadFile(w.opt.ConfigPath)
	if err != nil {
		return fmt.Errorf("setup: %w: run this on a host that is already set up", err)
	}
	w.text, w.hasSystemd = configText(toLineFeeds.Replace(string(before))), isSystemdRunning()
	if err := w.parseText(config.Lenient()); err != nil { // this host may have a new address
		return err
	}
	old := w.parsed
	for _, step := range []func() error{
		w.checkEdgeFlags, w.amendHosts, w.parseAmended, w.configureEdge, w.parseAmended, w.amendCopies,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	w.warnAboutPrivateHosts()
	if strings.Contains(string(before), "\r\n") {
		w.text = configText(strings.ReplaceAll(string(w.text), "\n", "\r\n"))
	}
	if w.opt.DryRun {
		fmt.Fprintf(w.out, "\nNothing was changed. %s would be:\n\n%s", w.opt.ConfigPath, w.text)
		return nil
	}
	if string(w.text) == string(before) && len(w.newFiles) == 0 {
		fmt.Fprintf(w.out, "%s already has these settings.\n", w.opt.ConfigPath)
	} else if err := w.saveAndReload(before); err != nil {
		return err
	}
	if len(old.Hosts) == 0 && len(w.parsed.Hosts) > 0 {
		fmt.Fprintln(w.out, "The file now lists the hosts once, in hosts. Releases before 1.6 cannot read it.")
	}
	w.printEdgeSteps()
	w.printCopySteps(old)
	return nil
}

func (w *wizard) parseAmended() error { return w.parseText() }

// warnAboutPrivateHosts warns if only some hosts are listed at a public address.
func (w *wizard) warnAboutPrivateHosts() {
	addrs := firstAddresses(w.parsed.Hosts)
	private := slices.DeleteFunc(slices.Clone(addrs), node.IsPublicAddr)
	if len(private) > 0 && len(private) < len(addrs) {
		fmt.Fprintf(w.out, "warning: the hosts with public addresses may not reach %v: list all hosts as "+
			"PRIVATE+PUBLIC if they share a network, or see \"Hosts behind NAT\" in cluster.md\n", private[0])
	}
}

// amendHosts applies --add-peer and --remove-peer.
func (w *wizard) amendHosts() error {
	added, err := parseHosts("--add-peer", w.opt.AddPeers)
	if err != nil {
		return err
	}
	removed, err := parseHosts("--remove-peer", w.opt.RemovePeers)
	if err != nil {
		return err
	}
	needsList := w.opt.DNSProvider != "" && len(w.parsed.DNSFailover.Hosts) == 0
	if len(added)+len(removed) == 0 && !needsList {
		return nil
	}
	listed := w.parsed.Hosts
	if len(listed) == 0 {
		listed, err = w.introduceHostList()
		if err != nil {
			return err
		}
	}
	for _, h := range removed {
		if !containsHost(listed, h) {
			return usagef("setup: --remove-peer is %v, which hosts does not list: use one of %v", h, listed)
		}
	}
	all, err := interfaceAddresses()
	if err != nil {
		return err
	}
	if len(listed) == 1 && len(added) > 0 && len(removed) == 0 {
		own := chooseOwnEntry(listed[0], added, all)
		if own[0] != listed[0][0] {
			fmt.Fprintf(w.out, "The new hosts reach this one at %v, so its entry is now %v.\n", own[0], own)
			removed, added = listed, append([]config.Host{own}, added...)
		}
	}
	w.text.editHosts(added, removed)
	return nil
}

// chooseOwnEntry returns the entry of a single host that gets its first peers. They may be on
// another of its networks than the one that setup chose without knowing them.
func chooseOwnEntry(own config.Host, added []config.Host, all []interfaceAddress) config.Host {
	peers := firstAddresses(added)
	sources := leadingTo(peers, all)
	if len(sources) != 1 || sources[0].Addr() == own[0] || containsHost(added, own) ||
		slices.Contains(peers, sources[0].Addr()) {
		return own
	}
	source := sources[0].Addr()
	isUnneeded := func(a netip.Addr) bool { return a == source || !node.IsPublicAddr(a) }
	return append(config.Host{source}, slices.DeleteFunc(slices.Clone(own), isUnneeded)...)
}

// introduceHostList gives a file without the setting hosts such a list, and returns it. The file is
// from release 1.5 or older, or is for multicast.
func (w *wizard) introduceHostList() ([]config.Host, error) {
	cfg, g := w.parsed, &w.parsed.Gossip
	const byHand = "setup: nothing was changed, because %s; see hosts in reference/configuration.md in the manual"
	if !cfg.Node.Address.IsValid() || cfg.Node.TLS || g.Memberlist != nil {
		return nil, fmt.Errorf(byHand, "the [node] and [gossip] tables are not those of setup")
	}
	listed := []config.Host{{cfg.Node.Address.Addr()}}
	for _, peer := range g.Peers {
		if peer.AddrPort().Port() != gossip.DefaultPort {
			return nil, fmt.Errorf(byHand, fmt.Sprint("gossip.peers has ", peer, ", which hosts cannot express"))
		}
		h := config.Host{peer.AddrPort().Addr()}
		if !containsHost(listed, h) {
			listed = append(listed, h)
		}
	}
	if len(g.Send) > 0 {
		view, err := w.env.View(w.ctx, w.opt.ConfigPath)
		if err != nil {
			return nil, errors.New("setup: nothing was changed, because only the running agent knows " +
				"which hosts multicast has found: start it, and run this as root")
		}
		for _, r := range view.Rows {
			addr, err := netip.ParseAddrPort(r.Address)
			h := config.Host{addr.Addr()}
			if err == nil && !r.Physical && !r.Untrusted && !containsHost(listed, h) {
				listed = append(listed, h)
			}
		}
	}
	w.text.editHosts(listed, nil)
	if len(listed) == 1 { // other hosts need multicast until they have this file
		w.text.remove("gossip", "send")
	}
	w.text.remove("gossip", "peers")
	w.text.set("node", "address", strconv.Quote(fmt.Sprint(":", cfg.Node.Address.Port())), "")
	for _, setting := range [][2]string{{"gossip", "accept"}, {"status", "allow"}} {
		table, key := setting[0], setting[1]
		if w.text.value(table, key) == "" {
			continue
		}
		w.text.addToList(table, key, "hosts", "")
		for _, h := range listed {
			w.text.removeFromList(table, key, netip.PrefixFrom(h[0], h[0].BitLen()).String())
		}
	}
	return listed, nil
}

// saveAndReload writes the files. If a running agent refuses them, it puts the old ones back.
func (w *wizard) saveAndReload(before []byte) (err error) {
	var created []string
	defer func() {
		if err != nil {
			removeFiles(created)
		}
	}()
	created, err = w.createNewFiles()
	if err != nil {
		return err
	}
	target, err := filepath.EvalSymlinks(w.opt.ConfigPath)
	if err != nil {
		return fmt.Errorf("setup: %w", err)
	}
	if err := replaceFile(target, string(w.text)); err != nil {
		return fmt.Errorf("setup: %w: run as root", err)
	}
	fmt.Fprintf(w.out, "Changed %s.\n", w.opt.ConfigPath)
	if _, err := w.env.View(w.ctx, w.opt.ConfigPath); err != nil {
		fmt.Fprintf(w.out, "It was not reloaded: %v\n", err)
		return nil
	}
	fmt.Fprintln(w.out, "\n$ backhand reload")
	if w.env.Reload(w.ctx, w.opt.ConfigPath) == nil {
		return nil
	}
	if err := replaceFile(target, string(before)); err != nil {
		created = nil // the changed file needs them
		return fmt.Errorf("setup: the agent refused the changed file, which cannot be restored: %w", err)
	}
	return errors.New("setup: the agent refused the change, so the file was restored")
}
