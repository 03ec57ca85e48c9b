package candidacy

import (
	"encoding/binary"
	"encoding/hex"
	"hash/fnv"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

const (
	defaultCookie    = "BACKHAND"
	maxCookieAge     = 400 * 24 * time.Hour // browsers keep none for longer (RFC 6265bis)
	maxCookiePath    = 255                  // bytes
	cookieAttributes = "Secure, SameSite=Lax, SameSite=Strict, SameSite=None, Partitioned, Max-Age=SECONDS, Path=PATH or Domain=DOMAIN"
)

func addSession() Spec {
	return Spec{
		Name: "addSession", Usage: "addSession [NAME [ATTRIBUTE ...]]",
		Doc: "Sets a sticky session cookie that identifies the member that served the request. " +
			"NAME is the cookie name (default BACKHAND). Put `bySession NAME` before the steps " +
			"that choose a member, so that the cookie is read. The application needs no " +
			"changes.\n\n" +
			"The cookie is set when the client has none, or when a different member served the " +
			"request. By default it has `HttpOnly`, `SameSite=Lax` and `Path=/`, expires when " +
			"the browser closes, and works over both HTTP and HTTPS.\n\n" +
			"ATTRIBUTE is `Secure`, `SameSite=Lax`, `SameSite=Strict`, `SameSite=None`, " +
			"`Partitioned`, `Max-Age=SECONDS` (at most 400 days), `Path=PATH` or " +
			"`Domain=DOMAIN`.\n\n" +
			"An application's cookie is never overwritten. If the application uses NAME, the " +
			"agent derives another name (" + apart(defaultSession) + " for PHPSESSID), which " +
			"`bySession NAME` also reads.\n\n" +
			"The cookie does not reveal the member's address. It is not signed, so a client can " +
			"use it to pick a member, but for nothing else. This step does not change the " +
			"candidates.",
		Source: "backhand", Example: "addSession BACKHAND",
		Make: makeAddSession,
	}
}

func makeAddSession(a *Args) Step {
	c := parseCookie(a)
	line := func(req *Request, m *node.Member) string { return c.of(req, m).Line(false) }
	set := SetCookie{Line: line, by: c}
	return Step{
		Ahead: Again, // it drops nobody
		Run: func(req *Request, in []*node.Member) []*node.Member {
			req.Session = set
			return in
		},
		Note: func(req *Request, m *node.Member) string {
			pair, _, _ := strings.Cut(line(req, m), ";")
			if pair == "" {
				return "the client already has the cookie"
			}
			return "cookie " + pair
		},
		OnlyFirst: true,
		Gives:     c.name,
	}
}

// cookie is addSession with its arguments.
type cookie struct {
	name       string
	apart      string      // its name where an application has the other one
	attributes string      // as they stand behind the value
	line       string      // all of it, if a function of a user's own has written it
	taken      atomic.Bool // an application has the name: it is known for that, or has set the cookie
}

func parseCookie(a *Args) *cookie {
	c := &cookie{name: strings.TrimSuffix(a.Word(defaultCookie), "=")}
	if !isToken(c.name) || len(c.name) > maxSessionName {
		a.Fail("NAME is %q, want a cookie name of at most %d bytes", c.name, maxSessionName)
	}
	c.apart = apart(c.name)
	c.taken.Store(CookieOwner(c.name) != "")
	given := map[string]string{"path": "/", "samesite": "Lax"}
	if prefix := strings.ToLower(c.name); strings.HasPrefix(prefix, "__host-") || strings.HasPrefix(prefix, "__secure-") {
		given["secure"] = "" // or browsers would not take it (RFC 6265bis, section 4.1.3)
	}
	for w := a.Word(""); w != ""; w = a.Word("") {
		key, value, _ := strings.Cut(w, "=")
		if key = strings.ToLower(key); key == "samesite" && value != "" {
			value = strings.ToUpper(value[:1]) + strings.ToLower(value[1:])
		}
		if !validAttribute(key, value, w) {
			a.Fail("invalid cookie attribute %q, want %s", w, cookieAttributes)
		}
		given[key] = value
	}
	_, secure := given["secure"]
	_, partitioned := given["partitioned"]
	switch {
	case given["samesite"] == "None" && !secure:
		a.Fail("browsers reject SameSite=None without Secure: add Secure")
	case partitioned && !secure:
		a.Fail("browsers reject Partitioned without Secure: add Secure")
	}
	for _, key := range []string{"Path", "Domain", "Max-Age", "SameSite"} {
		if v, ok := given[strings.ToLower(key)]; ok {
			c.attributes += "; " + key + "=" + v
		}
	}
	if secure {
		c.attributes += "; Secure"
	}
	if partitioned {
		c.attributes += "; Partitioned"
	}
	c.attributes += "; HttpOnly"
	return c
}

// apart returns the name that our cookie gets where an application has the other one. Nothing of that is in it: caches and scripts
// look for "PHPSESSID" anywhere among the cookies, to tell who is logged in.
func apart(name string) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	return defaultCookie + "_" + hex.EncodeToString(h.Sum(nil))
}

// pathCharacters are those of a path (RFC 3986, section 3.3) that no cookie gives a meaning of its own.
const pathCharacters = "/abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~!$&'()*+=:@%"

func validAttribute(key, value, word string) bool {
	switch key {
	case "secure", "partitioned":
		return !strings.Contains(word, "=")
	case "samesite":
		return value == "Lax" || value == "Strict" || value == "None"
	case "max-age":
		s, err := strconv.ParseUint(value, 10, 32)
		return err == nil && s > 0 && time.Duration(s)*time.Second <= maxCookieAge
	case "domain":
		return validHostName(value)
	case "path":
		return strings.HasPrefix(value, "/") && len(value) <= maxCookiePath && strings.Trim(value, pathCharacters) == ""
	}
	return false
}

// markLetter begins a mark. It is no hexadecimal digit, so that no mark is an address.
const markLetter = 'm'

// mark returns what stands in the cookie for a member of that hash: m and its 16 hexadecimal digits. It stays the same as long
// as the node has its ID, or the physical its name.
func mark(hash uint64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], hash)
	var text [1 + 2*len(b)]byte
	text[0] = markLetter
	hex.Encode(text[1:], b[:])
	return string(text[:])
}

// markOf returns the hash of the member whose mark a value is.
func markOf(value string) (hash uint64, ok bool) {
	var b [8]byte
	if len(value) != 1+2*len(b) || value[0] != markLetter {
		return 0, false
	}
	if _, err := hex.Decode(b[:], []byte(value[1:])); err != nil {
		return 0, false
	}
	return binary.BigEndian.Uint64(b[:]), true
}
