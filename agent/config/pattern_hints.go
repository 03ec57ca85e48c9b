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

// Some values that other proxies treat as patterns are literal here. They stay literal, and get a
// warning that suggests the backhand syntax.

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

// farmDifferingInCase returns a configured farm that differs from name only in case, or "".
func (p *parser) farmDifferingInCase(name string) string {
	if name == "" || p.servesFarm(name) || p.hasFarmTable(name) {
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

// pathHint returns advice for a path that looks like a pattern, or "".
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

// filesHint returns advice for a brace pattern, regular expression, list or bare extension, or "".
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
		before = m[1]
		glob = m[2]
		suffix = m[3]
	}
	var all []string
	for one := range strings.FieldsFuncSeq(glob, func(r rune) bool { return strings.ContainsRune(",;| ", r) }) {
		one = before + one + suffix
		if commonFileExtension.MatchString(one) {
			one = "*." + strings.TrimPrefix(one, ".")
		}
		all = append(all, strconv.Quote(one))
	}
	if list := strings.Join(all, ", "); list != strconv.Quote(text) {
		return "use [" + list + "]"
	}
	return ""
}

// toPunycode converts an internationalized host name to the ASCII form that browsers send.
func toPunycode(host string) string {
	bare := strings.TrimPrefix(host, "*.")
	if ascii, err := idna.Lookup.ToASCII(bare); err == nil {
		return host[:len(host)-len(bare)] + ascii
	}
	return host
}

// readPathSetting reads the path of a file or directory that the agent creates. Trailing spaces are
// kept, with a warning, because the path may already exist with them.
func readPathSetting(s *section, key, example string) (string, bool) {
	if v := s.Get(key); v != nil && strings.HasPrefix(fmt.Sprint(v.Raw), "/") {
		return readLiteral(s, key, strconv.Quote(example))
	}
	return s.String(key, strconv.Quote(example))
}
