package candidacy

import (
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"
)

// When a session moves, the application may set no cookie whose attributes the pin could copy.
// Browsers do not send attributes, and the front that saw them may be the host that has died. So a
// pin's value ends with its scope, such as "1799500000|secure|none|.example.com/shop".

// cookieAttributes holds a cookie's attributes by their lowercase names. A flag has the value "".
type cookieAttributes map[string]string

// String returns the text after the value in Set-Cookie.
func (attrs cookieAttributes) String() (text string) {
	for _, key := range []string{"Path", "Domain", "Max-Age", "SameSite"} {
		if v := attrs[strings.ToLower(key)]; v != "" {
			text += "; " + key + "=" + v
		}
	}
	for _, key := range []string{"Secure", "Partitioned"} {
		if _, ok := attrs[strings.ToLower(key)]; ok {
			text += "; " + key
		}
	}
	return text + "; HttpOnly"
}

// appCookie is a cookie that the application sets.
type appCookie struct {
	name, value string
	attributes  string // as written, with the first semicolon
	scope       string
	lifetime    time.Duration // 0 until the browser closes
	isDeleted   bool
	kind        cookieKind
}

// parseAppCookie parses a Set-Cookie value as a browser does (RFC 6265, section 5.2).
func parseAppCookie(line string, res *Response) (c appCookie) {
	pair, attributes, _ := strings.Cut(line, ";")
	name, value, _ := strings.Cut(pair, "=")
	c.name, c.value, c.attributes = strings.Trim(name, " \t"), strings.Trim(value, " \t\""), line[len(pair):]
	attrs := cookieAttributes{}
	for attribute := range strings.SplitSeq(attributes, ";") {
		key, value, _ := strings.Cut(attribute, "=")
		attrs[strings.ToLower(strings.Trim(key, " \t"))] = strings.Trim(value, " \t")
	}
	if _, ok := attrs["httponly"]; !ok {
		c.attributes += "; HttpOnly"
	}
	if !strings.HasPrefix(attrs["path"], "/") {
		attrs["path"] = path.Dir("/" + strings.TrimPrefix(res.Path, "/"))
	}
	lifetime, isLimited := findLifetime(attrs, res.Now)
	c.lifetime, c.isDeleted = lifetime, c.value == "" || (isLimited && lifetime <= 0)
	c.scope = formatScope(attrs, lifetime, res.Now)
	return c
}

// findLifetime returns how long a cookie with these attributes lasts, if they say so.
func findLifetime(attrs cookieAttributes, now time.Time) (age time.Duration, ok bool) {
	if seconds, err := strconv.Atoi(attrs["max-age"]); err == nil {
		return time.Duration(min(max(seconds, 0), int(maxCookieAge.Seconds()))) * time.Second, true
	}
	for _, layout := range []string{"Mon, 2 Jan 2006 15:04:05 MST", "Mon, 2 Jan 06 15:04:05 MST"} {
		if at, err := time.Parse(layout, strings.ReplaceAll(attrs["expires"], "-", " ")); err == nil {
			return min(at.Sub(now), maxCookieAge), true
		}
	}
	if attrs["expires"] != "" { // browsers read more forms of dates
		return guessedLifetime, true
	}
	return 0, false
}

// formatScope returns the scope of a cookie. It ends with the place: the domain and the path.
func formatScope(attrs cookieAttributes, lifetime time.Duration, now time.Time) (scope string) {
	if lifetime > 0 {
		scope = strconv.FormatInt(now.Add(lifetime).Unix(), 10) + "|"
	}
	for _, flag := range []string{"secure", "partitioned"} {
		if _, ok := attrs[flag]; ok {
			scope += flag + "|"
		}
	}
	switch mode := strings.ToLower(attrs["samesite"]); mode {
	case "lax", "strict", "none":
		scope += mode + "|"
	}
	if domain := strings.TrimPrefix(attrs["domain"], "."); validHostName(domain) {
		scope += "." + strings.ToLower(domain)
	}
	return scope + strings.ReplaceAll(url.QueryEscape(attrs["path"]), "%2F", "/")
}

// placeOf returns the part of a scope by which a browser tells cookies with one name apart.
func placeOf(scope string) string { return scope[strings.LastIndexByte(scope, '|')+1:] }

// parseScope is the inverse of formatScope. The scope comes from the client, so it ignores all that
// formatScope would not write.
func parseScope(scope string, now time.Time) cookieAttributes {
	attrs := cookieAttributes{"path": "/"}
	scope, escaped, _ := strings.Cut(scope, "/")
	isUnsafe := func(c rune) bool { return c < ' ' || c == 0x7f || c == ';' }
	if p, err := url.QueryUnescape(escaped); err == nil && !strings.ContainsFunc(p, isUnsafe) {
		attrs["path"] += p
	}
	for word := range strings.SplitSeq(scope, "|") {
		end, err := strconv.ParseUint(word, 10, 40)
		switch domain, isDomain := strings.CutPrefix(word, "."); {
		case err == nil: // the browser still has it, so at least a minute is left whatever the clock says
			attrs["max-age"] = strconv.FormatInt(min(max(int64(end)+1-now.Unix(), 60), int64(maxCookieAge.Seconds())), 10)
		case word == "secure", word == "partitioned":
			attrs[word] = ""
		case word == "lax", word == "strict", word == "none":
			attrs["samesite"] = strings.ToUpper(word[:1]) + word[1:]
		case isDomain && validHostName(domain):
			attrs["domain"] = domain
		}
	}
	return attrs
}
