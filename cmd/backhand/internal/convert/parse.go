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

	"backhand/gossip/node"
)

// word reads the one that text begins with. It ends at a blank or at one of ends, outside of quotes. A backslash stays, as
// patterns need it, unless it stands before one of escaped.
func word(text, ends, escaped string) (w, rest string, closed bool) {
	var b strings.Builder
	var quote byte
	for i := 0; i < len(text); i++ {
		switch ch := text[i]; {
		case ch == '\\' && i+1 < len(text):
			if i++; strings.IndexByte(escaped, text[i]) < 0 {
				b.WriteByte(ch)
			}
			b.WriteByte(text[i])
		case i == 0 && (ch == '"' || ch == '\''):
			quote = ch
		case quote != 0 && ch == quote:
			return b.String(), text[i+1:], true
		case quote == 0 && i > 0 && strings.IndexByte(" \t\n"+ends, ch) >= 0 && text[i-1:i+1] != "${":
			return b.String(), text[i:], true
		default:
			b.WriteByte(ch)
		}
	}
	return b.String(), "", quote == 0
}

// wordsOf returns those of a line, and the line without its comment.
func wordsOf(line, ends, escaped string) (words []string, _ string) {
	for rest := line; ; {
		if rest = strings.TrimLeft(rest, " \t\n"); rest == "" || rest[0] == '#' {
			return words, line[:len(line)-len(rest)]
		}
		var w string
		w, rest, _ = word(rest, ends, escaped)
		words = append(words, w)
	}
}

// tree is the blocks that are open.
type tree []*directive

func (t *tree) add(d *directive, opens bool) error {
	in := (*t)[len(*t)-1]
	if in.block = append(in.block, d); opens {
		*t = append(*t, d)
	}
	if len(*t) > maxDepth {
		return fmt.Errorf("%s:%d: blocks are nested more than %d deep: close some",
			d.file, d.line, maxDepth)
	}
	return nil
}

func (t tree) end() ([]*directive, error) {
	if d := t[len(t)-1]; len(t) > 1 {
		return nil, fmt.Errorf("%s:%d: %s is never closed: add the closing tag or brace",
			d.file, d.line, d.text)
	}
	return t[0].block, nil
}

func parseApache(file, text string) ([]*directive, error) {
	open, lines := tree{{}}, strings.Split(text, "\n")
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
		words, _ := wordsOf(bare, "", `"'`)
		if words == nil {
			continue
		}
		words[0] = strings.NewReplacer("!", "", "?", "").Replace(words[0]) // what a wiki makes of such names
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
	return open.end()
}

func parseNginx(file, text string) ([]*directive, error) {
	open, line, first := tree{{}}, 1, 0
	var words, shown []string
	for text != "" {
		rest := text[1:]
		switch ch := text[0]; {
		case ch == ' ' || ch == '\t' || ch == '\n':
		case ch == '#':
			_, rest, _ = strings.Cut(text, "\n")
		case ch == '}' && words != nil:
			return nil, fmt.Errorf("%s:%d: missing ; at the end of %.40q", file, first, words[0])
		case ch == '}' && len(open) > 1:
			open = open[:len(open)-1]
		case words == nil && (ch == '}' || ch == ';' || ch == '{'):
			return nil, fmt.Errorf("%s:%d: unexpected %c: remove it", file, line, ch)
		case ch == ';' || ch == '{':
			d := newDirective(file, first, strings.Join(shown, " "), words)
			foreign := ch == '{' && d.is("types *_by_lua_block") // what is in them are no directives
			for depth := 1; foreign && depth > 0 && rest != ""; rest = rest[1:] {
				depth += strings.Count(rest[:1], "{") - strings.Count(rest[:1], "}")
			}
			if err := open.add(d, ch == '{' && !foreign); err != nil {
				return nil, err
			}
			words, shown = nil, nil
		default:
			w, after, closed := word(text, ";{", `"'\`)
			if !closed {
				return nil, fmt.Errorf("%s:%d: a quote is never closed: add the closing quote", file, line)
			}
			if words == nil {
				first = line
			}
			words, shown, rest = append(words, w), append(shown, text[:len(text)-len(after)]), after
		}
		line, text = line+strings.Count(text[:len(text)-len(rest)], "\n"), rest
	}
	if words != nil {
		return nil, fmt.Errorf("%s:%d: missing ; at the end of %.40q", file, first, words[0])
	}
	return open.end()
}

var haproxySections = strings.Fields("global defaults frontend backend listen userlist peers resolvers mailers cache program ring http-errors fcgi-app log-forward crt-store")

func parseHAProxy(file, text string) (all []*directive, _ error) {
	for i, line := range strings.Split(text, "\n") {
		words, line := wordsOf(line, "#", `"'\ #`)
		if words == nil {
			continue
		}
		if d := newDirective(file, i+1, line, words); all == nil || slices.Contains(haproxySections, d.name) {
			all = append(all, d)
		} else {
			all[len(all)-1].block = append(all[len(all)-1].block, d)
		}
	}
	return all, nil
}

var looks = []struct {
	from string
	like *regexp.Regexp
}{
	{"apache", regexp.MustCompile(`(?im)^\s*(</!?(VirtualHost|Directory|Location|Files|IfModule|Proxy)|(ServerRoot|ServerName|DocumentRoot|LoadModule|MulticastStats|ProxyPass|Backhand|(?-i:Listen))\b)`)},
	{"nginx", regexp.MustCompile(`(?m)^\s*(http|events|server|upstream\s+\S+)\s*\{`)},
	{"haproxy", regexp.MustCompile(`(?m)^\s*(global|defaults|frontend|backend|listen)\b`)},
}

// read returns the directives of a file, with those of the files that it includes in their place.
func (c *converter) read(file string, saved []byte, within []string) ([]*directive, error) {
	if len(saved) > MaxSize {
		return nil, fmt.Errorf("%s is larger than %d bytes: specify a configuration file", file, MaxSize)
	}
	if within == nil {
		c.defined = map[string]string{}
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u00a0", " ").Replace(string(node.PlainText(saved)))
	for _, l := range looks {
		if c.From == "" && l.like.MatchString(text) {
			c.From = l.from
		}
	}
	d, known := dialects[c.From]
	if !known {
		return nil, fmt.Errorf("cannot detect the format of %s: use --from apache, nginx or haproxy", file)
	}
	block, err := d.parse(file, text)
	if err != nil {
		return nil, err
	}
	isMain := (&directive{block: block}).all("http events serverroot loadmodule") != nil ||
		c.From == "apache" && slices.Contains(mainFiles[c.From], file)
	if within == nil && !isMain {
		c.findRoot(file)
	}
	return c.expand(block, append(slices.Clip(within), file))
}

var (
	mainFiles = map[string][]string{
		"nginx":  {"nginx.conf"},
		"apache": {"apache2.conf", "httpd.conf", "conf/httpd.conf"},
	}
	usualRoots = map[string][]string{"nginx": {"/etc/nginx"}, "apache": {"/etc/apache2", "/etc/httpd"}}
)

// findRoot finds the directory against which the program resolves the relative paths of a site
// file: the nearest one above it that has the main configuration file. Without one, the
// usual directories are tried.
func (c *converter) findRoot(site string) {
	for _, up := range []string{".", "..", "../.."} {
		for _, name := range mainFiles[c.From] {
			if found, _ := c.glob(filepath.Join(c.dir, up, name)); found != nil && found[0] != c.absolute(site) {
				c.dir, c.roots = filepath.Join(c.dir, up), []string{c.dir}
				return
			}
		}
	}
	c.roots, c.rootGuessed = append([]string{filepath.Dir(c.dir)}, usualRoots[c.From]...), true
}

// expand puts what is included, or depends on a module, behind the directive that says so.
func (c *converter) expand(block []*directive, within []string) (out []*directive, err error) {
	for _, d := range block {
		out = append(out, d)
		for i, a := range d.args {
			d.args[i] = defined.ReplaceAllStringFunc(a, func(v string) string {
				if value := c.defined[v[2:len(v)-1]]; value != "" && len(value) <= 1024 {
					return value
				}
				return v
			})
		}
		d.link(new(int))
		if d.is("<ifmodule <ifdefine <ifversion") && !c.counts(d) {
			d.note(Differs, "the condition is false according to these files, so the section is skipped")
			d.block = nil
		}
		if d.block, err = c.expand(d.block, within); err != nil {
			return nil, err
		}
		switch d.name {
		case "serverroot":
			c.dir, c.roots, c.rootGuessed = c.absolute(d.arg(0)), nil, false
		case "loadmodule":
			c.modules = append(c.modules, moduleName.Replace(d.arg(0)))
		case "define":
			c.defined[d.arg(0)] = d.arg(1)
		case "<ifmodule", "<ifdefine", "<ifversion":
			out, d.block, d.frame = append(out, d.block...), nil, true
		case "include", "includeoptional":
			more, err := c.include(d, within)
			if err != nil {
				return nil, err
			}
			out = append(out, more...)
		}
	}
	return out, nil
}

var (
	defined    = regexp.MustCompile(`\$\{\w+\}`)
	moduleName = strings.NewReplacer("mod_", "", "_module", "", ".c", "")
)

// counts reports whether Apache reads what is in a conditional section. A module may be built in, or loaded elsewhere: it is
// taken to be missing only where the files load many others, and never if that would let somebody in.
func (c *converter) counts(d *directive) bool {
	name, negated := strings.CutPrefix(d.arg(0), "!")
	_, is := c.defined[name]
	switch module := moduleName.Replace(name); d.name {
	case "<ifversion":
		version := d.arg(len(d.args) - 1)
		order := strings.Compare("2.4", version[:min(3, len(version))])
		if order == 0 && len(version) > 3 { // assume a recent 2.4
			order = 1
		}
		is = strings.Contains(name, []string{"<", "=", ">"}[order+1]) || name == "2.4"
	case "<ifmodule":
		is = len(c.modules) < 10 || slices.Contains(c.modules, module) ||
			!negated && (d.holds("multicaststats backhand customlog") || d.has(restrictsAccess))
	}
	return is != negated
}

// include returns the directives of the files that d names. A file that cannot be read is noted,
// so that the final pass closes the block around d.
func (c *converter) include(d *directive, within []string) ([]*directive, error) {
	const fix = ": convert on the host that has it, as a user who may read it"
	d.frame = true
	wildcard := strings.ContainsAny(d.arg(0), "*?[")
	optional := wildcard || d.name == "includeoptional"
	for _, root := range append([]string{c.dir}, c.roots...) {
		pattern := filepath.Clean(d.arg(0))
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(root, pattern)
		}
		if files, _ := c.glob(pattern); files != nil {
			files = slices.DeleteFunc(files, func(file string) bool { // * does not match a leading dot
				return filepath.Base(file)[0] == '.' && filepath.Base(pattern)[0] != '.'
			})
			return c.readFiles(d, files, within)
		}
		if _, err := os.ReadDir(filepath.Dir(pattern)); errors.Is(err, fs.ErrPermission) && optional {
			d.note(Lost, "its directory cannot be read"+fix)
			return nil, nil
		}
		if dirs, _ := c.glob(filepath.Dir(pattern)); dirs != nil && optional {
			d.note(Needless, "no file matches")
			return nil, nil
		}
	}
	if optional && (!c.rootGuessed || filepath.IsAbs(d.arg(0))) {
		d.note(Differs, "its directory does not exist, so nothing is included"+fix)
	} else {
		d.note(Lost, "there is no such file"+fix)
	}
	return nil, nil
}

// readFiles reads the files of an include, and all files in those that are directories.
func (c *converter) readFiles(d *directive, files, within []string) (out []*directive, _ error) {
	for _, file := range files {
		name := strings.TrimPrefix(file, c.dir+"/")
		if c.files++; c.files > maxFiles || len(within) > maxDepth || slices.Contains(within, name) {
			return nil, fmt.Errorf("%s:%d: %s includes itself, or there are more than %d files: include fewer", d.file, d.line, name, maxFiles)
		}
		var more []*directive
		text, children, err := readPath(file)
		switch {
		case err != nil:
			d.note(Lost, err.Error()+": make it readable and convert again")
			continue
		case children != nil:
			more, err = c.readFiles(d, children, append(slices.Clip(within), name))
		default:
			more, err = c.read(name, text, within)
		}
		if err != nil {
			return nil, err
		}
		out = append(out, more...)
	}
	return out, nil
}

// readPath returns the contents of a file, or the paths in a directory.
func readPath(file string) (text []byte, children []string, _ error) {
	switch st, err := os.Stat(file); {
	case err != nil:
		return nil, nil, err
	case st.IsDir():
		entries, err := os.ReadDir(file)
		for _, e := range entries {
			children = append(children, filepath.Join(file, e.Name()))
		}
		return nil, children, err
	case !st.Mode().IsRegular() || st.Size() > MaxSize:
		return nil, nil, fmt.Errorf("%s is not a configuration file", file)
	}
	text, err := os.ReadFile(file)
	return text, nil, err
}

func (c *converter) absolute(file string) string {
	if filepath.IsAbs(file) {
		return filepath.Clean(file)
	}
	return filepath.Join(c.dir, file)
}
