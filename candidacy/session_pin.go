package candidacy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/node"
)

// A pin is the shadow of one cookie of the application. It has that cookie's attributes, so a
// browser keeps and sends both alike. Its name is a hash of the cluster, the farm and the cookie's
// name. Its value is the member's token, those of the members that it has left, notes, and the
// scope. The first note is the time at which the cookie was set:
//
//	BACKHAND_3f09c1d27be4=m439f77c8eef55c57|t1799500000000|weak|lax|/shop
type pin struct {
	id            uint64 // the hash in its name
	token, left   string
	scope         string // with the notes
	cookie, value string // of the application; "" if the request lacks it, so that the pin does not count
	isSticky      bool   // it is the sticky cookie instead; see findPin
}

const (
	pinPrefix   = defaultCookieName + "_"
	pinIDDigits = 12
	maxPins     = 32 // that are read from one request
	maxLeft     = 8  // members that a pin remembers

	weakNote  = "weak|"  // the cookie is only a possibleSession
	guessNote = "guess|" // the agent has not seen the cookie's attributes
)

func (p *pin) has(note string) bool { return strings.Contains(p.scope, note) }

func timeNote(milliseconds int64) string { return fmt.Sprintf("t%d|", milliseconds) }

// setAt returns the time in the pin's first note, or 0.
func (p *pin) setAt() int64 {
	note, _, _ := strings.Cut(p.scope, "|")
	if !strings.HasPrefix(note, "t") {
		return 0
	}
	milliseconds, _ := strconv.ParseUint(note[1:], 10, 48)
	return int64(milliseconds)
}

// hasLeft reports whether the pin counts, and its session has been moved from m.
func (p *pin) hasLeft(m *node.Member) bool {
	for i := 0; p.cookie != "" && i+tokenLen <= len(p.left); i += tokenLen {
		if hash, _ := parseMemberToken(p.left[i : i+tokenLen]); hash == m.Hash {
			return true
		}
	}
	return false
}

// pinID returns the id of the farm's pin for a cookie. It must stay the same in all versions.
func (r *Request) pinID(cookie string) uint64 {
	return node.Mix(hashBytes(r.Cluster)+3*hashBytes(r.farm().Name)+5*hashBytes(cookie)) >> (64 - 4*pinIDDigits)
}

// hostNote identifies the site that has set a pin for a domain, which other clusters may share.
func (r *Request) hostNote() string { return fmt.Sprintf("@%04x|", hashBytes(r.Host)&0xffff) }

// pins returns all pins of the request in order, including those that do not count.
func (r *Request) pins() []pin {
	cookies := r.cookies()
	if r.pinsFarm == r.farm() {
		return r.pinBuf
	}
	r.pinBuf, r.pinsFarm, r.foundFor = r.pinBuf[:0], r.farm(), nil
	for _, c := range cookies {
		if !strings.HasPrefix(string(c), pinPrefix) || len(r.pinBuf) == maxPins {
			continue
		}
		name, value, _ := c.cut()
		tokens, scope, hasScope := strings.Cut(value, "|")
		token := tokens[:min(len(tokens), tokenLen)]
		if len(name) != len(pinPrefix)+pinIDDigits || !hasScope || !IsMark(token) {
			continue
		}
		p := pin{token: token, left: tokens[tokenLen:], scope: scope}
		if !r.isForeign(token, scope) {
			p.id, _ = strconv.ParseUint(name[len(pinPrefix):], 16, 64) // 0 matches no cookie
		}
		r.pinBuf = append(r.pinBuf, p)
	}
	for i := 0; i < len(cookies) && len(r.pinBuf) > 0; i++ {
		name, value, _ := cookies[i].cut()
		id := r.pinID(name)
		for j := range r.pinBuf {
			if p := &r.pinBuf[j]; p.id == id && p.cookie == "" {
				p.cookie, p.value = name, value
			}
		}
	}
	return r.pinBuf
}

// isForeign reports whether a pin belongs to another cluster with the same name, as setup gives to
// all by default: another site has set it, for a member that is unknown here.
func (r *Request) isForeign(token, scope string) bool {
	return strings.Contains(scope, "@") && !r.isKnown(token) && !strings.Contains(scope, r.hostNote())
}

// isKnown reports whether a cookie's value is the token of one of the farm's members.
func (r *Request) isKnown(value string) bool {
	hash, ok := parseMemberToken(value)
	return ok && matchMemberToken(r.farm().Members, hash, r.Client) != nil
}

// findPin returns the pin that decides about a request. Its token is "" if there is none.
//
// Pins differ if a session has begun in a request that lacked the cookie of another. One that is
// not weak then decides. Of equals, the first does, whose path is longest, or its newest rival.
//
// The sticky cookie is the only pin that release 2.0 knows. Each pin has a copy there, with its
// token in upper case. That counts if a cache in front has removed the pins, or if a sure session
// has none because its cluster or farm was renamed. A token in lower case is not a copy, and so is
// newer than the pins.
func (c *stickyCookie) findPin(req *Request) (best pin) {
	if !req.hasPinLikeCookie() && c.name == defaultCookieName {
		return pin{}
	}
	pins := req.pins()
	if req.foundFor == c {
		return req.found
	}
	for _, p := range pins {
		switch {
		case p.cookie == "", p.has(weakNote) && best.token != "" && !best.has(weakNote):
		case best.token == "", p.has(weakNote) != best.has(weakNote), p.isRivalOf(&best) && p.setAt() > best.setAt():
			best = p
		}
	}
	if _, token := c.findToken(req); token != "" && (best.token == "" || !isCopy(token) || c.pinsAll) {
		cookie, kind := c.findSession(req)
		if kind >= localSession || c.pinsAll || (cookie != "" && (len(pins) == 0 || !isCopy(token))) {
			best = pin{token: token, cookie: cookie, isSticky: true}
		}
	}
	req.found, req.foundFor = best, c
	return best
}

// isRivalOf reports whether two pins must name one member. Sure sessions at different places may be
// those of two applications.
func (p *pin) isRivalOf(o *pin) bool {
	_, path, _ := strings.Cut(p.scope, "/")
	_, otherPath, _ := strings.Cut(o.scope, "/")
	return placeOf(p.scope) == placeOf(o.scope) || (p.has(weakNote) && path == otherPath)
}

func isCopy(token string) bool { return strings.ContainsAny(token, "ABCDEF") }

// findToken returns the name and the value of the sticky cookie, if it names a member of the farm.
// Of several with one name, a browser sends the newest last (RFC 6265, section 5.4).
func (c *stickyCookie) findToken(req *Request) (name, token string) {
	if !req.hasPinLikeCookie() && c.name == defaultCookieName {
		return "", ""
	}
	for _, name := range [...]string{c.fallbackName, c.name} {
		for _, value := range slices.Backward(req.cookieValues(name)) {
			if req.isKnown(value) {
				return name, value
			}
		}
	}
	return "", ""
}
