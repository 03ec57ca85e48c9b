package headers

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/rfc7239"
)

// Forwarding describes a request's client, for the X-Forwarded-* and Forwarded headers.
type Forwarding struct {
	Client netip.Addr // the rightmost address that is not a trusted proxy
	Proto  string     // the client's scheme: http or https
	Host   string     // the host that the client requested

	peer         netip.Addr
	PeerTrusted  bool     // the peer is a trusted proxy
	ForwardedFor []string // the entries of X-Forwarded-For, without the peer
	elements     []string // the elements of Forwarded, without the peer
}

// Init fills in f for a request from peer. Forwarding headers count only if peer is a trusted
// proxy. clientHeader is in lower case.
func (f *Forwarding) Init(
	req *h1.Request, peer netip.Addr, scheme string, trusted []netip.Prefix, clientHeader string,
) {
	*f = Forwarding{Client: peer, peer: peer, Proto: scheme, Host: UnsafeString(req.Host)}
	f.PeerTrusted = ContainsAddr(trusted, peer)
	switch {
	case !f.PeerTrusted:
	case clientHeader == "forwarded":
		f.adoptForwarded(&req.Section, trusted)
	default:
		f.adoptTrusted(&req.Section, trusted, clientHeader)
	}
}

// adoptForwarded reads the headers of a trusted proxy that reports the client in Forwarded. Such a
// proxy may pass on the client's own X-Forwarded-For, so that header is never used. The element
// that names the client also gives the scheme and host, because a trusted proxy wrote it.
func (f *Forwarding) adoptForwarded(s *h1.Section, trusted []netip.Prefix) {
	f.Proto, f.Host = forwardedProtoHost(Values(s, h1.XForwardedProto), nil, f.Proto, f.Host,
		Values(s, h1.XForwardedHost))
	elements, texts := rfc7239.ParseTail(Values(s, h1.Forwarded))
	for i, e := range slices.Backward(elements) {
		f.Proto, f.Host, f.elements = knownProto(e.Proto, f.Proto), cmp.Or(e.Host, f.Host), texts[i:]
		addr, ok := rfc7239.ParseNode(e.For)
		if !ok {
			break
		}
		f.Client, f.ForwardedFor = addr, append(f.ForwardedFor, addr.String())
		if !ContainsAddr(trusted, addr) {
			break
		}
	}
	slices.Reverse(f.ForwardedFor)
}

// adoptTrusted reads a trusted proxy's headers: clientHeader first, then X-Forwarded-*, then
// Forwarded. If X-Forwarded-For and Forwarded disagree, the former wins and the latter is rebuilt,
// so that an origin sees the same client in both.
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
		forwarded = nil // it contradicts X-Forwarded-For
		for _, a := range f.ForwardedFor {
			if ip, ok := rfc7239.ParseNode(a); ok {
				f.elements = append(f.elements, string(rfc7239.AppendElement(nil, ip, "", "")))
			}
		}
	}
	f.Proto, f.Host = forwardedProtoHost(Values(s, h1.XForwardedProto), forwarded, f.Proto, f.Host,
		Values(s, h1.XForwardedHost))
}

// PassesThrough reports whether a forwarding header is copied unchanged: it comes from a trusted
// proxy, is not one that Append writes, and has no underscore in its name.
func (f *Forwarding) PassesThrough(field *h1.Field) bool {
	switch field.ID {
	case h1.Unknown, h1.XForwardedOther:
		return f.PeerTrusted && bytes.IndexByte(field.Name, '_') < 0
	}
	return false
}

// Append appends the X-Forwarded-* and Forwarded headers. by is this node's pseudonym.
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

// forwardedProtoHost prefers X-Forwarded-*, then the first element of Forwarded, then proto and
// host.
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

// rightmostUntrusted returns the rightmost address that is not a trusted proxy. It stops at an
// entry that is not an address, because nothing vouches for the entries to its left.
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

// withoutObfuscated drops the Forwarded nodes that are not addresses, such as "unknown" or "_gate".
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

// HashForwardedFor hashes X-Forwarded-For and Forwarded, to tell apart the clients of a proxy, even
// an untrusted one. A client that forges them only has to authenticate again.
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
