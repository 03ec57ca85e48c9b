// Package clientaddr extracts all client and proxy addresses from a request, for access control on
// the status page and the Athena API.
//
// Callers require every address to be allowed, so a forged header can only deny access. A malformed
// header denies access too.
package clientaddr

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
)

// Requests that exceed these limits are rejected.
const (
	maxAddrs       = 32   // including the TCP peer
	maxHeaderBytes = 4096 // all forwarding headers combined
)

// Append appends the TCP peer's address, then every address in X-Forwarded-For, X-Real-Ip and
// Forwarded (RFC 7239), trusted or not. An error means that the client cannot be identified.
func Append(addrs []netip.Addr, r *http.Request) ([]netip.Addr, error) {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	switch {
	case err != nil && (r.RemoteAddr == "" || r.RemoteAddr[0] == '@' || r.RemoteAddr[0] == '/'):
		return nil, errors.New("clients on a Unix socket have no IP address; connect over TCP")
	case err != nil:
		return nil, fmt.Errorf("invalid remote address %q", r.RemoteAddr)
	}
	addrs = append(addrs, peer.Addr().Unmap().WithZone(""))
	size := 0
	for _, header := range [...]string{"X-Forwarded-For", "X-Real-Ip", "Forwarded"} {
		for _, value := range r.Header[header] {
			size += len(value)
			if size > maxHeaderBytes {
				return nil, errors.New("the forwarding headers are too long")
			}
			if header == "Forwarded" {
				addrs, err = appendForwarded(addrs, value)
			} else {
				addrs, err = appendAddressList(addrs, value)
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w", header, err)
			}
		}
	}
	return addrs, nil
}

// appendAddressList appends the addresses in a comma-separated list.
func appendAddressList(addrs []netip.Addr, value string) ([]netip.Addr, error) {
	for word := range strings.SplitSeq(value, ",") {
		var err error
		addrs, err = appendAddress(addrs, strings.Trim(word, " \t"))
		if err != nil {
			return nil, err
		}
	}
	return addrs, nil
}

// appendForwarded appends the for= and by= addresses of a Forwarded header (RFC 7239, section 4).
func appendForwarded(addrs []netip.Addr, value string) ([]netip.Addr, error) {
	for rest, more := value, true; more; {
		var name, text string
		var err error
		name, text, rest, more, err = cutForwardedPair(rest)
		if err != nil {
			return nil, err
		}
		// Skip an obfuscated by=, as agents send. The next hop reports that proxy's address.
		if strings.EqualFold(name, "for") || (strings.EqualFold(name, "by") && !strings.HasPrefix(text, "_")) {
			addrs, err = appendAddress(addrs, text)
			if err != nil {
				return nil, err
			}
		}
	}
	return addrs, nil
}

var errMalformedForwarded = errors.New("expected pairs like for=192.0.2.1, separated by ; or ,")

// cutForwardedPair cuts the first name=value pair off a Forwarded header. An empty pair, as in
// "for=192.0.2.1;", is allowed.
func cutForwardedPair(s string) (name, value, rest string, more bool, err error) {
	s = strings.TrimLeft(s, " \t")
	end := strings.IndexAny(s, "=;,")
	if end < 0 {
		end = len(s)
	}
	name = strings.TrimRight(s[:end], " \t")
	s = s[end:]
	if strings.HasPrefix(s, "=") {
		value, s, err = cutForwardedValue(s[1:])
		if err != nil {
			return "", "", "", false, err
		}
		s = strings.TrimLeft(s, " \t")
		if name == "" {
			return "", "", "", false, errMalformedForwarded
		}
	} else if name != "" {
		return "", "", "", false, errMalformedForwarded
	}
	switch {
	case s == "":
		return name, value, "", false, nil
	case s[0] == ';' || s[0] == ',':
		return name, value, s[1:], true, nil
	}
	return "", "", "", false, errMalformedForwarded
}

// cutForwardedValue cuts a token or quoted string off the start of s.
func cutForwardedValue(s string) (value, rest string, err error) {
	if !strings.HasPrefix(s, `"`) {
		end := strings.IndexAny(s, " \t;,\"")
		if end < 0 {
			end = len(s)
		}
		return s[:end], s[end:], nil
	}
	var b strings.Builder
	for i := 1; i < len(s); i++ {
		switch {
		case s[i] == '"':
			return b.String(), s[i+1:], nil
		case s[i] == '\\' && i+1 < len(s):
			i++
		}
		b.WriteByte(s[i])
	}
	return "", "", errMalformedForwarded // unterminated quote
}

// appendAddress parses and appends one address, with or without a port: 192.0.2.1, 192.0.2.1:80,
// 2001:db8::1, [2001:db8::1]:80 or [2001:db8::1].
func appendAddress(addrs []netip.Addr, text string) ([]netip.Addr, error) {
	if len(addrs) >= maxAddrs {
		return nil, fmt.Errorf("more than %d addresses", maxAddrs)
	}
	a, err := netip.ParseAddr(text)
	if err != nil {
		if inner, ok := strings.CutPrefix(text, "["); ok && strings.HasSuffix(inner, "]") {
			a, err = netip.ParseAddr(strings.TrimSuffix(inner, "]"))
		}
	}
	if err != nil {
		var p netip.AddrPort
		p, err = netip.ParseAddrPort(text)
		a = p.Addr()
	}
	if err != nil {
		return nil, fmt.Errorf("%.64q is not an IP address", text)
	}
	return append(addrs, a.Unmap().WithZone("")), nil
}
