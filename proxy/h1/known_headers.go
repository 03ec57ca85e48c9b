package h1

import "bytes"

// ID identifies a header that the proxy inspects. The zero value stands for any other header.
type ID uint8

// The known headers. Those that the parsers interpret come first.
const (
	Unknown ID = iota

	Host
	ContentLength
	TransferEncoding
	Connection
	Upgrade
	Expect
	TE
	MaxForwards

	KeepAlive
	ProxyConnection
	ProxyAuthenticate
	ProxyAuthorization
	HTTP2Settings

	BackhandHop
	BackhandLoad
	BackhandLimit
	BackhandRefused
	BackhandProof
	BackhandOther // any other Backhand-* name; underscores count as hyphens

	Forwarded
	XForwardedFor
	XForwardedHost
	XForwardedProto
	XForwardedOther // any other X-Forwarded-* name; underscores count as hyphens
	Via

	Trailer
	Cookie
	SetCookie
	Authorization
	WWWAuthenticate
	CacheControl
	Pragma
	Range
	IfMatch
	IfNoneMatch
	IfModifiedSince
	IfUnmodifiedSince
	IfRange
	Age
	Date
	Expires
	Location
	RetryAfter
	Vary
	Warning
	ContentType
	ContentEncoding
	ContentRange

	Server
	UserAgent
	Referer
	Accept
	AcceptEncoding
	AcceptLanguage

	Proxy // CGI turns this request header into HTTP_PROXY (httpoxy, CVE-2016-5385)
	CDNLoop
	ContentLocation
	Refresh
	BackhandID
	BackhandKind

	numIDs
)

// Every ID must fit in Section.presentIDs.
const _ = uint8(64 - numIDs)

// Flags that control how a header is forwarded.
const (
	hopByHop = 1 << iota // for the next recipient only: RFC 9110, section 7.6.1
	notInTrailers
	forwardingHeader // X-Forwarded-* and Forwarded
	backhandHeader   // Backhand-*
)

// knownHeaders holds each ID's name and flags. Trailers must not affect framing, routing, request
// modifiers, authentication or content interpretation (RFC 9110, section 6.5.1): a recipient that
// merged them into the headers would change the message after the proxy had acted on it.
var knownHeaders = [numIDs]struct {
	name  string
	flags uint8
}{
	Host:             {"Host", notInTrailers},
	ContentLength:    {"Content-Length", notInTrailers},
	TransferEncoding: {"Transfer-Encoding", hopByHop | notInTrailers},
	Connection:       {"Connection", hopByHop | notInTrailers},
	Upgrade:          {"Upgrade", hopByHop | notInTrailers},
	Expect:           {"Expect", notInTrailers},
	TE:               {"TE", hopByHop | notInTrailers},
	MaxForwards:      {"Max-Forwards", notInTrailers},

	KeepAlive:          {"Keep-Alive", hopByHop | notInTrailers},
	ProxyConnection:    {"Proxy-Connection", hopByHop | notInTrailers},
	ProxyAuthenticate:  {"Proxy-Authenticate", hopByHop | notInTrailers},
	ProxyAuthorization: {"Proxy-Authorization", hopByHop | notInTrailers},
	HTTP2Settings:      {"HTTP2-Settings", hopByHop | notInTrailers},

	BackhandHop:     {"Backhand-Hop", backhandHeader | notInTrailers},
	BackhandLoad:    {"Backhand-Load", backhandHeader | notInTrailers},
	BackhandLimit:   {"Backhand-Limit", backhandHeader | notInTrailers},
	BackhandRefused: {"Backhand-Refused", backhandHeader | notInTrailers},
	BackhandProof:   {"Backhand-Proof", backhandHeader | notInTrailers},
	BackhandID:      {"Backhand-Id", backhandHeader | notInTrailers},
	BackhandKind:    {"Backhand-Kind", backhandHeader | notInTrailers},
	BackhandOther:   {"", backhandHeader | notInTrailers},

	Forwarded:       {"Forwarded", forwardingHeader | notInTrailers},
	XForwardedFor:   {"X-Forwarded-For", forwardingHeader | notInTrailers},
	XForwardedHost:  {"X-Forwarded-Host", forwardingHeader | notInTrailers},
	XForwardedProto: {"X-Forwarded-Proto", forwardingHeader | notInTrailers},
	XForwardedOther: {"", forwardingHeader | notInTrailers},
	Via:             {"Via", notInTrailers},

	Trailer:           {"Trailer", notInTrailers},
	Cookie:            {"Cookie", notInTrailers},
	SetCookie:         {"Set-Cookie", notInTrailers},
	Authorization:     {"Authorization", notInTrailers},
	WWWAuthenticate:   {"WWW-Authenticate", notInTrailers},
	CacheControl:      {"Cache-Control", notInTrailers},
	Pragma:            {"Pragma", notInTrailers},
	Range:             {"Range", notInTrailers},
	IfMatch:           {"If-Match", notInTrailers},
	IfNoneMatch:       {"If-None-Match", notInTrailers},
	IfModifiedSince:   {"If-Modified-Since", notInTrailers},
	IfUnmodifiedSince: {"If-Unmodified-Since", notInTrailers},
	IfRange:           {"If-Range", notInTrailers},
	Age:               {"Age", notInTrailers},
	Date:              {"Date", notInTrailers},
	Expires:           {"Expires", notInTrailers},
	Location:          {"Location", notInTrailers},
	RetryAfter:        {"Retry-After", notInTrailers},
	Vary:              {"Vary", notInTrailers},
	Warning:           {"Warning", notInTrailers},
	ContentType:       {"Content-Type", notInTrailers},
	ContentEncoding:   {"Content-Encoding", notInTrailers},
	ContentRange:      {"Content-Range", notInTrailers},

	Server:         {"Server", 0},
	UserAgent:      {"User-Agent", 0},
	Referer:        {"Referer", 0},
	Accept:         {"Accept", 0},
	AcceptEncoding: {"Accept-Encoding", 0},
	AcceptLanguage: {"Accept-Language", 0},

	Proxy:           {"Proxy", notInTrailers},
	CDNLoop:         {"CDN-Loop", notInTrailers},
	ContentLocation: {"Content-Location", notInTrailers},
	Refresh:         {"Refresh", notInTrailers},
}

// String returns the canonical header name, or "" if the ID stands for several names.
func (id ID) String() string { return knownHeaders[id].name }

// HopByHop reports whether the header is hop-by-hop and must not be forwarded. Headers listed in
// Connection are hop-by-hop too; see Field.Named.
func (id ID) HopByHop() bool { return knownHeaders[id].flags&hopByHop != 0 }

// InTrailers reports whether the header may be forwarded as a trailer.
func (id ID) InTrailers() bool { return knownHeaders[id].flags&notInTrailers == 0 }

// Ours reports whether the header is one of Backhand-*.
func (id ID) Ours() bool { return knownHeaders[id].flags&backhandHeader != 0 }

// Forwarder reports whether the header is Forwarded or one of X-Forwarded-*.
func (id ID) Forwarder() bool { return knownHeaders[id].flags&forwardingHeader != 0 }

// IDOf returns the ID of a header name, ignoring case. The name must be a token.
func IDOf[S ~string | ~[]byte](name S) ID { return lookupID([]byte(name)) }

// lookupID finds a name by a hash of its length and first and last letters, which rarely collides.
func lookupID(name []byte) ID {
	if len(name) == 0 {
		return Unknown
	}
	for id := idsByHash.first[hashName(len(name), name[0], name[len(name)-1])]; id != Unknown; id = idsByHash.next[id] {
		if known := knownHeaders[id].name; string(name) == known || equalKnownName(name, known) {
			return id
		}
	}
	switch name[0] | 0x20 {
	case 'b':
		if bytes.HasPrefix(name, []byte("Backhand-")) || hasNamePrefix(name, "backhand-") {
			return BackhandOther
		}
	case 'x':
		if bytes.HasPrefix(name, []byte("X-Forwarded-")) || hasNamePrefix(name, "x-forwarded-") {
			return XForwardedOther
		}
	}
	return Unknown
}

// idsByHash is the hash table of the known header names.
var idsByHash = buildIDHashTable()

type idHashTable struct {
	first [256]ID    // first ID of each bucket
	next  [numIDs]ID // next ID in the same bucket
}

func buildIDHashTable() (s idHashTable) {
	for id := Unknown + 1; id < numIDs; id++ {
		name := knownHeaders[id].name
		if name == "" {
			continue
		}
		at := hashName(len(name), name[0], name[len(name)-1])
		s.next[id], s.first[at] = s.first[at], id
	}
	return s
}

func hashName(length int, first, last byte) uint8 {
	return uint8(length)*9 ^ (first|0x20)<<3 ^ (last|0x20)*5
}

// lookupExactID is like lookupID for any bytes, but finds only the usual spelling of a name. name
// must not be empty.
func lookupExactID(name []byte) ID {
	id := idsByHash.first[hashName(len(name), name[0], name[len(name)-1])]
	for id != Unknown && string(name) != knownHeaders[id].name {
		id = idsByHash.next[id]
	}
	return id
}

// equalKnownName compares two tokens, ignoring case. Setting bit 5 is enough to fold case, as long
// as known contains only letters, digits and hyphens.
func equalKnownName[S ~string | ~[]byte](name []byte, known S) bool {
	if len(name) != len(known) {
		return false
	}
	for i, c := range name {
		if c|0x20 != known[i]|0x20 {
			return false
		}
	}
	return true
}

// hasNamePrefix reports whether name starts with the lower-case prefix, ignoring case. An
// underscore matches a hyphen, because CGI maps both to the same variable.
func hasNamePrefix(name []byte, prefix string) bool {
	if len(name) < len(prefix) {
		return false
	}
	for i := range len(prefix) {
		c := name[i]
		if c == '_' {
			c = '-'
		}
		if c|0x20 != prefix[i] {
			return false
		}
	}
	return true
}
