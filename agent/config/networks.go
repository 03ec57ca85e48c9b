package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/text/document"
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
		if strings.EqualFold(it.Text, hostsKeyword) {
			for _, x := range p.hostNetworks(key, it.Line) {
				out, lines = append(out, x), append(lines, it.Line)
			}
			continue
		}
		words := []string{it.Text}
		if isTemplate(it.Text) {
			words = p.evalTemplate(key, it.Line, it.Text)
		} else if strings.EqualFold(it.Text, "localhost") {
			words = []string{"127.0.0.1", "::1"}
		}
		for _, w := range words {
			x, err := parseNetwork(w)
			if err != nil {
				p.Errorf(it.Line, "%s: %v", key, err)
				continue
			}
			if isTemplate(it.Text) {
				x = p.env.widenToInterfaceNetwork(x)
			} else if odd := p.describeOddNetwork(key, it.Text, x); odd != "" {
				p.Warnf(it.Line, "%s has %s", key, odd)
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
	n := strings.Count(fixed, ".") + 1
	if fixed != s && strings.Count(s, ".") <= 3 {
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

// describeOddNetwork returns a warning if x, which was written as text in the setting key, is much
// smaller or larger than it appears. Otherwise it returns "".
func (p *parser) describeOddNetwork(key, text string, x netip.Prefix) string {
	a := x.Addr()
	switch bare := x.IsSingleIP() && !strings.Contains(text, "/"); {
	case x.Bits() == 0 && strings.Trim(text, "0.:/[]") != "":
		return fmt.Sprintf("%q, which matches all addresses: "+
			"put the network's prefix length after the /, or use %q if this is intended", text, x)
	case !bare:
	// The unspecified address matches clients of a Unix socket.
	case a.IsUnspecified() && p.hasUnixListener && (key == "proxy.trusted_proxies" || key == "listen.proxy_protocol"):
	case a.IsUnspecified():
		return fmt.Sprintf("%q, a single address that matches no client: "+
			`use a network such as "10.58.4.0/24", or "%v/0" for all addresses`, text, a)
	case (a.Is4() && a.As4()[3] == 0) || strings.HasSuffix(text, "::"):
		return fmt.Sprintf("%q, which is a single address, not a network: "+
			`add a prefix length, as in "10.58.4.0/24", or use %q if this is intended`, text, x)
	}
	return ""
}
