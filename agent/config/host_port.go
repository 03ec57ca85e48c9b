package config

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// parsePort parses a port from 1 to 65535.
func parsePort(s string) (uint16, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("the port is %q: use a number from 1 to 65535", s)
	}
	return uint16(n), nil
}

// parseAddrPort parses "IP:port". An empty host or * yields the zero Addr; localhost is 127.0.0.1.
func parseAddrPort(s string) (netip.Addr, uint16, error) {
	if _, bare, isURL := strings.Cut(s, "://"); isURL {
		return netip.Addr{}, 0, fmt.Errorf("%q is a URL: use only address:port, as in %q", s,
			strings.TrimSuffix(bare, "/"))
	}
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		bare := strings.Trim(s, "[]")
		if _, err := netip.ParseAddr(bare); err == nil {
			return netip.Addr{}, 0, fmt.Errorf("%q has no port: use address:port, such as %q", s,
				net.JoinHostPort(bare, "80"))
		}
		return netip.Addr{}, 0, fmt.Errorf("%q is not an address: "+
			`use address:port, such as "10.58.4.1:80" or "[fd00::1]:80"`, s)
	}
	host = strings.TrimSpace(host)
	if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1"
	}
	n, err := parsePort(strings.TrimSpace(port))
	if err != nil || host == "" || host == "*" {
		return netip.Addr{}, n, err
	}
	a, err := netip.ParseAddr(host)
	if err != nil {
		return netip.Addr{}, 0, fmt.Errorf("%q is not an IP address: use a numeric address", host)
	}
	if a.Zone() != "" {
		return netip.Addr{}, 0, fmt.Errorf("%q has an IPv6 zone, which other hosts cannot use: "+
			"use an address without %%%s", host, a.Zone())
	}
	return a.Unmap(), n, nil
}

// resolveHostPort is like parseAddrPort, but the host may be a template that yields one address. It
// records any error.
func (p *parser) resolveHostPort(key string, line int, text string) (a netip.Addr, port uint16, ok bool) {
	if !isTemplate(text) {
		a, port, err := parseAddrPort(text)
		if err != nil {
			p.Errorf(line, "%s: %v", key, err)
		}
		return a, port, err == nil
	}
	tmpl, digits, err := splitTemplate(text)
	if err == nil {
		port, err = parsePort(digits)
	}
	if err != nil {
		p.Errorf(line, "%s: %v", key, err)
		return netip.Addr{}, 0, false
	}
	a, ok = p.evalTemplateAddr(key, line, tmpl)
	return a, port, ok
}

// isLinkLocal reports whether a is an IPv6 link-local address, which is useless without a zone.
func isLinkLocal(a netip.Addr) bool { return a.Is6() && a.IsLinkLocalUnicast() }

// isHost reports whether s is a plausible host name or an IP address.
func isHost(s string) bool {
	if a, err := netip.ParseAddr(s); err == nil {
		// Reject zones that cannot appear in a URL.
		return !strings.ContainsFunc(a.Zone(), func(r rune) bool { return r <= ' ' || r > '~' })
	}
	return len(s) > 0 && len(s) <= 255 && isAlnumOr(s, "-._") && strings.Trim(s, ".-") != ""
}

// isAlnumOr reports whether s contains only ASCII letters, digits and characters in others.
func isAlnumOr(s, others string) bool {
	return strings.IndexFunc(s, func(r rune) bool {
		isAlnum := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z') || (r >= '0' && r <= '9')
		return !isAlnum && !strings.ContainsRune(others, r)
	}) < 0
}
