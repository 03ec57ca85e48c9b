package setup

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip/doctor"
	"backhand/gossip/node"
)

// inspectHost detects and prints the host's address, port usage and firewall status.
func (w *wizard) inspectHost() error {
	printRow := func(label, value string) { fmt.Fprintf(w.out, "  %-10s %s\n", label, value) }
	fmt.Fprintln(w.out, "This host:")
	if !w.config.Standalone {
		printRow("address", fmt.Sprintf("%v on %s", w.address.Prefix, w.address.Interface))
	}
	if len(w.config.Hosts) == 0 && !w.config.Standalone {
		printRow("multicast", w.address.Interface+" supports it; in most clouds, or for a single "+
			"host, use --peer "+w.address.Addr().String()+" instead")
	}
	w.hasSystemd = isSystemdRunning()
	w.portOwner = w.env.Sanitize(findPortOwner(w.config.Address))
	printRow(fmt.Sprint("port ", w.config.Address.Port()), cmp.Or(w.portOwner, "free"))
	status, err := fetchHTTPStatus(w.ctx, DefaultOriginURL)
	w.hasWebServer = err == nil || w.portOwner != ""
	if err == nil {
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
	cfg.Balancer = w.opt.Balancer
	cfg.Origin = w.opt.Origin
	cfg.Shared = w.opt.Shared
	cfg.NoClients, cfg.Announce = w.opt.NoClients, w.opt.Announce
	if w.input != nil {
		if err := w.promptForRole(); err != nil {
			return err
		}
	}
	cfg.Balancer = cfg.Balancer || len(w.opt.Domains)+len(w.opt.Servers) > 0
	switch {
	case cfg.Announce:
		return w.configureAnnouncing()
	case !cfg.Balancer && cfg.Origin == "":
		return usagef("setup: a host that is neither a web server nor a front needs no agent; " +
			"to see its load anyway, use --watch-only")
	case cfg.NoClients && cfg.Balancer:
		return usagef("setup: a front must accept clients: remove --no-clients")
	case slices.Contains(cfg.Shared, cfg.Address.Addr().String()):
		return usagef("setup: this host's own address %v is in addresses.shared: give --shared an "+
			"unused address", cfg.Address.Addr())
	case !cfg.Balancer && len(cfg.Shared) > 0:
		return usagef("setup: only fronts can share addresses: add --balancer")
	}
	// A web server that has the agent's port has direct visitors, which must keep their site.
	cfg.NoClients = cfg.NoClients || (!cfg.Balancer && w.portOwner == "" && w.input == nil)
	// A public subnet has other tenants.
	isFree := findPortOwner(netip.AddrPortFrom(loopback, doctor.StatusPort)) == "" && cfg.Address.Port() != doctor.StatusPort
	if cfg.Subnet.IsValid() && !node.IsPublicAddr(cfg.Subnet.Addr()) && isFree {
		cfg.StatusPort = doctor.StatusPort
	}
	cfg.Origin = completeOrigin(cfg.Origin)
	for _, server := range w.opt.Servers {
		cfg.Servers = append(cfg.Servers, completeURL(server))
	}
	slices.Sort(cfg.Servers)
	cfg.Servers = slices.Compact(cfg.Servers)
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
	cfg.Balancer, err = w.confirm("Is this host a front (load balancer)?", "yes")
	// A web server that is using the port still has direct clients.
	if err == nil && serves && !cfg.Balancer && !cfg.NoClients && w.portOwner == "" {
		cfg.NoClients, err = w.confirm(
			"Reject clients that bypass the fronts and their access rules?", "yes")
	}
	if !cfg.Balancer || len(cfg.Shared) > 0 {
		return err
	}
	shared, err := w.prompt("Which unused IP addresses do the fronts share, if any?", "")
	cfg.Shared = splitList(shared)
	return err
}

// completeOrigin is like completeURL, but finds a web server that listens only on ::1, as Node.js
// does for "localhost".
func completeOrigin(text string) string {
	port := parsePort(text)
	onIPv6 := netip.AddrPortFrom(netip.IPv6Loopback(), port)
	if port != 0 && !acceptsConnections(netip.AddrPortFrom(loopback, port)) && acceptsConnections(onIPv6) {
		return "http://" + onIPv6.String()
	}
	return completeURL(text)
}
