package headers

import (
	"bytes"
	"hash/maphash"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/rfc7239"
)

// Forwarding describes a request's client, for the X-Forwarded-* and Forwarded headers.
type Forwarding struct {
	Client netip.Addr // the rightmost address that is not a trusted proxy
	Proto  string     // the client's scheme: http or https
	Host   string     // the host that the client requested

	peer         netip.Addr
	PeerTrusted  bool              // the peer is a trusted proxy
	ViaCDN       bool              // see KeepOnlyClient
	port         uint16            // an unusual X-Forwarded-Port of that proxy, if Host has no port
	ForwardedFor []string          // the entries of X-Forwarded-For, without the peer
	elements     []rfc7239.Element // the elements of Forwarded, without the peer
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
	f.adoptProtoAndHost(s, 1)
	elements := rfc7239.ParseTail(Values(s, h1.Forwarded))
	for i, e := range slices.Backward(elements) {
		f.Proto = knownProto(e.Proto, f.Proto)
		f.Host = validHost(e.Host, f.Host)
		f.elements = elements[i:]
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
	onlyForwarded := len(f.ForwardedFor) == 0
	if onlyForwarded {
		f.ForwardedFor = withoutObfuscated(forwardedFor)
	}
	var proxies int
	f.Client, proxies = rightmostUntrusted(f.ForwardedFor, f.peer, trusted)
	if client, n := rightmostUntrusted(forwardedFor, f.peer, trusted); n > 0 && client == f.Client {
		e := forwarded[len(forwarded)-n] // the client has written the elements before it
		f.elements, f.Proto = forwarded, knownProto(e.Proto, f.Proto)
		if onlyForwarded { // otherwise the proxy may have passed on the client's whole header
			f.Host = validHost(e.Host, f.Host)
		}
	} else {
		f.elements = elementsFor(f.ForwardedFor)
	}
	f.adoptProtoAndHost(s, max(proxies, 1))
	if text, ok := s.Lookup("X-Forwarded-Port"); ok && f.Host != "" && Port(f.Host) == "" {
		f.port = parseUnusualPort(UnsafeString(text))
	}
}

// adoptProtoAndHost reads X-Forwarded-Proto and X-Forwarded-Host. Apache appends to the client's
// X-Forwarded-Host, so only one entry counts for each of the trusted proxies on the way.
func (f *Forwarding) adoptProtoAndHost(s *h1.Section, proxies int) {
	if l := splitList(Values(s, h1.XForwardedProto)); len(l) > 0 {
		f.Proto = knownProto(l[0], f.Proto)
	}
	if l := splitList(Values(s, h1.XForwardedHost)); len(l) > 0 {
		f.Host = validHost(l[max(len(l)-proxies, 0)], f.Host)
	}
}

// elementsFor returns an element of Forwarded for each address in X-Forwarded-For.
func elementsFor(forwardedFor []string) (elements []rfc7239.Element) {
	for _, a := range forwardedFor {
		if ip, ok := rfc7239.ParseNode(a); ok {
			elements = append(elements, rfc7239.Element{For: rfc7239.FormatNode(ip)})
		}
	}
	return elements
}

// parseUnusualPort returns 0 for an invalid port, and for 80 and 443, which the scheme implies.
func parseUnusualPort(text string) uint16 {
	if n, err := strconv.ParseUint(text, 10, 16); err == nil && n != 80 && n != 443 {
		return uint16(n)
	}
	return 0
}

// withPort appends a port to host, unless it is 0.
func withPort(host string, port uint16) string {
	if port == 0 {
		return host
	}
	return StripPort(host) + ":" + strconv.Itoa(int(port))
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
	host := f.Host
	if f.PeerTrusted {
		host = withPort(host, f.port)
		b = appendElements(b, f.elements, host, f.Proto)
	}
	b = rfc7239.AppendElement(b, f.peer, host, f.Proto)
	b = append(append(b, ";by=_"...), by...)
	return append(b, "\r\n"...)
}

// appendElements appends the elements of earlier proxies, each followed by a comma. Applications
// read the first element, so it always gets host and proto. No other element contradicts them.
func appendElements(b []byte, elements []rfc7239.Element, host, proto string) []byte {
	for i, e := range elements {
		if i == 0 {
			e.Host, e.Proto = host, proto
		}
		if e.Host != host {
			e.Host = "" // replacing it would let a client multiply a long host
		}
		if e.Proto != "" {
			e.Proto = proto
		}
		b = append(e.Append(b), ", "...)
	}
	return b
}

func validHost(s, otherwise string) string {
	if s == "" || !h1.ValidHost([]byte(s)) {
		return otherwise
	}
	return s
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
// entry that is not an address, because nothing vouches for the entries to its left. n is the
// number of entries that trusted proxies have written.
func rightmostUntrusted(list []string, peer netip.Addr, trusted []netip.Prefix) (client netip.Addr, n int) {
	client = peer
	for _, s := range slices.Backward(list) {
		if !ContainsAddr(trusted, client) {
			break
		}
		n++
		a, ok := rfc7239.ParseNode(s)
		if !ok {
			break
		}
		client = a
	}
	return client, n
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
