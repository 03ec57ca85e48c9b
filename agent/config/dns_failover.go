package config

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// DNSFailover configures how fronts keep their A and AAAA records true.
type DNSFailover struct {
	// Names are in lowercase, without a final dot. There are none if this host takes no part.
	Names []string
	// Hosts has the public addresses of each host, at most one per IP version. A host is known by
	// its addresses or, behind NAT, by its node name. By default, they follow from [Config.Hosts],
	// and each key is a host's first address there.
	Hosts map[string][]netip.Addr
	TTL   time.Duration
	// DNS has the settings of the provider. Without a provider, problems are only reported.
	DNS ACMEDNS
	// Port and TLS describe this host's main listener for clients. Other hosts are probed there.
	Port uint16
	TLS  bool
}

// These limits keep a whole cluster within the rate limit of Cloudflare's API.
const maxFailoverNames, maxFailoverHosts = 4, 8

// readDNSFailover reads [dns_failover]. It must run after the listeners are read.
func (p *parser) readDNSFailover(s *section) {
	const exampleName, exampleHosts = `"example.com"`, `{ www1 = "192.0.2.1", www2 = "198.51.100.1" }`
	f := &p.cfg.DNSFailover
	for _, it := range s.SplitStrings("names", exampleName) {
		switch name := normalizeDNSName(toPunycode(it.Text)); {
		case !isPlainDNSName(name):
			p.Errorf(it.Line, "dns_failover.names has %q: use a name such as %s, and make wildcards "+
				"CNAME records for it", it.Text, exampleName)
		case !slices.Contains(f.Names, name):
			f.Names = append(f.Names, name)
		}
	}
	if len(f.Names) > maxFailoverNames {
		p.Errorf(s.LineOf("names"), "dns_failover.names has %d names, and the maximum is %d: make the "+
			"others CNAME records", len(f.Names), maxFailoverNames)
	}
	hosts := s.Section("hosts")
	f.TTL = s.Duration("ttl", time.Minute, time.Second, time.Hour).Truncate(time.Second)
	p.readDNSProviderSettings(s, &f.DNS)
	s.ReportUnknownKeys()
	if !s.Exists() || p.Broken {
		return
	}
	if !s.Has("names") {
		s.ReportMissing("names", "["+exampleName+"]")
	} else if s.IsEmptyList("names") {
		p.Errorf(s.LineOf("names"), "dns_failover.names is empty: list the site's name, such as %s", exampleName)
	}
	switch {
	case !s.Has("hosts") && p.hasHosts:
		f.Hosts = p.impliedFailoverHosts(s)
	case !s.Has("hosts"):
		s.ReportMissing("hosts", exampleHosts)
	case hosts.Exists() && len(hosts.Keys()) == 0:
		p.Errorf(s.LineOf("hosts"), "dns_failover.hosts is empty: list the fronts, as in %s", exampleHosts)
	default:
		f.Hosts = p.readFailoverHosts(hosts)
	}
	if f.DNS.Provider == "cloudflare" && f.TTL < time.Minute {
		p.Errorf(s.LineOf("ttl"), `dns_failover.ttl is below Cloudflare's minimum: use "1m"`)
	}
	l, ok := p.findMainListener()
	if !ok || p.announceOnly {
		p.Warnf(s.Line(), "[dns_failover] has no effect, because this host accepts no clients on a "+
			"TCP port: keep it only on the fronts")
		*f = DNSFailover{}
		return
	}
	f.Port, f.TLS = l.port, l.usesTLS()
	p.readDNSProvider(s, &f.DNS, true)
	isLocal := func(a netip.Addr) bool { return !a.IsLoopback() && p.env.isLocalAddr(a) }
	hasLocalAddr := slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(f.Hosts))...), isLocal)
	isListed := hasLocalAddr || f.Hosts[p.cfg.Node.Address.Addr().String()] != nil // behind NAT, as with the default
	if name := p.cfg.Node.Name; len(f.Hosts) > 0 && s.Has("hosts") && !hosts.Has(name) && !isListed {
		p.Warnf(s.LineOf("hosts"), "dns_failover.hosts has %s, but this node is named %q and has none of "+
			"their addresses: add it, or set node.name", strings.Join(slices.Sorted(maps.Keys(f.Hosts)), ", "), name)
	}
}

func isPlainDNSName(name string) bool {
	isInvalid := func(label string) bool { return label == "" || len(label) > 63 || label[0] == '-' }
	return isOrderableHost(name) && len(name) <= 253 && !slices.ContainsFunc(strings.Split(name, "."), isInvalid)
}

func (p *parser) readFailoverHosts(s *section) map[string][]netip.Addr {
	const example = `"192.0.2.1"`
	hosts, owners := map[string][]netip.Addr{}, map[netip.Addr]string{}
	for _, name := range s.Keys() {
		key := s.FullKey(name)
		switch {
		case slices.Contains([]string{"provider", "key_name", "key_algorithm", "key_file", "hook", "ttl", "resolvers", "server"}, name):
			p.Errorf(s.LineOf(name), "%s is in the list of hosts: move the settings above [dns_failover.hosts]", name)
			continue
		case s.IsEmptyList(name):
			p.Errorf(s.LineOf(name), "%s is empty: use the host's public address, such as %s", key, example)
		}
		for _, it := range s.SplitStrings(name, example) {
			a, err := netip.ParseAddr(it.Text)
			a = a.Unmap()
			switch {
			case err != nil || (!a.IsGlobalUnicast() && !a.IsLoopback()) || a.Zone() != "":
				p.Errorf(it.Line, "%s has %q: use the host's public address, without a port, such as %s",
					key, it.Text, example)
			case owners[a] != "":
				p.Errorf(it.Line, "%s has %v, which is already listed for %q: remove one", key, a, owners[a])
			case p.isSharedAddress(a):
				p.Errorf(it.Line, "%s has the shared address %v: use the host's own address", key, a)
			case slices.ContainsFunc(hosts[name], func(o netip.Addr) bool { return o.Is4() == a.Is4() }):
				p.Errorf(it.Line, "%s has two addresses of one IP version: keep one", key)
			default:
				hosts[name], owners[a] = append(hosts[name], a), name
			}
		}
	}
	if len(hosts) > maxFailoverHosts {
		p.Errorf(s.Line(), "dns_failover.hosts has %d hosts, and the maximum is %d: publish only some "+
			"of them, which also forward to the others", len(hosts), maxFailoverHosts)
	}
	return hosts
}

// findMainListener returns the clients' listener on port 443, or else on port 80, or else the first
// one, preferably not on loopback.
func (p *parser) findMainListener() (listener, bool) {
	rank := func(l listener) int {
		if l.host.IsLoopback() {
			return -2
		}
		return slices.Index([]uint16{80, 443}, l.port)
	}
	all := slices.DeleteFunc(slices.Clone(p.listeners), func(l listener) bool { return l.port == 0 || l.conf.NoClients })
	if len(all) == 0 {
		return listener{}, false
	}
	return slices.MaxFunc(all, func(a, b listener) int { return rank(a) - rank(b) }), true
}
