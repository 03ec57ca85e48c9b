package config

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/net/idna"
)

// What other programs read as a pattern is often a name like any other here. It keeps that meaning, and gets a warning with our form.

// warnPatternLikeValues is about such values in routes.
func (p *parser) warnPatternLikeValues() {
	for i, r := range p.cfg.Route {
		s := p.routeTables[i]
		if hint := pathHint(r.Path); hint != "" {
			p.Warnf(s.LineOf("path"), "route.path %q is matched literally, not as a pattern: %s",
				r.Path, hint)
		}
		if strings.ContainsAny(r.To, "*$") {
			p.Warnf(s.LineOf("to"), "route.to has the path %q, in which * and $ are sent literally: "+
				"remove them; the part of the request path after route.path is appended automatically",
				r.To)
		}
		for _, f := range r.Files {
			if hint := filesHint(f); hint != "" {
				p.Warnf(s.LineOf("files"), "route.files %q must match a whole file name, "+
					"and supports only the wildcards *, ? and []: %s", f, hint)
			}
		}
		for _, h := range r.Host {
			if h == "_" {
				p.Warnf(s.LineOf("host"),
					`route.host "_" is matched literally: omit host to match all hosts`)
			} else if bare, is := strings.CutPrefix(h, "."); is {
				p.Warnf(s.LineOf("host"), "route.host %q matches no request: use [%q, %q]", h, bare,
					"*"+h)
			}
		}
		if similar := p.farmDifferingInCase(r.Farm); similar != "" {
			p.Warnf(s.LineOf(farmKey(s)),
				"route.%s names farm %q, and farm names are case-sensitive: did you mean %q?",
				farmKey(s), r.Farm, similar)
		}
	}
}

// farmDifferingInCase returns the farm of this file that a name would be but for its case; "" if it is one itself.
func (p *parser) farmDifferingInCase(name string) string {
	if p.servesFarm(name) || p.hasFarmTable(name) {
		return ""
	}
	for _, v := range p.cfg.Serve {
		if strings.EqualFold(v.Farm, name) {
			return v.Farm
		}
	}
	for _, f := range p.cfg.Farm {
		if strings.EqualFold(f.Name, name) {
			return f.Name
		}
	}
	return ""
}

var wildcardInPath = regexp.MustCompile(`\.?\*|\.\+|[(\[]|\$$|/:\w|/\.\.\.$`)

// pathHint says what to write for a path that looks like a pattern; "" if it does not.
func pathHint(text string) string {
	at := wildcardInPath.FindStringIndex(text)
	switch dir, name := path.Split(text); {
	case strings.Contains(text, ",/") || strings.Contains(text, ";/"):
		return "add a [[route]] for each path"
	case at == nil:
		return ""
	case at[0] == len(dir) && strings.HasPrefix(name, "*."):
		return fmt.Sprintf("use path = %q and files = [%q]", dir, name)
	}
	return fmt.Sprintf("use %q, which matches all paths below it", cmp.Or(text[:at[0]], "/"))
}

var (
	alternationPattern  = regexp.MustCompile(`^(.*?)[{(]([^{}()]*)[})](.*)$`)
	commonFileExtension = regexp.MustCompile(`(?i)^\.?(php\d?|aspx?|jsp|cgi|pl|py|s?html?|css|js|json|xml|txt|pdf|zip|jpe?g|png|gif|svg|webp|ico|mp[34]|woff2?)$`)
)

// filesHint says what to write for a pattern of the shell, a regular expression, a list or a bare ending; "" if it is none of them.
func filesHint(text string) string {
	if strings.HasPrefix(text, "!") {
		return "add a route for these files without the !, and a route without files for the rest"
	}
	glob := text
	if strings.Contains(text, `\.`) || strings.HasSuffix(text, "$") || strings.HasPrefix(text, "^") {
		glob = strings.NewReplacer(`\.`, ".", ".*", "*", ".+", "*", "?:", "", "^", "", "$", "", "~*", "", "~", "", " ", "").Replace(text)
	}
	before, suffix := "", ""
	if m := alternationPattern.FindStringSubmatch(glob); m != nil {
		before, glob, suffix = m[1], m[2], m[3]
	}
	var all []string
	for one := range strings.FieldsFuncSeq(glob, func(r rune) bool { return strings.ContainsRune(",;| ", r) }) {
		if one = before + one + suffix; commonFileExtension.MatchString(one) {
			one = "*." + strings.TrimPrefix(one, ".")
		}
		all = append(all, strconv.Quote(one))
	}
	if list := strings.Join(all, ", "); list != strconv.Quote(text) {
		return "use [" + list + "]"
	}
	return ""
}

// toPunycode returns a host name with letters beyond ASCII in Punycode.
func toPunycode(host string) string {
	bare := strings.TrimPrefix(host, "*.")
	if ascii, err := idna.Lookup.ToASCII(bare); err == nil {
		return host[:len(host)-len(bare)] + ascii
	}
	return host
}

// readPathSetting reads the path of something that the agent makes. A blank at its end stays, with a warning: it may have been made so.
func readPathSetting(s *section, key, example string) (string, bool) {
	if v := s.Get(key); v != nil && strings.HasPrefix(fmt.Sprint(v.Raw), "/") {
		return readLiteral(s, key, strconv.Quote(example))
	}
	return s.String(key, strconv.Quote(example))
}
