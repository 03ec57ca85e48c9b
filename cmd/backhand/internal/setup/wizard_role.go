package setup

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

func (w *wizard) chooseAddress() error {
	all, err := interfaceAddresses()
	if err != nil {
		return err
	}
	var names []string
	for _, a := range all {
		names = append(names, fmt.Sprintf("%v (%s)", a.Addr(), a.Interface))
	}
	available, wanted := cmp.Or(strings.Join(names, ", "), "only loopback"), w.opt.Address
	if guess, _ := guessAddress(all); wanted == "" && len(all) > 1 {
		if wanted, err = w.prompt("This host has "+available+". Which address do other hosts use to reach it?",
			guess.Addr().String()); err != nil {
			return err
		}
	}
	if wanted != "" {
		network, _ := netip.ParsePrefix(wanted)
		addr, _ := netip.ParseAddr(wanted)
		all = slices.DeleteFunc(all, func(a interfaceAddress) bool { return a.Addr() != addr && !network.Contains(a.Addr()) })
	}
	var ok bool
	if w.address, ok = guessAddress(all); !ok {
		return usagef("setup: set --address to one of this host's addresses: %s", available)
	}
	w.config.Address = netip.AddrPortFrom(w.address.Addr(), uint16(w.opt.Port))
	w.config.Accept = []netip.Prefix{w.address.Masked()}
	for _, text := range w.opt.Peers {
		peer, err := netip.ParseAddr(text)
		if err != nil {
			return usagef("setup: --peer is %q, want an IP address; you can add host names to "+
				"the configuration later", text)
		}
		w.config.Peers = append(w.config.Peers, netip.AddrPortFrom(peer, 4445).String())
		if !w.address.Contains(peer) {
			w.config.Accept = append(w.config.Accept, netip.PrefixFrom(peer, peer.BitLen()))
		}
	}
	if len(w.config.Peers) == 0 && (!w.address.Multicast || w.address.IsSingleIP()) {
		return usagef(
			"setup: cannot use multicast from %v on %s: list each host of the cluster with --peer",
			w.address.Prefix, w.address.Interface)
	}
	return nil
}

// inspectHost detects and prints the host's address, port usage and firewall status.
func (w *wizard) inspectHost() error {
	printRow := func(label, value string) { fmt.Fprintf(w.out, "  %-10s %s\n", label, value) }
	fmt.Fprintln(w.out, "This host:")
	printRow("address", fmt.Sprintf("%v on %s", w.address.Prefix, w.address.Interface))
	if len(w.config.Peers) == 0 {
		printRow("multicast", w.address.Interface+" supports it; if the network does not, as in most "+
			"clouds, use --peer")
	}
	w.hasSystemd = isSystemdRunning()
	w.portOwner = w.env.Sanitize(findPortOwner(w.config.Address))
	printRow(fmt.Sprint("port ", w.config.Address.Port()), cmp.Or(w.portOwner, "free"))
	status, err := fetchHTTPStatus(w.ctx, DefaultOriginURL)
	if w.hasWebServer = err == nil || w.portOwner != ""; err == nil {
		printRow("port 8080", fmt.Sprint("a web server responds with ", status))
	} else {
		printRow("port 8080", "no web server")
	}
	printRow("firewall", describeFirewall(w.ctx, w.config.Address.Port()))
	return nil
}

func (w *wizard) chooseRole() error {
	cfg := &w.config
	cfg.Cluster, cfg.Farm = w.opt.Cluster, w.opt.Farm
	cfg.Balancer, cfg.Origin, cfg.Shared = w.opt.Balancer, w.opt.Origin, w.opt.Shared
	cfg.NoClients, cfg.Announce = w.opt.NoClients, w.opt.Announce
	if w.input != nil {
		if err := w.promptForRole(); err != nil {
			return err
		}
	}
	switch {
	case cfg.Announce:
		return w.configureAnnouncing()
	case !cfg.Balancer && cfg.Origin == "":
		return usagef("setup: a host that is neither a web server nor a load balancer needs no agent")
	case cfg.NoClients && cfg.Balancer:
		return usagef("setup: a load balancer must accept clients: remove --no-clients")
	case cfg.NoClients && w.opt.Move:
		return usagef("setup: --move keeps the site available on this host: remove --no-clients, " +
			"and set clients = false in [[listen]] when all clients use the load balancers")
	case !cfg.Balancer && len(cfg.Shared) > 0:
		return usagef("setup: only load balancers can share addresses: add --balancer")
	case parsePort(cfg.Origin) != 0:
		cfg.Origin = "http://127.0.0.1:" + cfg.Origin
	case cfg.Origin != "" && !strings.Contains(cfg.Origin, ":/"):
		cfg.Origin = "http://" + cfg.Origin
	}
	return nil
}

func (w *wizard) promptForRole() error {
	cfg := &w.config
	serves, err := w.confirm("Does a web server on this host serve the site?",
		map[bool]string{true: "yes", false: "no"}[w.hasWebServer])
	if serves {
		// The offer adds no question, so that scripted answers keep their order.
		fmt.Fprint(w.out, announceOffer)
		cfg.Origin, err = w.prompt("At which URL does it listen, or will it listen after moving?", DefaultOriginURL)
	}
	if err != nil {
		return err
	}
	if strings.EqualFold(strings.Trim(cfg.Origin, `"`), "announce") {
		cfg.Origin, cfg.Announce = "", true
		return w.promptForWebServerPort()
	}
	cfg.Balancer, err = w.confirm("Is this host a load balancer?", "yes")
	// A web server that is using the port still has direct clients.
	if err == nil && serves && !cfg.Balancer && !cfg.NoClients && w.portOwner == "" {
		cfg.NoClients, err = w.confirm(
			"Reject clients that bypass the load balancers and their access rules?", "yes")
	}
	if !cfg.Balancer || len(cfg.Shared) > 0 {
		return err
	}
	shared, err := w.prompt("Which unused IP addresses do the load balancers share, if any?", "")
	cfg.Shared = strings.Fields(strings.ReplaceAll(shared, ",", " "))
	return err
}
