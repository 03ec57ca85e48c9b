package candidacy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
)

const (
	// visitorLifetime is the time from which a cookie without a session's name pins nobody.
	visitorLifetime = 60 * 24 * time.Hour
	// guessedLifetime is that of a pin whose cookie's lifetime is not known.
	guessedLifetime = 30 * 24 * time.Hour
)

// pinEditor collects the changes that one response makes to a client's pins.
type pinEditor struct {
	MemberCookie
	req *Request
	res *Response

	token   string // of the responding member
	owner   pin    // see findPin
	pins    []pin  // as they are after the changes
	changed []pin  // one for each place
	set     []string
	lines   []string
}

func (e *pinEditor) hasSurePin() bool {
	return slices.ContainsFunc(e.pins, func(p pin) bool { return p.cookie != "" && !p.has(weakNote) })
}

// findUnpinned returns the request's likeliest session that has no pin and was not replaced, or "".
func (e *pinEditor) findUnpinned() string {
	skip := slices.Clone(e.set)
	for _, p := range e.pins {
		skip = append(skip, p.cookie)
	}
	name, _ := e.cookie.findSession(e.req, skip...)
	return name
}

// write sets a pin, or deletes it if it has no token. Without attributes, it has those of its
// scope.
func (e *pinEditor) write(p pin, attributes string) {
	isAtPlace := func(old pin) bool { return placeOf(old.scope) == placeOf(p.scope) }
	e.pins = slices.DeleteFunc(e.pins, func(old pin) bool { return old.id == p.id && isAtPlace(old) })
	e.changed = append(slices.DeleteFunc(e.changed, isAtPlace), p)
	attrs, value := parseScope(p.scope, e.res.Now), p.token+p.left+"|"+p.scope
	if p.token == "" {
		attrs["max-age"], value = "0", ""
	} else {
		e.pins = append(e.pins, p)
	}
	e.lines = append(e.lines, fmt.Sprintf("%s%0*x=%s%s", pinPrefix, pinIDDigits, p.id, value, cmp.Or(attributes, attrs.String())))
}

// shadow does to a pin what the application does to its cookie.
func (e *pinEditor) shadow(a appCookie) {
	p, old := pin{id: e.req.pinID(a.name), token: e.token, scope: a.scope, cookie: a.name}, pin{}
	if values := e.req.cookieValues(a.name); e.owner.isSticky && len(values) > 0 {
		old = pin{token: strings.ToLower(e.owner.token), value: values[0]}
	}
	for _, had := range slices.Clone(e.pins) {
		isSame := placeOf(had.scope) == placeOf(a.scope)
		if had.id == p.id && had.cookie != "" && (isSame || had.has(guessNote)) {
			old = had
		}
		if had.id == p.id && ((isSame && a.isDeleted) || (!isSame && (had.cookie == "" || had.has(guessNote)))) {
			e.write(pin{id: had.id, scope: had.scope}, "")
		}
	}
	e.set = append(e.set, a.name)
	switch isKnown := old.id != 0 && !old.has(guessNote); {
	case a.isDeleted, e.res.IsFailure && old.token == "": // a failing member gets no client
		return
	case a.kind >= localSession, isKnown && !old.has(weakNote):
	case a.kind == possibleSession && a.lifetime < visitorLifetime, isKnown:
		p.scope = weakNote + p.scope
	default:
		return
	}
	if strings.HasPrefix(placeOf(p.scope), ".") {
		p.scope = e.req.hostNote() + p.scope
	}
	p.scope = timeNote(e.res.Now.UnixMilli()) + p.scope
	// A key that changes with each response keeps its beginning. Any other begins a new session.
	if old.token != "" && !e.Hides(a.name) && strings.HasPrefix(a.value, old.value[:min(len(old.value), len(laravelKey))]) {
		p.token, p.left = old.token, old.left
	} else if old.token != "" {
		e.takesSession = e.takesSession || e.owner.isSticky
	}
	e.move(&p)
	e.write(p, a.attributes)
}

// move gives p to the responding member, and reports true, if that takes it. A pin remembers the
// owner that it leaves, but not a member on which it had only strayed from the others.
func (e *pinEditor) move(p *pin) bool {
	if !e.moves(p, &e.owner) {
		return false
	} else if strings.EqualFold(p.token, e.owner.token) {
		p.left = p.token + p.left[:min(len(p.left), (maxLeft-1)*tokenLen)]
	}
	p.token = e.token
	return true
}

// adopt gives a pin to a session whose cookie the agent has not seen in a response.
func (e *pinEditor) adopt(token string) {
	if name := e.findUnpinned(); name != "" && (e.res.Expires == phpSessionExpires || !sharedSessionCookie.MatchString(name)) {
		p := pin{id: e.req.pinID(name), token: token, scope: guessNote + e.guessEnd() + "/", cookie: name}
		e.move(&p)
		e.write(p, "")
	}
}

func (e *pinEditor) guessEnd() string {
	return strconv.FormatInt(e.res.Now.Add(guessedLifetime).Unix(), 10) + "|"
}

// takeFrom gives this farm newer pins than another side of a split has. A split follows the newest,
// so a session is not drawn back when the shares change. Other routes may still need the old pins.
func (e *pinEditor) takeFrom(side *node.Farm) {
	req := &Request{Cluster: e.req.Cluster, Host: e.req.Host, Client: e.req.Client, Fields: e.req.Fields, Farm: side}
	for _, p := range req.pins() {
		if p.cookie != "" && e.takesSession && p.setAt() >= e.owner.setAt() {
			scope := timeNote(max(e.res.Now.UnixMilli(), p.setAt()+1)) + strings.TrimPrefix(p.scope, timeNote(p.setAt()))
			e.write(pin{id: e.req.pinID(p.cookie), token: e.token, scope: scope, cookie: p.cookie}, "")
		}
	}
}

// finish moves the remaining pins, updates the sticky cookie, and returns all lines.
func (e *pinEditor) finish() []string {
	for _, p := range slices.Clone(e.pins) {
		if e.move(&p) {
			e.write(p, "")
		}
	}
	switch isNeeded := e.owner.isSticky && (len(e.changed) == 0 || e.findUnpinned() != ""); {
	case isNeeded && e.moves(&e.owner, &e.owner):
		e.adopt(strings.ToLower(e.owner.token)) // so that it remembers the member
		e.rewriteSticky(e.token)
	case !isNeeded && len(e.changed) > 0:
		e.writeCopies()
	}
	return e.lines
}

// rewriteSticky changes the client's sticky cookie. Release 2.0 keeps its scope in a second cookie.
func (e *pinEditor) rewriteSticky(token string) {
	name, _ := e.cookie.findToken(e.req)
	e.writeSticky(name, token, parseScope(e.guessEnd()+strings.Join(e.req.cookieValues(name+"_SCOPE"), "|"), e.res.Now))
}

// writeCopies gives the sticky cookie of each changed place the pin that lasts longest there, and
// deletes one that would overrule the pins; see findPin.
func (e *pinEditor) writeCopies() {
	if _, token := e.cookie.findToken(e.req); token != "" && !isCopy(token) {
		e.rewriteSticky("")
	}
	for _, changed := range e.changed {
		token, attrs, longest := "", parseScope(changed.scope, e.res.Now), -1
		for _, p := range e.pins {
			own := parseScope(p.scope, e.res.Now)
			if age, _ := strconv.Atoi(own["max-age"]); age > longest && p.cookie != "" && placeOf(p.scope) == placeOf(changed.scope) {
				token, attrs, longest = p.token[:1]+strings.ToUpper(p.token[1:]), own, age
			}
		}
		e.writeSticky(e.cookie.chooseName(e.req), token, attrs)
	}
}

// writeSticky sets the sticky cookie, or deletes it if token is "".
func (e *pinEditor) writeSticky(name, token string, attrs cookieAttributes) {
	maps.Copy(attrs, e.cookie.givenAttributes)
	if token == "" {
		attrs["max-age"] = "0"
	}
	if strings.HasPrefix(strings.ToLower(name), "__host-") {
		delete(attrs, "domain") // RFC 6265bis, section 4.1.3
	}
	e.lines = append(e.lines, name+"="+token+attrs.String())
}
