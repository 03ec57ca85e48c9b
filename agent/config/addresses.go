package config

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-sockaddr"
)

// Addresses configures virtual IPs, which 'backhand addresses' moves to hosts whose agent is ready.
type Addresses struct {
	Shared []netip.Addr // at most 32, IPv4 or IPv6. Default: none
	// Interface receives the addresses. Default: for each, the interface on its network.
	Interface string
	// Spread is how long a host may hold two addresses more than another before one is moved.
	// Default: 30s. Zero disables rebalancing.
	Spread time.Duration
}

// maxSharedAddresses is small enough that a host's claim to all addresses fits in one note.
const maxSharedAddresses = 32

// AddressesOf reads only the [addresses] table of a file, so it needs no access to the key files.
func AddressesOf(path string) (Addresses, error) {
	text, err := readConfigFile(path)
	if err != nil {
		return Addresses{}, err
	}
	p, s := parseOneTable(path, text, Env{LookupEnv: os.LookupEnv}, "addresses")
	p.cfg = &Config{}
	p.readAddresses(s)
	return p.cfg.Addresses, append(collectErrors(p.Diagnostics), p.otherFileErrors...).OrNil()
}

// readAddresses reads [addresses] and hides the shared addresses from the interface list, so that
// the file means the same on every host. It must run before other tables with addresses are read.
func (p *parser) readAddresses(s *section) {
	c := &p.cfg.Addresses
	const example = `["10.58.4.100"]`
	for _, it := range s.SplitStrings("shared", example) {
		text, _, hasLength := strings.Cut(it.Text, "/")
		a, err := netip.ParseAddr(text)
		a = a.Unmap()
		switch {
		case err != nil || !a.IsGlobalUnicast() || a.Zone() != "":
			p.Errorf(it.Line, "addresses.shared has %q: use an unused IP address in the load "+
				"balancers' network, without a port, such as %s", it.Text, example)
		case hasLength:
			p.Errorf(it.Line,
				"addresses.shared has %q: list each address separately, without a prefix length: %q",
				it.Text, text)
		case slices.Contains(c.Shared, a):
			p.Errorf(it.Line, "addresses.shared has %v twice: remove one", a)
		default:
			c.Shared = append(c.Shared, a)
		}
	}
	if len(c.Shared) > maxSharedAddresses {
		p.Errorf(s.LineOf("shared"), "addresses.shared has %d addresses: the maximum is %d",
			len(c.Shared), maxSharedAddresses)
	}
	if s.Exists() && !s.Has("shared") {
		s.ReportMissing("shared", example)
	}
	c.Interface, _ = s.String("interface", `"eth0"`)
	c.Spread = s.Duration("spread", 30*time.Second, 0, 24*time.Hour)
	s.ReportUnknownKeys()
	p.env.Interfaces = slices.DeleteFunc(slices.Clone(p.env.Interfaces), func(i sockaddr.IfAddr) bool { return p.isSharedAddress(interfaceAddr(i)) })
}

func (p *parser) isSharedAddress(a netip.Addr) bool {
	return slices.Contains(p.cfg.Addresses.Shared, a)
}

// checkAddresses warns if shared addresses lack gossip or a listener.
func (p *parser) checkAddresses(s *section) {
	if len(p.cfg.Addresses.Shared) == 0 || p.announceOnly {
		return
	}
	if !p.sendsBeats() {
		p.Warnf(s.Line(), "[addresses] needs beats, or the fronts cannot see each other and "+
			`hand over addresses: set [gossip] send = ["239.255.221.20:4445,1"]`)
	}
	for _, a := range p.cfg.Addresses.Shared {
		if !slices.ContainsFunc(p.listeners, func(l listener) bool { return l.acceptsAddr(a) }) {
			p.Warnf(s.LineOf("shared"),
				`no [[listen]] accepts clients on the shared address %v: set address = ":80"`, a)
		}
	}
}
