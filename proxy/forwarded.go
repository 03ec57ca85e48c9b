package proxy

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/rfc7239"
)

// forwarding is what we know and say of the client.
type forwarding struct {
	Client netip.Addr // the first address from the right that is not a trusted proxy's
	Proto  string     // with which the client came: http or https
	Host   string     // that the client asked for

	peer      netip.Addr
	trusted   bool     // peer is a trusted proxy
	addresses []string // X-Forwarded-For without peer, entry by entry
	elements  []string // Forwarded without peer, element by element
}

// identifyClient determines the client's address, scheme and host for a request that did not come
// over a hop.
func (x *exchange) identifyClient() {
	x.client.of(&x.req, x.a.peer, x.connectionScheme(), x.site)
	x.out.Client = x.client.Client
}

// connectionScheme returns "https" if TLS ends here or is known to end in front of the listener.
func (x *exchange) connectionScheme() string {
	if x.a.tls || x.a.proxiedTLS || x.listener != nil && x.listener.BehindTLS {
		return "https"
	}
	return "http"
}

// of fills in f for a request from peer. Forwarding headers count only if peer is a trusted proxy.
func (f *forwarding) of(req *h1.Request, peer netip.Addr, scheme string, s *site) {
	*f = forwarding{Client: peer, peer: peer, Proto: scheme, Host: text(req.Host)}
	f.trusted = contains(s.Trusted, peer)
	if f.trusted {
		f.inherit(&req.Section, s.Trusted, s.ClientHeader)
	}
}

// namesClient reports whether proxies use a header of that name for the client's address.
func (s *site) namesClient(name []byte) bool {
	return saysClient(name) || sameField(name, s.ClientHeader)
}

// inherit takes over what a trusted proxy says: clientHeader first, then X-Forwarded-*, then
// Forwarded.
//
// From a proxy in trusted_proxies that sends both X-Forwarded-For and Forwarded, which name different clients, the former is
// believed and the latter made anew: an origin must see one client address, whichever field it reads.
func (f *forwarding) inherit(s *h1.Section, trusted []netip.Prefix, clientHeader string) {
	past, _ := rfc7239.Parse(fieldLines(s, h1.Forwarded))
	var pastFor []string
	for _, e := range past {
		pastFor = append(pastFor, e.For)
	}
	if clientHeader != "" {
		f.addresses = splitList((&requestFields{section: s}).AppendHeader(nil, clientHeader))
	}
	if len(f.addresses) == 0 {
		f.addresses = splitList(fieldLines(s, h1.XForwardedFor))
	}
	if len(f.addresses) == 0 {
		f.addresses = withoutHidden(pastFor)
	}
	f.Client = rightmost(f.addresses, f.peer, trusted)
	if len(past) > 0 && rightmost(pastFor, f.peer, trusted) == f.Client {
		f.elements = rfc7239.Split(strings.Join(fieldLines(s, h1.Forwarded), ","))
	} else {
		past = nil // it tells another story than X-Forwarded-For
		for _, a := range f.addresses {
			if ip, ok := rfc7239.ParseNode(a); ok {
				f.elements = append(f.elements, string(rfc7239.AppendElement(nil, ip, "", "")))
			}
		}
	}
	f.Proto, f.Host = inherited(fieldLines(s, h1.XForwardedProto), past, f.Proto, f.Host, fieldLines(s, h1.XForwardedHost))
}

// keeps reports whether a field in which a trusted proxy says more of its past passes as it is. Those that append writes
// do not, nor what is written with underscores.
func (f *forwarding) keeps(fd *h1.Field) bool {
	switch fd.ID {
	case h1.Unknown, h1.XForwardedOther:
		return f.trusted && bytes.IndexByte(fd.Name, '_') < 0
	}
	return false
}

// append writes the fields, in place of all that there were. by is the name under which this node takes part.
func (f *forwarding) append(b []byte, by string) []byte {
	b = append(b, "X-Forwarded-For: "...)
	for _, a := range f.addresses {
		b = append(append(b, a...), ", "...)
	}
	b = f.peer.AppendTo(b)
	b = append(b, "\r\nX-Forwarded-Proto: "...)
	b = append(b, f.Proto...)
	if f.Host != "" {
		b = append(b, "\r\nX-Forwarded-Host: "...)
		b = append(b, f.Host...)
	}
	b = append(b, "\r\nForwarded: "...)
	for _, e := range f.elements {
		b = append(append(b, e...), ", "...)
	}
	b = rfc7239.AppendElement(b, f.peer, f.Host, f.Proto)
	b = append(append(b, ";by=_"...), by...)
	return append(b, "\r\n"...)
}

// askedHost returns which host the client asked for, with the port if it named one; "" if it named none. Over a hop, the front has
// said so.
func (x *exchange) askedHost() string {
	if x.hop == nil {
		return x.client.Host
	}
	return text(x.req.Value(h1.XForwardedHost))
}

// clientPort returns the port at which a client has asked for a host: that which it named, else that of the scheme.
func clientPort(host, proto string) string {
	if port := portIn(host); port != "" {
		return port
	}
	if proto == "https" {
		return "443"
	}
	return "80"
}

// portIn returns the port that stands behind a host; "" if there is none.
func portIn(host string) string {
	i := strings.LastIndexByte(host, ':')
	if i < 0 || i < strings.LastIndexByte(host, ']') {
		return ""
	}
	port := host[i+1:]
	for j := range len(port) {
		if port[j] < '0' || '9' < port[j] {
			return ""
		}
	}
	return port
}

// inherited returns proto and host as X-Forwarded-* have them, else as the first element of Forwarded does, else as
// given.
func inherited(xProto []string, past []rfc7239.Element, proto, host string, xHost []string) (string, string) {
	if len(past) > 0 {
		proto = knownProto(past[0].Proto, proto)
		if past[0].Host != "" {
			host = past[0].Host
		}
	}
	if l := splitList(xProto); len(l) > 0 {
		proto = knownProto(l[0], proto)
	}
	if l := splitList(xHost); len(l) > 0 {
		host = l[0]
	}
	return proto, host
}

func knownProto(s, otherwise string) string {
	switch strings.ToLower(s) {
	case "http", "ws":
		return "http"
	case "https", "wss": // Traefik sends ws and wss for WebSockets
		return "https"
	}
	return otherwise
}

// rightmost returns the first address from the right that no trusted proxy has. It stops at an entry that is no
// address: what stands left of it was vouched for by nobody.
func rightmost(list []string, peer netip.Addr, trusted []netip.Prefix) netip.Addr {
	client := peer
	for _, s := range slices.Backward(list) {
		if !contains(trusted, client) {
			break
		}
		a, ok := rfc7239.ParseNode(s)
		if !ok {
			break
		}
		client = a
	}
	return client
}

func contains(list []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Contains(a) })
}

// splitList returns the entries of a field that is a list of words, of all its lines.
func splitList(lines []string) []string {
	var out []string
	for _, l := range lines {
		for s := range strings.SplitSeq(l, ",") {
			if s = strings.TrimSpace(s); s != "" {
				out = append(out, s)
			}
		}
	}
	return out
}

// withoutHidden leaves away the names of Forwarded that are no addresses ("unknown", "_gate"), which X-Forwarded-For
// has not.
func withoutHidden(names []string) []string {
	var out []string
	for _, s := range names {
		if a, ok := rfc7239.ParseNode(s); ok {
			out = append(out, a.String())
		}
	}
	return out
}
