package candidacy

import "strings"

// When a session moves, the application may set no cookie whose attributes the new sticky cookie
// could copy, and browsers do not send attributes. The front that saw them may be the host
// that has died. So the client keeps them in a second cookie, with a value such as
// "secure|none|.example.com". The sticky cookie cannot hold them: release 1.10 must read it.

const (
	scopeCookieSuffix = "_SCOPE"
	scopeSeparator    = "|"
)

// formatScope returns the value for a cookie's attributes, or "" if it has none that matter.
func formatScope(attrs map[string]string) string {
	var words []string
	for _, flag := range []string{"secure", "partitioned"} {
		if _, ok := attrs[flag]; ok {
			words = append(words, flag)
		}
	}
	switch mode := strings.ToLower(attrs["samesite"]); mode {
	case "lax", "strict", "none":
		words = append(words, mode)
	}
	if domain := strings.TrimPrefix(attrs["domain"], "."); validHostName(domain) {
		words = append(words, "."+strings.ToLower(domain))
	}
	return strings.Join(words, scopeSeparator)
}

// parseScope is the inverse of formatScope. The value comes from the client, so it ignores all that
// formatScope would not write.
func parseScope(value string) map[string]string {
	attrs := map[string]string{}
	for word := range strings.SplitSeq(value, scopeSeparator) {
		switch domain, isDomain := strings.CutPrefix(word, "."); {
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

// findScope returns the value of the client's newest scope cookie, or "". It refers to the request.
func (c *stickyCookie) findScope(req *Request) string {
	values := req.cookieValues(c.scopeName)
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}
