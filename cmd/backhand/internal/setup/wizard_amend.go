package setup

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config"
	"backhand/gossip"
	"backhand/gossip/node"
)

var toLineFeeds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// amend changes the existing configuration: its sites, its hosts, its shared addresses, the proxy
// in front, DNS failover, or copies.
func (w *wizard) amend() error {
	if w.opt.hasFlagsForNewFile() {
		return usagef("setup: to change %s, use only --domain, --origin with --domain or --farm, --add-peer, --remove-peer, "+
			"--shared, --behind, --keep-copies and the --dns flags", w.opt.ConfigPath)
	}
	before, err := os.ReadFile(w.opt.ConfigPath)
	if err != nil {
		return fmt.Errorf("setup: %w: run this on a host that is already set up", err)
	}
	w.original, w.hasSystemd = readOriginal(w.opt.ConfigPath, string(before)), isSystemdRunning()
	w.text, w.included = w.original.text, map[string]configText{}
	for file, content := range w.original.contents {
		if file != w.opt.ConfigPath {
			w.included[file] = configText(toLineFeeds.Replace(content))
		}
	}
	if err := w.parseText(config.Lenient()); err != nil { // this host may have a new address
		return err
	}
	old := w.parsed
	w.original.parsed = old
	err = w.runSteps(w.checkEdgeFlags, w.amendHosts, w.amendShared, w.amendSite, w.configureEdge, w.amendCopies)
	if err != nil {
		return err
	}
	w.warnAboutPrivateHosts()
	w.original.printReplacedValues(w.out, w.text)
	switch isChanged := len(w.listChanges())+len(w.newFiles) > 0; {
	case !isChanged && w.redirectWaits:
		fmt.Fprintln(w.out, "Nothing was changed. Repeat this command later.")
		return nil
	case !isChanged:
		if len(w.originEdits) == 0 {
			fmt.Fprintln(w.out, "The configuration already has these settings.")
		}
		if w.config.Origin != "" && len(w.config.Domains)+len(w.opt.AddPeers)+len(w.opt.RemovePeers) == 0 && !w.startServices {
			return nil // the other hosts need nothing
		}
	case w.opt.DryRun:
		w.printChanges()
	default:
		if err := w.saveAndReload(); err != nil {
			return err
		}
		if err := w.inspectNewSite(); err != nil {
			return err
		}
	}
	if w.opt.DryRun {
		return nil
	}
	if w.startServices {
		if err := runSystemctl(w.ctx, w.enableArgs()...); err != nil {
			return fmt.Errorf("setup: wrote the files, but could not start the service: %w", err)
		}
	} else if len(old.Addresses.Shared) == 0 && len(w.config.Shared) > 0 {
		w.printStartCommands()
	}
	if len(old.Hosts) == 0 && len(w.parsed.Hosts) > 0 {
		fmt.Fprintln(w.out, "The file now lists the hosts once, in hosts.")
	}
	w.printEdgeSteps()
	w.printSiteSteps()
	w.printCopySteps(old)
	if w.opt.WatchOnly {
		w.printWatchOnlyCommand()
	}
	return nil
}

// amendShared applies --shared.
func (w *wizard) amendShared() error {
	w.config.Shared = w.opt.Shared
	for _, text := range w.opt.Shared {
		switch {
		case len(w.parsed.Route) == 0:
			return usagef("setup: only fronts can share addresses: run this on one of them")
		case text == w.parsed.Node.Address.Addr().String():
			return usagef("setup: --shared is this host's own address: use an unused one")
		}
		w.text.addToList("addresses", "shared", text, sharedComment)
	}
	return w.parseText()
}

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
	own := config.Host{w.parsed.Node.Address.Addr()}
	if containsHost(removed, own) && len(added) == 0 {
		return usagef("setup: --remove-peer is this host, %v: run the command on one that stays", own)
	}
	all, err := interfaceAddresses()
	if err != nil {
		return err
	}
	if len(listed) == 1 && len(added) > 0 && len(removed) == 0 {
		own = chooseOwnEntry(listed[0], added, all)
		if own[0] != listed[0][0] {
			fmt.Fprintf(w.out, "The new hosts reach this one at %v, so its entry is now %v.\n", own[0], own)
			removed, added = listed, append([]config.Host{own}, added...)
		}
	}
	isUnchanged := func(h config.Host) bool {
		return !containsHost(removed, h) && slices.ContainsFunc(listed, func(l config.Host) bool { return slices.Equal(l, h) })
	}
	changed := slices.DeleteFunc(slices.Clone(added), isUnchanged)
	for _, h := range slices.Concat(removed, changed) {
		if containsHost(listed, h) && !w.text.hasHost(h) {
			return w.original.refuse("hosts", fmt.Sprintf("does not spell out %v, as with a variable", h), "change it by hand")
		}
	}
	if len(changed)+len(removed) > 0 {
		w.text.editHosts(changed, removed)
	}
	var gone []netip.Addr
	for _, h := range listed {
		if containsHost(removed, h) {
			gone = append(gone, slices.DeleteFunc(slices.Clone(h), func(a netip.Addr) bool { return containsHost(added, config.Host{a}) })...)
		}
	}
	for _, addr := range gone {
		for _, list := range trustLists {
			w.text.removeAddress(list.table, list.key, addr)
		}
	}
	if w.opt.WatchOnly && w.parseText() != nil {
		w.pinFailoverHosts()
	}
	if err := w.parseText(); err != nil {
		return err
	}
	kept := slices.DeleteFunc(slices.Clone(listed), func(h config.Host) bool { return containsHost(removed, h) || containsHost(added, h) })
	return w.verifyHosts(kept, added, gone)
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
// from release 1.5 or older, or is for multicast. DNS failover publishes the list, so for that it
// has only the hosts with this one's roles, and multicast keeps finding the others.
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
		found, others := groupByRole(&view)
		if w.opt.DNSProvider == "" {
			found = append(found, others...)
		}
		for _, addr := range found {
			if !containsHost(listed, config.Host{addr}) {
				listed = append(listed, config.Host{addr})
			}
		}
	}
	w.text.editHosts(listed, nil)
	if len(listed) == 1 && w.opt.DNSProvider == "" { // other hosts need multicast until they have this file
		w.text.remove("gossip", "send")
	}
	w.text.remove("gossip", "peers")
	w.text.set("node", "address", strconv.Quote(fmt.Sprint(":", cfg.Node.Address.Port())), "")
	for _, list := range trustLists {
		if w.text.value(list.table, list.key) == "" {
			continue
		}
		w.text.addToList(list.table, list.key, "hosts", "")
		for _, h := range listed {
			w.text.removeAddress(list.table, list.key, h[0])
		}
	}
	return listed, nil
}
