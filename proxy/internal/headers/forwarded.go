package headers

import (
	"bytes"
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/rfc7239"
)

// Forwarding is what we know and say of the client.
type Forwarding struct {
	Client netip.Addr // the first address from the right that is not a trusted proxy's
	Proto  string     // with which the client came: http or https
	Host   string     // that the client asked for

	peer         netip.Addr
	PeerTrusted  bool     // peer is a trusted proxy
	ForwardedFor []string // X-Forwarded-For without peer, entry by entry
	elements     []string // Forwarded without peer, element by element
}

// Init fills in f for a request from peer. Forwarding headers count only if peer is a trusted proxy.
func (f *Forwarding) Init(
	req *h1.Request, peer netip.Addr, scheme string, trusted []netip.Prefix, clientHeader string,
) {
	*f = Forwarding{Client: peer, peer: peer, Proto: scheme, Host: UnsafeString(req.Host)}
	f.PeerTrusted = ContainsAddr(trusted, peer)
	if f.PeerTrusted {
		f.adoptTrusted(&req.Section, trusted, clientHeader)
	}
}

// adoptTrusted takes over what a trusted proxy says: clientHeader first, then X-Forwarded-*, then
// Forwarded.
//
// From a proxy in trusted_proxies that sends both X-Forwarded-For and Forwarded, which name different clients, the former is
// believed and the latter made anew: an origin must see one client address, whichever field it reads.
func (f *Forwarding) adoptTrusted(s *h1.Section, trusted []netip.Prefix, clientHeader string) {
	forwarded, _ := rfc7239.Parse(Values(s, h1.Forwarded))
	var forwardedFor []string
	for _, e := range forwarded {
		forwardedFor = append(forwardedFor, e.For)
	}
	if clientHeader != "" {
		f.ForwardedFor = splitList((&RequestValues{Section: s}).AppendHeader(nil, clientHeader))
	}
	if len(f.ForwardedFor) == 0 {
		f.ForwardedFor = splitList(Values(s, h1.XForwardedFor))
	}
	if len(f.ForwardedFor) == 0 {
		f.ForwardedFor = withoutObfuscated(forwardedFor)
	}
	f.Client = rightmostUntrusted(f.ForwardedFor, f.peer, trusted)
	if len(forwarded) > 0 && rightmostUntrusted(forwardedFor, f.peer, trusted) == f.Client {
		f.elements = rfc7239.Split(strings.Join(Values(s, h1.Forwarded), ","))
	} else {
		forwarded = nil // it tells another story than X-Forwarded-For
		for _, a := range f.ForwardedFor {
			if ip, ok := rfc7239.ParseNode(a); ok {
				f.elements = append(f.elements, string(rfc7239.AppendElement(nil, ip, "", "")))
			}
		}
	}
	f.Proto, f.Host = forwardedProtoHost(Values(s, h1.XForwardedProto), forwarded, f.Proto, f.Host, Values(s, h1.XForwardedHost))
}

// PassesThrough reports whether a field in which a trusted proxy says more of its past passes as it is. Those that append writes
// do not, nor what is written with underscores.
func (f *Forwarding) PassesThrough(field *h1.Field) bool {
	switch field.ID {
	case h1.Unknown, h1.XForwardedOther:
		return f.PeerTrusted && bytes.IndexByte(field.Name, '_') < 0
	}
	return false
}

// Append writes the fields, in place of all that there were. by is the name under which this node takes part.
func (f *Forwarding) Append(b []byte, by string) []byte {
	b = append(b, "X-Forwarded-For: "...)
	for _, a := range f.ForwardedFor {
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

// forwardedProtoHost returns proto and host as X-Forwarded-* have them, else as the first element of Forwarded does, else as
// given.
func forwardedProtoHost(xProto []string, forwarded []rfc7239.Element, proto, host string, xHost []string) (string, string) {
	if len(forwarded) > 0 {
		proto = knownProto(forwarded[0].Proto, proto)
		if forwarded[0].Host != "" {
			host = forwarded[0].Host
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

// rightmostUntrusted returns the first address from the right that no trusted proxy has. It stops at an entry that is no
// address: what stands left of it was vouched for by nobody.
func rightmostUntrusted(list []string, peer netip.Addr, trusted []netip.Prefix) netip.Addr {
	client := peer
	for _, s := range slices.Backward(list) {
		if !ContainsAddr(trusted, client) {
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

// withoutObfuscated leaves away the names of Forwarded that are no addresses ("unknown", "_gate"), which X-Forwarded-For
// has not.
func withoutObfuscated(names []string) []string {
	var out []string
	for _, s := range names {
		if a, ok := rfc7239.ParseNode(s); ok {
			out = append(out, a.String())
		}
	}
	return out
}

var forwardedSeed = maphash.MakeSeed()

// HashForwardedFor returns a hash of what proxies in front of us say of who asks. Even if they are not trusted, it keeps those apart who come over
// one of them. Whoever invents it only has to log in again.
func HashForwardedFor(s *h1.Section) uint64 {
	var h maphash.Hash
	h.SetSeed(forwardedSeed)
	for i := range s.Fields {
		if f := &s.Fields[i]; f.ID == h1.XForwardedFor || f.ID == h1.Forwarded {
			_, _ = h.Write(f.Value)
			_ = h.WriteByte('\n')
		}
	}
	return h.Sum64()
}
