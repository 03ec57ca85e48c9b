// Package template parses and expands strings with placeholders for parts of a request, such as
// "for={client}".
//
// Only a name in braces is a placeholder, so JSON needs no escaping. "{{client}}" yields the
// literal "{client}".
package template

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Placeholder identifies a placeholder.
type Placeholder uint8

// The placeholders, which are documented in contrib/docs/headers.md.
const (
	Text Placeholder = iota // literal text
	Client
	ClientPort
	ClientSubject
	ClientCert
	Host
	HostPort
	Port
	Scheme
	Method
	Path
	Query
	URI
	ID
	User
	Time
	Member
	Value
	Header // this and the following take a key, as in {header.NAME}
	Cookie
	QueryArg
	PathGroup // this and the following are captures, which only Lookup accepts
	HostGroup
	ValueGroup // only ParseReplacement accepts it
)

var placeholderNames = [...]string{
	Client: "client", ClientPort: "client_port", ClientSubject: "client_subject", Host: "host", HostPort: "hostport", Port: "port",
	Scheme: "scheme", Method: "method", Path: "path", Query: "query", URI: "uri", ID: "id", User: "user", Time: "time",
	Member: "member", Value: "value", Header: "header.NAME", Cookie: "cookie.NAME", QueryArg: "query.NAME",
	ClientCert: "client_cert", PathGroup: "path.NAME", HostGroup: "host.NAME",
}

// String returns the placeholder in template syntax.
func (n Placeholder) String() string { return "{" + placeholderNames[n] + "}" }

// otherProxyVariables maps variables of nginx, HAProxy, Apache and Caddy to placeholders.
var otherProxyVariables = map[string]Placeholder{
	"remote_addr": Client, "remote_host": Client, "remote": Client, "client_ip": Client, "src": Client, "proxy_add_x_forwarded_for": Client,
	"remote_port": ClientPort, "ssl_client_s_dn": ClientSubject, "host": Host, "server_name": Host, "http_host": HostPort,
	"server_port": Port, "dst_port": Port, "scheme": Scheme, "proto": Scheme, "request_scheme": Scheme, "request_method": Method,
	"uri": Path, "args": Query, "query_string": Query, "request_uri": URI, "request_id": ID, "unique_id": ID, "uuid": ID,
	"remote_user": User, "msec": Time, "upstream_addr": Member, "http_origin": Header,
}

// Part is a placeholder or a run of literal text.
type Part struct {
	Placeholder Placeholder
	Text        string // the literal text, or the key of Header, Cookie or QueryArg
	Group       int    // the index of a capture
}

// Template is a parsed template. The empty string has no parts.
type Template []Part

const namePattern = `[A-Za-z][\w.-]*`

var placeholderRegexp = regexp.MustCompile(`\{\{` + namePattern + `\}\}|%?\{` + namePattern + `\}|\$\w+|%\[\w+\]`)

// Parse parses a template. It rejects other proxies' variables, which would be sent literally.
func Parse(text string) (Template, error) { return ParseReplacement(text, nil) }

// ParseReplacement is like Parse. Unless re is nil, it also accepts the groups of re, as in
// {value.1} and {value.NAME}.
func ParseReplacement(text string, re *regexp.Regexp) (t Template, err error) {
	from := 0
	for _, at := range placeholderRegexp.FindAllStringIndex(text, -1) {
		t = t.appendText(text[from:at[0]])
		match := text[at[0]:at[1]]
		from = at[1]
		inner := strings.Trim(match, "{}$%[]")
		part, known := Lookup(inner)
		switch equivalent := otherProxyVariables[strings.ToLower(inner)]; {
		case strings.HasPrefix(match, "{{"):
			t = t.appendText(match[1 : len(match)-1])
		case re != nil && strings.HasPrefix(match, "{value."):
			group, err := strconv.Atoi(part.Text)
			if err != nil {
				group = re.SubexpIndex(part.Text)
			}
			if group < 0 || group > re.NumSubexp() {
				return nil, fmt.Errorf("regex has no group for %s: put that part in parentheses", match)
			}
			t = append(t, Part{Placeholder: ValueGroup, Group: group})
		case known && match[0] == '{' && part.Placeholder < PathGroup:
			t = append(t, part)
		case equivalent != Text:
			return nil, fmt.Errorf("use %v instead of %s", equivalent, match)
		case match[0] == '$':
			t = t.appendText(match)
		default:
			return nil, fmt.Errorf("unknown placeholder %s: use one of {%s}, "+
				"or double the braces to send them literally", match,
				strings.Join(placeholderNames[1:PathGroup], "}, {"))
		}
	}
	return t.appendText(text[from:]), nil
}

// Lookup returns the placeholder with the name, such as "host" or "path.1".
func Lookup(inner string) (Part, bool) {
	name, key, dotted := strings.Cut(inner, ".")
	name = strings.ToLower(name)
	if dotted {
		name += ".NAME"
	}
	i := slices.Index(placeholderNames[:], name)
	return Part{Placeholder: Placeholder(i), Text: key}, i > 0 && dotted == (key != "")
}

func (t Template) appendText(text string) Template {
	switch {
	case text == "":
	case len(t) > 0 && t[len(t)-1].Placeholder == Text:
		t[len(t)-1].Text += text
	default:
		t = append(t, Part{Text: text})
	}
	return t
}

// Has reports whether the template contains any of the placeholders.
func (t Template) Has(names ...Placeholder) bool {
	return slices.ContainsFunc(t, func(p Part) bool { return slices.Contains(names, p.Placeholder) })
}

// HasIdentity reports whether the template contains an identity that the agent has verified.
func (t Template) HasIdentity() bool { return t.Has(User, ClientSubject, ClientCert) }
