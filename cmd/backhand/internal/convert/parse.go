package convert

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"backhand/cmd/backhand/internal/webconf"
	"backhand/gossip/text/human"
)

// splitWords returns the words of a line, up to any comment.
func splitWords(line, escaped string) (words []string) {
	for rest := line; ; {
		rest = strings.TrimLeft(rest, " \t\n")
		if rest == "" || rest[0] == '#' {
			return words
		}
		var w string
		w, rest, _ = webconf.ScanWord(rest, "", escaped)
		words = append(words, w)
	}
}

// blockStack holds the blocks that are open during parsing, outermost first.
type blockStack []*directive

func (s *blockStack) add(d *directive, opens bool) error {
	in := (*s)[len(*s)-1]
	in.children = append(in.children, d)
	if opens {
		*s = append(*s, d)
	}
	if len(*s) > maxNestingDepth {
		return fmt.Errorf("%s:%d: blocks are nested more than %d deep: close some",
			d.file, d.line, maxNestingDepth)
	}
	return nil
}

func (s blockStack) finish() ([]*directive, error) {
	d := s[len(s)-1]
	if len(s) > 1 {
		return nil, fmt.Errorf("%s:%d: %s is never closed: add the closing tag or brace",
			d.file, d.line, d.text)
	}
	return s[0].children, nil
}

func parseApache(file, text string) ([]*directive, error) {
	open, lines := blockStack{{}}, strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		first := i
		for strings.HasSuffix(lines[i], `\`) && i+1 < len(lines) {
			lines[i] = strings.TrimSuffix(lines[i], `\`)
			i++
		}
		line := strings.TrimSpace(strings.Join(lines[first:i+1], ""))
		bare, opens := line, strings.HasPrefix(line, "<")
		if end := strings.LastIndexByte(line, '>'); opens && end > 0 {
			bare = line[:end]
		}
		words := splitWords(bare, `"'`)
		if words == nil {
			continue
		}
		if !strings.HasPrefix(strings.ToLower(words[0]), "rewrite") { // mod_rewrite keeps \\ as it is
			words = splitWords(bare, `"'\`)
		}
		// Wikis add ! and ? to CamelCase names.
		words[0] = strings.NewReplacer("!", "", "?", "").Replace(words[0])
		d := newDirective(file, first+1, line, words)
		if name, closes := strings.CutPrefix(d.name, "</"); closes {
			if open[len(open)-1].name != "<"+name {
				return nil, fmt.Errorf("%s:%d: %s does not close the last section that was opened: correct one of them", d.file, d.line, d.text)
			}
			open = open[:len(open)-1]
		} else if err := open.add(d, opens); err != nil {
			return nil, err
		}
	}
	return open.finish()
}

func parseNginx(file, text string) ([]*directive, error) {
	parsed, err := webconf.ParseNginx(text)
	if e, ok := errors.AsType[*webconf.SyntaxError](err); ok {
		message := e.Message
		if e.Block != nil {
			message = newNginxDirective(file, text, e.Block).text + " " + message
		}
		return nil, fmt.Errorf("%s:%d: %s", human.Printable(file), e.Line, message)
	}
	var all []*directive
	for _, d := range parsed {
		all = append(all, newNginxDirective(file, text, d))
	}
	return all, err
}

// newNginxDirective converts a directive that was parsed from text, and its children.
func newNginxDirective(file, text string, parsed *webconf.Directive) *directive {
	var words, source []string
	for _, w := range parsed.Words {
		words, source = append(words, w.Value), append(source, text[w.Begin:w.End])
	}
	d := newDirective(file, parsed.Line, strings.Join(source, " "), words)
	if parsed.IsBlock && d.name == "types" {
		d.mediaTypes = parseMediaTypes(parsed.RawBody)
	}
	for _, child := range parsed.Children {
		d.children = append(d.children, newNginxDirective(file, text, child))
	}
	return d
}

var formatSignatures = []struct {
	from string
	like *regexp.Regexp
}{
	{"apache", regexp.MustCompile(`(?im)^\s*(</!?(VirtualHost|Directory|Location|Files|IfModule|Proxy)|(ServerRoot|ServerName|DocumentRoot|LoadModule|MulticastStats|ProxyPass|Backhand|(?-i:Listen))\b)`)},
	{"nginx", regexp.MustCompile(`(?m)^\s*(http|events|server|upstream\s+\S+)\s*\{`)},
	{"haproxy", regexp.MustCompile(`(?m)^\s*(global|defaults|frontend|backend|listen)\b`)},
}

// parseWithIncludes parses a file and, recursively, the files that it includes.
func (c *converter) parseWithIncludes(file string, raw []byte, includeChain []string) ([]*directive, error) {
	if len(raw) > MaxFileSize {
		return nil, fmt.Errorf("%s is larger than %d bytes: specify a configuration file", file, MaxFileSize)
	}
	if includeChain == nil {
		c.apacheDefines = map[string]string{}
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u00a0", " ").Replace(string(human.Decode(raw)))
	for _, l := range formatSignatures {
		if c.Format == "" && l.like.MatchString(text) {
			c.Format = l.from
		}
	}
	d, known := dialects[c.Format]
	if !known && strings.TrimSpace(text) == "" {
		return nil, fmt.Errorf("%s is empty: specify a configuration file", file)
	} else if !known {
		return nil, fmt.Errorf("cannot detect the format of %s: use --from apache, nginx or haproxy", file)
	}
	block, err := d.parse(file, text)
	if err != nil {
		return nil, err
	}
	isMain := (&directive{children: block}).findAll("http events serverroot loadmodule") != nil ||
		(c.Format == "apache" && slices.Contains(mainConfigNames[c.Format], file))
	if includeChain == nil && !isMain {
		c.findConfigRoot(file)
	}
	return c.expandDirectives(block, append(slices.Clip(includeChain), file))
}

var (
	mainConfigNames = map[string][]string{
		"nginx":  {"nginx.conf"},
		"apache": {"apache2.conf", "httpd.conf", "conf/httpd.conf"},
	}
	defaultConfigDirs = map[string][]string{"nginx": {"/etc/nginx"}, "apache": {"/etc/apache2", "/etc/httpd"}}
)

// findConfigRoot finds the base directory for a site file's relative paths: the nearest ancestor
// that has the main configuration file. If there is none, the default directories are searched.
func (c *converter) findConfigRoot(site string) {
	for _, up := range []string{".", "..", "../.."} {
		for _, name := range mainConfigNames[c.Format] {
			if found, _ := c.glob(filepath.Join(c.baseDir, up, name)); found != nil && found[0] != c.absPath(site) {
				c.baseDir, c.includeDirs = filepath.Join(c.baseDir, up), []string{c.baseDir}
				return
			}
		}
	}
	c.includeDirs, c.rootGuessed = append([]string{filepath.Dir(c.baseDir)}, defaultConfigDirs[c.Format]...), true
}

// expandDirectives substitutes variables, and inlines included files and conditional sections.
func (c *converter) expandDirectives(block []*directive, includeChain []string) (out []*directive, err error) {
	for _, d := range block {
		out = append(out, d)
		for i, a := range d.args {
			d.args[i] = variableReference.ReplaceAllStringFunc(a, func(v string) string {
				if value := c.apacheDefines[v[2:len(v)-1]]; value != "" && len(value) <= 1024 {
					return value
				}
				return v
			})
		}
		d.linkChildren(new(int))
		if d.matches("<ifmodule <ifdefine <ifversion") && !c.isSectionActive(d) {
			d.addNote(Approximated, "the condition is false according to these files, so the section is skipped")
			d.children = nil
		}
		d.children, err = c.expandDirectives(d.children, includeChain)
		if err != nil {
			return nil, err
		}
		switch d.name {
		case "serverroot":
			c.baseDir = c.absPath(d.arg(0))
			c.includeDirs = nil
			c.rootGuessed = false
		case "loadmodule":
			c.apacheModules = append(c.apacheModules, moduleNameNormalizer.Replace(d.arg(0)))
		case "define":
			c.apacheDefines[d.arg(0)] = d.arg(1)
		case "<ifmodule", "<ifdefine", "<ifversion":
			out = append(out, d.children...)
			d.children = nil
			d.isContainer = true
		case "include", "includeoptional":
			more, err := c.resolveInclude(d, includeChain)
			if err != nil {
				return nil, err
			}
			out = append(out, more...)
		}
	}
	return out, nil
}

var (
	variableReference    = regexp.MustCompile(`\$\{\w+\}`)
	moduleNameNormalizer = strings.NewReplacer("mod_", "", "_module", "", ".c", "")
)

// isSectionActive evaluates an <IfModule>, <IfDefine> or <IfVersion>. A module may be built in or
// loaded elsewhere, so it is assumed missing only if the files load many other modules, and never
// if skipping the section would drop an access rule.
func (c *converter) isSectionActive(d *directive) bool {
	name, negated := strings.CutPrefix(d.arg(0), "!")
	_, is := c.apacheDefines[name]
	switch module := moduleNameNormalizer.Replace(name); d.name {
	case "<ifversion":
		version := d.arg(len(d.args) - 1)
		order := strings.Compare("2.4", version[:min(3, len(version))])
		if order == 0 && len(version) > 3 { // assume a recent 2.4
			order = 1
		}
		is = strings.Contains(name, []string{"<", "=", ">"}[order+1]) || name == "2.4"
	case "<ifmodule":
		is = len(c.apacheModules) < 10 || slices.Contains(c.apacheModules, module) ||
			(!negated && (d.contains("multicaststats backhand customlog") || d.containsFunc(restrictsAccess)))
	}
	return is != negated
}

// resolveInclude returns the directives of the files that d names. If a file cannot be read, it
// adds a note, so that failClosedScopes closes the enclosing block.
func (c *converter) resolveInclude(d *directive, includeChain []string) ([]*directive, error) {
	const fix = ": convert on the host that has it, as a user who may read it"
	d.isContainer = true
	wildcard := strings.ContainsAny(d.arg(0), "*?[")
	optional := wildcard || d.name == "includeoptional"
	for _, root := range append([]string{c.baseDir}, c.includeDirs...) {
		pattern := filepath.Clean(d.arg(0))
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(root, pattern)
		}
		if files, _ := c.glob(pattern); files != nil {
			// * does not match a leading dot.
			files = slices.DeleteFunc(files, func(file string) bool {
				return filepath.Base(file)[0] == '.' && filepath.Base(pattern)[0] != '.'
			})
			return c.readIncludedFiles(d, files, includeChain)
		}
		if _, err := os.ReadDir(filepath.Dir(pattern)); errors.Is(err, fs.ErrPermission) && optional {
			d.addNote(NotConverted, "its directory cannot be read"+fix)
			return nil, nil
		}
		if dirs, _ := c.glob(filepath.Dir(pattern)); dirs != nil && optional {
			d.addNote(NotNeeded, "no file matches")
			return nil, nil
		}
	}
	if optional && (!c.rootGuessed || filepath.IsAbs(d.arg(0))) {
		d.addNote(Approximated, "its directory does not exist, so nothing is included"+fix)
	} else {
		d.addNote(NotConverted, "there is no such file"+fix)
	}
	return nil, nil
}

// readIncludedFiles parses the files of an include directive, descending into directories.
func (c *converter) readIncludedFiles(d *directive, files, includeChain []string) (out []*directive, _ error) {
	for _, file := range files {
		name := strings.TrimPrefix(file, c.baseDir+"/")
		c.includedFileCount++
		if c.includedFileCount > maxIncludedFiles || len(includeChain) > maxNestingDepth || slices.Contains(includeChain, name) {
			return nil, fmt.Errorf("%s:%d: %s includes itself, or there are more than %d files: include fewer", d.file, d.line, name, maxIncludedFiles)
		}
		var more []*directive
		text, children, err := readFileOrDir(file)
		switch {
		case err != nil:
			d.addNote(NotConverted, err.Error()+": make it readable and convert again")
			continue
		case children != nil:
			more, err = c.readIncludedFiles(d, children, append(slices.Clip(includeChain), name))
		default:
			more, err = c.parseWithIncludes(name, text, includeChain)
		}
		if err != nil {
			return nil, err
		}
		out = append(out, more...)
	}
	return out, nil
}

func readFileOrDir(file string) (text []byte, children []string, _ error) {
	switch st, err := os.Stat(file); {
	case err != nil:
		return nil, nil, err
	case st.IsDir():
		entries, err := os.ReadDir(file)
		for _, e := range entries {
			children = append(children, filepath.Join(file, e.Name()))
		}
		return nil, children, err
	case !st.Mode().IsRegular() || st.Size() > MaxFileSize:
		return nil, nil, fmt.Errorf("%s is not a configuration file", file)
	}
	text, err := os.ReadFile(file)
	return text, nil, err
}

func (c *converter) absPath(file string) string {
	if filepath.IsAbs(file) {
		return filepath.Clean(file)
	}
	return filepath.Join(c.baseDir, file)
}
