package h1

// ID names a field that somebody on the way of a message looks at. The zero value is any other field.
type ID uint8

// The known fields. Those that the parsers read themselves come first.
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
	BackhandOther // any other name that begins with Backhand-, or with an underscore for a hyphen

	Forwarded
	XForwardedFor
	XForwardedHost
	XForwardedProto
	XForwardedOther // any other name that begins with X-Forwarded-, or with an underscore for a hyphen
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

	Proxy // of requests: CGI makes HTTP_PROXY of it, which programs take for the proxy that they are to use (CVE-2016-5385)
	CDNLoop
	ContentLocation
	Refresh

	numIDs // how many there are
)

// Section.seen has a bit for each.
const _ = uint8(64 - numIDs)

// What becomes of a field on its way.
const (
	hopByHop         = 1 << iota // for the next recipient only: RFC 9110, section 7.6.1
	notInTrailers                // not in trailers
	forwardingHeader             // X-Forwarded-* and Forwarded
	backhandHeader               // Backhand-*
)

// knownHeaders says of each ID its name and what becomes of it. Trailers must not carry what frames, routes, modifies or
// authenticates a message or says how its content is read (RFC 9110, section 6.5.1), since whoever merged them into the
// head would change it after the decision.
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

// String returns the name as it is usually written, or "" if the ID stands for more than one name.
func (id ID) String() string { return knownHeaders[id].name }

// HopByHop reports whether the field is for the next recipient only and is never passed on. Those that Connection names
// are so too, see Field.Named.
func (id ID) HopByHop() bool { return knownHeaders[id].flags&hopByHop != 0 }

// InTrailers reports whether the field may be passed on in a trailer section.
func (id ID) InTrailers() bool { return knownHeaders[id].flags&notInTrailers == 0 }

// Ours reports whether the field is one of Backhand-*.
func (id ID) Ours() bool { return knownHeaders[id].flags&backhandHeader != 0 }

// Forwarder reports whether the field tells who forwarded the request and for whom: Forwarded, and all of X-Forwarded-*.
func (id ID) Forwarder() bool { return knownHeaders[id].flags&forwardingHeader != 0 }

// IDOf returns the ID of a field's name in any case. The name must be a token, as those of parsed fields are.
func IDOf[S ~string | ~[]byte](name S) ID { return lookupID([]byte(name)) }

// lookupID finds a name by its length and its first and last letter, which hardly two of the known ones share, and then
// compares.
func lookupID(name []byte) ID {
	if len(name) == 0 {
		return Unknown
	}
	for id := idsByHash.first[hashName(len(name), name[0], name[len(name)-1])]; id != Unknown; id = idsByHash.next[id] {
		if equalKnownName(name, knownHeaders[id].name) {
			return id
		}
	}
	switch name[0] | 0x20 {
	case 'b':
		if hasNamePrefix(name, "backhand-") {
			return BackhandOther
		}
	case 'x':
		if hasNamePrefix(name, "x-forwarded-") {
			return XForwardedOther
		}
	}
	return Unknown
}

// idsByHash is a hash table of the known names, made once.
var idsByHash = buildIDHashTable()

type idHashTable struct {
	first [256]ID    // by shape
	next  [numIDs]ID // those of the same shape, one after the other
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

// equalKnownName reports whether two tokens are equal but for the case of letters. For characters of a token, setting bit 5
// makes only a letter's two cases equal, of what a known name may hold: letters, digits and hyphens.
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

// hasNamePrefix reports whether a name begins with what is given in lower case. An underscore counts as a hyphen: CGI makes
// the same variable of both.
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
