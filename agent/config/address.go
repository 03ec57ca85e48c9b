package config

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/node"
)

// portOf reads a port from 1 to 65535.
func portOf(s string) (uint16, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("the port is %q: use a number from 1 to 65535", s)
	}
	return uint16(n), nil
}

// addrPort reads "host:port". The host is an IP address, or, if it is empty or *, the zero Addr. localhost is 127.0.0.1.
func addrPort(s string) (netip.Addr, uint16, error) {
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
	if host = strings.TrimSpace(host); strings.EqualFold(host, "localhost") {
		host = "127.0.0.1"
	}
	n, err := portOf(strings.TrimSpace(port))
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

// hostPort reads "host:port", where the host may be a template that gives one address; if it is empty, it is the zero Addr.
// What is wrong is noted.
func (p *parser) hostPort(key string, line int, text string) (a netip.Addr, port uint16, ok bool) {
	if !isTemplate(text) {
		a, port, err := addrPort(text)
		if err != nil {
			p.Wrong(line, "%s: %v", key, err)
		}
		return a, port, err == nil
	}
	tmpl, digits, err := splitTemplate(text)
	if err == nil {
		port, err = portOf(digits)
	}
	if err != nil {
		p.Wrong(line, "%s: %v", key, err)
		return netip.Addr{}, 0, false
	}
	a, ok = p.evaluateOne(key, line, tmpl)
	return a, port, ok
}

// isLinkLocal reports whether an address of IPv6 means nothing to whoever does not know the interface.
func isLinkLocal(a netip.Addr) bool { return a.Is6() && a.IsLinkLocalUnicast() }

const exampleBase = `"http://127.0.0.1:8080"`

// readBase reads "http://host:port", https or h2c, and gives a port to what has none, so that nobody needs to know which it
// is.
func readBase(s *section, key string) *url.URL {
	u := readURL(s, key, exampleBase, "http", "https", "h2c")
	if u == nil {
		return nil
	}
	if u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.ForceQuery {
		s.Wrong(s.LineOf(key),
			"%s is %q: remove everything after the port; the request's own path is used", s.Full(key),
			u)
		return nil
	}
	u.Path = ""
	return u
}

// readBasePath reads what readBase does, and a path behind it, which loses the slash at its end.
func readBasePath(s *section, key string) *url.URL {
	u := readURL(s, key, exampleBase, "http", "https", "h2c")
	switch {
	case u == nil:
		return nil
	case u.RawQuery != "" || u.ForceQuery:
		s.Wrong(s.LineOf(key), "%s is %q: remove the query string; the request's own query is used",
			s.Full(key), u)
		return nil
	}
	if u.Opaque != "" {
		return u // a Unix socket, whose path was seen to
	}
	text, _ := s.Text(key, exampleBase)
	_, rest, _ := strings.Cut(withScheme(text), "://")
	n := strings.IndexByte(rest, '/')
	if n < 0 {
		return u
	}
	path := rest[n:] // as it is written; u has encoded what may not stand in it
	if err := checkSent(path); err != nil {
		s.Wrong(s.LineOf(key), "%s is %q: %v", s.Full(key), text, err)
		return nil
	}
	if strings.HasSuffix(path, "/") {
		u.Path, u.RawPath = strings.TrimSuffix(u.Path, "/"), strings.TrimSuffix(u.RawPath, "/")
	}
	return u
}

// readPage reads the URL of a page: "http://host:port/path?query".
func readPage(s *section, key, example string) *url.URL { return readURL(s, key, example, "http") }

// readURL reads a URL of one of the schemes, and gives it a port if it has none.
func readURL(s *section, key, example string, schemes ...string) *url.URL {
	text, ok := s.Text(key, example)
	if !ok {
		return nil
	}
	if scheme, socket, isSocket := cutSocket(text); isSocket {
		return socketURL(s, key, scheme, socket, schemes)
	}
	u := parseURL(s, key, withScheme(text), example, schemes...)
	if u != nil {
		switch _, err := netip.ParseAddr(u.Hostname()); {
		case withScheme(text) != text && (u.Port() == "443" || u.Port() == "8443"):
			s.Wrong(s.LineOf(key),
				"%s is %q, and that port is commonly used for TLS: add https:// or http:// before it",
				s.Full(key), text)
		case err != nil && strings.Trim(u.Hostname(), "0123456789.") == "":
			s.Odd(s.LineOf(key), "%s is %q, whose host is not a valid IP address and would be "+
				"looked up in DNS: "+
				"use four numbers from 0 to 255 without leading zeros, and a colon before the port",
				s.Full(key), text)
		}
		u.Host = node.HostPort(u)
	}
	return u
}

// withScheme puts http:// before "host:port/path", of which an empty host is this one. Anything else stays as it is, also a single word,
// which may as well be a port or the name of a farm.
func withScheme(text string) string {
	first, _, _ := strings.Cut(text, "/")
	host, port, err := net.SplitHostPort(first)
	switch hasPort := err == nil && isPort(port); {
	case hasPort && host == "":
		return "http://127.0.0.1" + text
	case hasPort, isHost(strings.Trim(first, "[]")) && (strings.ContainsAny(first, ".[") || strings.EqualFold(first, "localhost")):
		return "http://" + text
	}
	return text
}

// parseURL reads a URL of one of the schemes, with a port or without.
func parseURL(s *section, key, text, example string, schemes ...string) *url.URL {
	u, err := url.Parse(text)
	why := ""
	switch {
	case err != nil || u.Scheme == "" || u.Opaque != "" || strings.ContainsAny(text, " \t\r\n"):
		why = "which is not a URL: use one such as " + example
	case !slices.Contains(schemes, u.Scheme):
		why = "but this setting supports only " + strings.Join(schemes, ", ") +
			": use a URL such as " + example
	case u.Hostname() == "" || u.User != nil || strings.Contains(text, "#"):
		why = "but it must have a host and no user name or fragment: use a URL such as " + example
	case !isHost(u.Hostname()):
		why = "whose host is not a valid name or IP address: use a URL such as " + example
	}
	if why != "" {
		if u != nil && u.User != nil {
			text = u.Redacted()
		}
		s.Wrong(s.LineOf(key), "%s is %q, %s", s.Full(key), text, why)
		return nil
	}
	if port := u.Port(); port != "" {
		if _, err := portOf(port); err != nil {
			s.Wrong(s.LineOf(key), "%s is %q: %v", s.Full(key), text, err)
			return nil
		}
	}
	return u
}

// isHost reports whether a text may be a host name or an IP address.
func isHost(s string) bool {
	if a, err := netip.ParseAddr(s); err == nil {
		return !strings.ContainsFunc(a.Zone(), func(r rune) bool { return r <= ' ' || r > '~' }) // no URL could have it
	}
	return len(s) > 0 && len(s) <= 255 && onlyOf(s, "-._") && strings.Trim(s, ".-") != ""
}

// onlyOf reports whether a text has only letters, digits and these others.
func onlyOf(s, others string) bool {
	return strings.IndexFunc(s, func(r rune) bool {
		isAlnum := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		return !isAlnum && !strings.ContainsRune(others, r)
	}) < 0
}
