package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"backhand/agent/config/internal/document"
	"backhand/gossip/node"
)

// parseNetwork parses a CIDR network, or an IP address as a single-address network.
func parseNetwork(s string) (netip.Prefix, error) {
	if x, err := netip.ParsePrefix(asCIDR(s)); err == nil {
		if a := x.Addr(); a.Is4In6() && x.Bits() >= 96 {
			x = netip.PrefixFrom(a.Unmap(), x.Bits()-96)
		}
		return x.Masked(), nil
	}
	a, err := netip.ParseAddr(asCIDR(s))
	if err != nil || a.Zone() != "" {
		return netip.Prefix{}, fmt.Errorf("%q is not a CIDR network or an IP address: %s", s,
			networkHint(s))
	}
	a = a.Unmap()
	return netip.PrefixFrom(a, a.BitLen()), nil
}

func loopbackNetworks() []netip.Prefix {
	return []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}
}

// readNetworks reads a list of CIDR networks, addresses and templates that yield either.
func (p *parser) readNetworks(s *section, key string) []netip.Prefix {
	out, _ := p.readNetworksWithLines(s, key)
	return out
}

// readNetworksWithLines is like readNetworks but also returns the line of each network.
func (p *parser) readNetworksWithLines(s *section, key string) (out []netip.Prefix, lines []int) {
	return p.parseNetworks(s.FullKey(key), s.SplitStrings(key, `"10.58.4.0/24"`))
}

// parseNetworks parses the entries of a setting, and returns the line of each network.
func (p *parser) parseNetworks(key string, items []document.Item) (out []netip.Prefix, lines []int) {
	for _, it := range items {
		words := []string{it.Text}
		if isTemplate(it.Text) {
			words = p.evalTemplate(key, it.Line, it.Text)
		} else if strings.EqualFold(it.Text, "localhost") {
			words = []string{"127.0.0.1", "::1"}
		}
		for _, w := range words {
			x, err := parseNetwork(w)
			if err != nil {
				p.Wrong(it.Line, "%s: %v", key, err)
				continue
			}
			if isTemplate(it.Text) {
				x = p.env.widenToInterfaceNetwork(x)
			} else {
				p.warnNetwork(key, it, x)
			}
			out, lines = append(out, x), append(lines, it.Line)
		}
	}
	return out, lines
}

// asCIDR converts notations such as "10.58.4.*", "10.58.4.0/255.255.255.0" and "[fd00::]/8" to
// CIDR. It returns other input unchanged.
func asCIDR(s string) string {
	if strings.HasPrefix(s, "[") && !strings.Contains(s, "]:") {
		return strings.Replace(s[1:], "]", "", 1)
	}
	if addr, mask, _ := strings.Cut(s, "/"); net.ParseIP(mask).To4() != nil && !strings.Contains(addr, ":") {
		// The mask 0.0.0.0 is excluded: in router notation it means one host.
		if ones, _ := net.IPMask(net.ParseIP(mask).To4()).Size(); ones > 0 {
			return addr + "/" + strconv.Itoa(ones)
		}
	}
	fixed := s
	for strings.HasSuffix(fixed, ".*") {
		fixed = strings.TrimSuffix(fixed, ".*")
	}
	if n := strings.Count(fixed, ".") + 1; fixed != s && strings.Count(s, ".") <= 3 {
		return fixed + strings.Repeat(".0", 4-n) + "/" + strconv.Itoa(8*n)
	}
	return s
}

// networkHint returns advice for an invalid network. Guesses are only suggested, never applied,
// because they could widen access.
func networkHint(s string) string {
	if slices.Contains([]string{"*", "*.*.*.*", "all", "any", "0/0"}, strings.ToLower(s)) {
		return `use ["0.0.0.0/0", "::/0"] to match all addresses`
	}
	if x, err := netip.ParsePrefix(asCIDR(strings.TrimRight(s, ".xX") + ".*")); err == nil {
		return fmt.Sprintf("use %q if you mean that network", x)
	}
	if a, err := netip.ParseAddrPort(s); err == nil {
		return fmt.Sprintf("use %q, without a port", a.Addr())
	}
	return `use a value such as "10.58.4.0/24"`
}

// warnNetwork warns about a network that is much smaller or larger than it appears.
func (p *parser) warnNetwork(key string, it document.Item, x netip.Prefix) {
	a := x.Addr()
	switch bare := x.IsSingleIP() && !strings.Contains(it.Text, "/"); {
	case x.Bits() == 0 && strings.Trim(it.Text, "0.:/[]") != "":
		p.Odd(it.Line, "%s has %q, which matches all addresses: "+
			"put the network's prefix length after the /, or use %q if this is intended", key,
			it.Text, x)
	case !bare:
	// The unspecified address matches clients of a Unix socket.
	case a.IsUnspecified() && p.hasUnixListener && (key == "proxy.trusted_proxies" || key == "listen.proxy_protocol"):
	case a.IsUnspecified():
		p.Odd(it.Line, "%s has %q, a single address that matches no client: "+
			`use a network such as "10.58.4.0/24", or "%v/0" for all addresses`, key, it.Text, a)
	case a.Is4() && a.As4()[3] == 0 || strings.HasSuffix(it.Text, "::"):
		p.Odd(it.Line, "%s has %q, which is a single address, not a network: "+
			`add a prefix length, as in "10.58.4.0/24", or use %q if this is intended`, key, it.Text,
			x)
	}
}

// networkFile is the result of reading a file of networks.
type networkFile struct {
	networks []netip.Prefix
	err      error
}

// readClientNetworks reads route.allow or route.deny, in which an entry that begins with a slash
// names a file of networks. ok is false if a file cannot be used, and the route must then refuse
// all clients. The result is nil only if the setting is absent.
func (p *parser) readClientNetworks(s *section, key string) (networks []netip.Prefix, ok bool) {
	if s.Get(key); !s.Has(key) {
		return nil, true
	}
	var inline, files []document.Item
	for _, it := range s.Strings(key, `"10.58.4.0/24"`) {
		if strings.HasPrefix(it.Text, "/") {
			files = append(files, it)
		} else {
			inline = append(inline, it.Split()...)
		}
	}
	networks, _ = p.parseNetworks(s.FullKey(key), inline)
	ok = true
	for _, it := range files {
		f := p.readNetworkFile(it.Text)
		switch {
		case f.err != nil:
			ok = false
			a := Absent{What: s.FullKey(key) + " " + it.Text, Closes: "the route rejects all clients"}
			p.reportAbsent(it.Line, a, "%s: %v: correct the file or its path", s.FullKey(key), f.err)
		case networks == nil:
			networks = f.networks // shared, so that the proxy indexes a file only once
		default:
			networks = slices.Concat(networks, f.networks)
		}
	}
	if networks == nil {
		networks = []netip.Prefix{}
	}
	return networks, ok
}

func (p *parser) readNetworkFile(name string) networkFile {
	f, known := p.networkFiles[name]
	if known {
		return f
	}
	var text []byte
	if text, f.err = p.env.ReadFile(name); f.err == nil {
		f.networks, f.err = parseNetworkFile(name, text)
	}
	p.networkFiles[name] = f
	return f
}

// parseNetworkFile reads one address or network per line. # and ; begin a comment.
func parseNetworkFile(name string, text []byte) (networks []netip.Prefix, _ error) {
	lines := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(node.PlainText(text)))
	number := 0
	for line := range strings.Lines(lines) {
		number++
		if i := strings.IndexAny(line, "#;"); i >= 0 {
			line = line[:i]
		}
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		n, err := parseNetwork(line)
		if err != nil { // the line is not quoted, because the wrong file may hold secrets
			return nil, fmt.Errorf("%s:%d is not an address or a network such as 192.0.2.0/24", name, number)
		}
		networks = append(networks, n)
	}
	return slices.Clip(networks), nil
}
