package setup

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"syscall"

	"backhand/cmd/backhand/internal/webconf"
)

// This file finds paths that reach each location of a web server. They only tell a trial where to
// look, so a path too many does no harm.

func listNginxSites(files configFiles, o localOrigin) (sites []webSite) {
	t, err := parseNginxTree(files)
	if err != nil { // planning the edit reports it
		return nil
	}
	for _, http := range t.httpBlocks() {
		for _, server := range t.serversAt(http, o) {
			site := webSite{source: t.locate(server), paths: t.listPaths(server, "/", 0)}
			for _, n := range named(t.children(server), "server_name") {
				site.names = append(site.names, n.Args()...)
			}
			sites = append(sites, site)
		}
	}
	return sites
}

// listPaths returns the paths that a block names. dir is the prefix of its location.
func (t *nginxTree) listPaths(block nginxNode, dir string, depth int) (all []sitePath) {
	for _, n := range t.children(block) {
		var paths []string
		inner, args := dir, n.Args()
		switch isLocation := n.Name() == "location"; {
		case len(args) == 0, depth == webconf.MaxDepth:
			continue
		case n.Name() == "rewrite":
			paths = pathsMatching(args[0], dir)
		case isLocation && strings.HasPrefix(args[0], "~"):
			paths = pathsMatching(strings.TrimLeft(args[len(args)-1], "~*"), dir)
		case isLocation && !strings.HasPrefix(args[0], "@"):
			inner = strings.TrimLeft(args[len(args)-1], "=^~")
			paths = []string{inner}
		case n.Name() == "if" && strings.Contains(args[0], "uri") && len(args) > 2:
			paths = pathsMatching(strings.TrimSuffix(args[2], ")"), dir)
		case n.Name() == "if" && len(args) > 2:
			if m := nginxQueryVariable.FindStringSubmatch(args[0]); m != nil {
				paths = withQueries([]string{dir}, m[1], strings.TrimSuffix(args[2], ")"))
			}
		}
		own := withSource(paths, t.locate(n))
		if len(own) > 0 {
			own[0].hasAllow = len(named(t.children(n), "allow")) > 0
		}
		all = slices.Concat(all, own, t.listPaths(n, inner, depth+1))
	}
	return all
}

// nginxQueryVariable matches the variable of the query, or of the parameter in its first group.
var nginxQueryVariable = regexp.MustCompile(`\$(?:args|query_string|arg_(\w+))$`)

// withQueries returns the paths with a few queries that a regular expression probably matches. If
// parameter is not "", the expression is for its value.
func withQueries(paths []string, parameter, pattern string) (all []string) {
	for _, example := range pathsMatching(pattern, "/") {
		query := strings.TrimPrefix(parameter+"="+example[1:], "=")
		for _, path := range paths {
			all = append(all, path+"?"+query)
		}
	}
	return all
}

func withSource(paths []string, source string) (all []sitePath) {
	for _, path := range paths {
		if strings.HasPrefix(path, "/") {
			all = append(all, sitePath{path: path, source: source})
		}
	}
	return all
}

// apacheSite holds the paths of a virtual host or of the main server.
type apacheSite struct {
	webSite
	roots map[string]string // the directory for each prefix of a URL
	files []sitePath        // in the file system
	query string            // the pattern of a condition on the query, for the next RewriteRule
}

func listApacheSites(files configFiles, o localOrigin) (sites []webSite) {
	main := &apacheSite{roots: map[string]string{}}
	var hosts []*apacheSite
	for _, f := range files {
		hosts = append(hosts, main.scan(*f.text, f.names[0], "", o)...)
	}
	if len(hosts) == 0 {
		hosts = []*apacheSite{{names: main.names, roots: map[string]string{}}}
	}
	for _, h := range hosts {
		for prefix, dir := range main.roots {
			if h.roots[prefix] == "" {
				h.roots[prefix] = dir
			}
		}
		h.scanAccessFiles()
		for _, file := range slices.Concat(h.files, main.files) {
			for _, prefix := range slices.Sorted(maps.Keys(h.roots)) {
				if rest, ok := strings.CutPrefix(file.path, strings.TrimSuffix(h.roots[prefix], "/")+"/"); ok {
					h.paths = append(h.paths, sitePath{strings.TrimSuffix(prefix, "/") + "/" + rest, file.source, file.hasAllow})
				}
			}
		}
		h.paths = append(h.paths, main.paths...)
		sites = append(sites, h.webSite)
	}
	return sites
}

// apacheURICondition matches the pattern or text in a condition on the path.
var apacheURICondition = regexp.MustCompile(`REQUEST_URI\}?"?\s+(?:[=!][=~]\s*)?(?:m#([^#]+)#|'([^']+)'|"?[!=]*([^\s"]+))`)

var (
	apacheSection = regexp.MustCompile(`^<(directory|location|files)`)
	apacheAllow   = regexp.MustCompile(`(?i)^\s*(require\s+(local|ip|host)\b|allow\s+from\s+(\d|::|local))`)
)

// markAllow sets hasAllow for the paths from the given source.
func (s *apacheSite) markAllow(source string) {
	for _, paths := range [][]sitePath{s.paths, s.files} {
		for i := range paths {
			paths[i].hasAllow = paths[i].hasAllow || paths[i].source == source
		}
	}
}

// scan adds the paths in a file to s, and returns its virtual hosts at the origin. dir is the
// directory of an .htaccess file.
func (s *apacheSite) scan(text, name, dir string, o localOrigin) (hosts []*apacheSite) {
	site, section := s, name // the source of the paths to which a line applies
	for n, line := range slices.Collect(strings.Lines(text)) {
		source := fmt.Sprintf("%s:%d", name, n+1)
		directive, args := splitApacheLine(line)
		if apacheSection.MatchString(directive) {
			section = source
		}
		switch {
		case apacheAllow.MatchString(line):
			site.markAllow(section)
		case directive == "</virtualhost":
			site = s
		case directive == "</directory":
			dir = ""
		case len(args) == 0, strings.HasPrefix(directive, "#"):
		case directive == "<virtualhost":
			site = &apacheSite{source: source, roots: map[string]string{}}
			if isApacheHostAt(args, o) {
				hosts = append(hosts, site)
			}
		case directive == "<directory" && args[0] != "~":
			dir = strings.ReplaceAll(strings.TrimSuffix(args[0], "/"), "*", "x") + "/"
			site.files = append(site.files, sitePath{path: dir, source: source})
		default:
			site.scanLine(directive, args, dir, source)
			if m := apacheURICondition.FindStringSubmatch(line); m != nil {
				site.paths = append(site.paths, withSource(pathsMatching(m[1]+m[2]+m[3], "/"), source)...)
			}
		}
	}
	return hosts
}

func (s *apacheSite) scanLine(directive string, args []string, dir, source string) {
	last := args[len(args)-1]
	if args[0] == "~" {
		directive += "match"
	}
	var paths []string
	isInDir := false
	switch directive {
	case "servername", "serveralias":
		for _, name := range args {
			s.names = append(s.names, endsInPort.ReplaceAllString(name[strings.LastIndexByte(name, '/')+1:], ""))
		}
	case "documentroot":
		s.roots["/"] = last
	case "alias", "scriptalias":
		s.roots[args[0]], paths = last, args[:1]
	case "<location", "proxypass":
		paths = []string{strings.ReplaceAll(args[0], "*", "x")}
	case "<locationmatch":
		paths = pathsMatching(last, "/")
	case "aliasmatch", "scriptaliasmatch", "proxypassmatch":
		paths = pathsMatching(args[0], "/")
	case "<directorymatch":
		paths = pathsMatching(last, "/")
		s.files = append(s.files, withSource(paths, source)...)
	case "<files":
		paths, isInDir = []string{"/" + strings.ReplaceAll(last, "*", "x")}, true
	case "<filesmatch":
		paths, isInDir = pathsMatching(last, "/"), true
	case "rewritecond":
		if args[0] == "%{QUERY_STRING}" && len(args) > 1 {
			s.query = strings.TrimLeft(args[1], "!=")
		}
	case "rewriterule":
		paths, isInDir = pathsMatching(args[0], "/"), true
		if s.query != "" {
			paths, s.query = append(paths, withQueries(paths, "", s.query)...), ""
		}
	}
	for _, p := range withSource(paths, source) {
		if isInDir && dir != "" {
			s.files = append(s.files, sitePath{path: dir + p.path[1:], source: source})
		} else {
			s.paths = append(s.paths, p)
		}
	}
}

// scanAccessFiles adds the paths of the .htaccess files near the top of the document root.
func (s *apacheSite) scanAccessFiles() {
	const maxFiles = 100
	root := s.roots["/"]
	if !filepath.IsAbs(root) {
		return
	}
	var files []string
	for _, pattern := range []string{".htaccess", "*/.htaccess", "*/*/.htaccess"} {
		found, _ := filepath.Glob(filepath.Join(root, pattern)) // a root that is no valid pattern has none
		files = append(files, found...)
	}
	for _, file := range files[:min(len(files), maxFiles)] {
		dir := filepath.Dir(file) + "/"
		s.files = append(s.files, sitePath{path: dir, source: file})
		s.scan(readAccessFile(file), file, dir, localOrigin{})
	}
}

// readAccessFile returns "" for anything but a regular file, because the application may have put a
// link or a pipe there.
func readAccessFile(file string) string {
	const maxSize = 1 << 20
	f, err := os.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return ""
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	text, _ := io.ReadAll(io.LimitReader(f, maxSize)) // its directory is tried anyway
	return string(text)
}

// lookaround matches the assertions of PCRE that package regexp lacks.
var lookaround = regexp.MustCompile(`\(\?<?[=!](?:[^()]|\([^()]*\))*\)`)

// looseDot matches the unescaped dot of a file's name.
var looseDot = regexp.MustCompile(`(\w)\.(\w)`)

// pathsMatching returns a few paths below dir that a regular expression probably matches.
func pathsMatching(pattern, dir string) (paths []string) {
	pattern = looseDot.ReplaceAllString(pattern, `$1\.$2`)
	re, err := syntax.Parse(lookaround.ReplaceAllString(pattern, ""), syntax.Perl)
	if err != nil {
		return nil
	}
	isAnchored := strings.HasPrefix(strings.TrimLeft(pattern, "(?i:)"), "^")
	dir = strings.TrimSuffix(dir, "/")
	for _, text := range listExamples(re) {
		switch {
		case strings.HasPrefix(text, "/") && (isAnchored || strings.HasPrefix(text, dir+"/")):
			paths = append(paths, text)
		case strings.HasPrefix(text, ".") && !isAnchored: // an extension
			paths = append(paths, dir+"/x"+text)
		default:
			paths = append(paths, dir+"/"+strings.TrimPrefix(text, "/"))
		}
	}
	return paths
}

// listExamples returns a short text for each of the first alternatives of re.
func listExamples(re *syntax.Regexp) (texts []string) {
	const maxExamples, maxLength = 8, 1000
	switch re.Op {
	case syntax.OpLiteral:
		if re.Flags&syntax.FoldCase != 0 {
			return []string{strings.ToLower(string(re.Rune))}
		}
		return []string{string(re.Rune)}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return []string{"x"}
	case syntax.OpCharClass:
		for _, c := range "x1X/" {
			for span := range slices.Chunk(re.Rune, 2) {
				if span[0] <= c && c <= span[1] {
					return []string{string(c)}
				}
			}
		}
		return []string{string(re.Rune[:min(len(re.Rune), 1)])}
	case syntax.OpCapture, syntax.OpPlus, syntax.OpStar:
		return listExamples(re.Sub[0])
	case syntax.OpRepeat:
		for _, text := range listExamples(re.Sub[0]) {
			texts = append(texts, strings.Repeat(text, min(re.Min, maxLength/(1+len(text)))))
		}
	case syntax.OpAlternate:
		for _, sub := range re.Sub {
			texts = append(texts, listExamples(sub)...)
		}
	case syntax.OpConcat:
		texts = []string{""}
		for _, sub := range re.Sub {
			var longer []string
			ends := listExamples(sub)
			for _, text := range texts {
				for _, end := range ends {
					longer = append(longer, text+end)
				}
			}
			texts = longer[:min(len(longer), maxExamples)]
		}
	default: // an anchor, or something optional
		return []string{""}
	}
	return texts[:min(len(texts), maxExamples)]
}
