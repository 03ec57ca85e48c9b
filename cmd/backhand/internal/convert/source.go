package convert

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"backhand/gossip/node"
)

// MaxSize is the most bytes that a file may have.
const MaxSize = 4 << 20

const (
	maxFiles  = 2000
	maxRounds = 200 // of withdrawing settings that an agent rejects
	maxDepth  = 32  // of blocks, and of files that include others
)

// directive is one statement of the source. Its methods take nil for one that is not there.
type directive struct {
	name  string // in lower case; that of a section of Apache begins with <
	args  []string
	block []*directive
	file  string
	line  int
	text  string // as it is shown

	notes []note
	spare note // what is said of it if nothing else is
	frame bool // it only holds others

	parent    *directive
	order     int    // position in the configuration, with includes expanded
	only      match  // a condition that holds for all requests to which it applies
	hasRules  bool   // it is a block in the scope of some rule
	converted bool   // a rule or a table was made from it
	failed    bool   // see fail
	checked   bool   // the final pass has dealt with it
	closed    string // the scope that answers 403 on its account
}

// link sets the parent and the order of all directives inside d.
func (d *directive) link(count *int) {
	for _, e := range d.block {
		*count++
		e.parent, e.order = d, *count
		e.link(count)
	}
}

// inside reports whether d, or a block around it, matches one of the patterns.
func (d *directive) inside(patterns string) bool {
	return d != nil && (d.is(patterns) || d.parent.inside(patterns))
}

// lostReason returns the first recorded reason why d is not converted, or "".
func (d *directive) lostReason() string {
	if i := slices.IndexFunc(d.notes, func(n note) bool { return n.kind == Lost }); i >= 0 {
		return d.notes[i].why
	}
	return ""
}

type note struct {
	kind Kind
	why  string
}

var password = regexp.MustCompile(`(^stats auth|password) +\S.*`)

func newDirective(file string, line int, text string, words []string) *directive {
	text = password.ReplaceAllString(strings.Join(strings.Fields(text), " "), "$1 ...") // the result may be read by all
	return &directive{name: strings.ToLower(words[0]), args: words[1:], file: node.Printable(file), line: line, text: node.Printable(text)}
}

func (d *directive) note(kind Kind, why string) {
	if n := (note{kind, node.Printable(why)}); d != nil && !slices.Contains(d.notes, n) {
		d.notes = append(d.notes, n)
	}
}

// otherwise says what holds of it, and of all in it, unless they stand in the result or have a note.
func (d *directive) otherwise(kind Kind, why string) {
	d.has(func(d *directive) bool { d.spare = note{kind, why}; return false })
}

// arg returns an argument, or "".
func (d *directive) arg(i int) string {
	if rest := d.from(i); len(rest) > 0 {
		return rest[0]
	}
	return ""
}

// from returns the arguments from the i-th on.
func (d *directive) from(i int) []string {
	if d == nil || i < 0 || i > len(d.args) {
		return nil
	}
	return d.args[i:]
}

// is reports whether it is one of those, by blanks: patterns of a name, or of "name/first argument".
func (d *directive) is(patterns string) bool {
	for p := range strings.FieldsSeq(patterns) {
		if d == nil {
			break
		}
		name := d.name
		if strings.Contains(p, "/") {
			name += "/" + strings.ToLower(d.arg(0))
		}
		if ok, _ := path.Match(p, name); ok {
			return true
		}
	}
	return false
}

// all returns those of its block that are one of the patterns.
func (d *directive) all(patterns string) (out []*directive) {
	if d != nil {
		for _, e := range d.block {
			if e.is(patterns) {
				out = append(out, e)
			}
		}
	}
	return out
}

// has reports whether something holds of it, or of any within it.
func (d *directive) has(holds func(*directive) bool) bool {
	return d != nil && (holds(d) || slices.ContainsFunc(d.block, func(e *directive) bool { return e.has(holds) }))
}

func (d *directive) holds(patterns string) bool {
	return d.has(func(e *directive) bool { return e.is(patterns) })
}

// scope is the blocks that count for something, the outermost first.
type scope []*directive

func (s scope) with(d ...*directive) scope { return slices.Concat(s, d) }

// all returns those of all blocks.
func (s scope) all(patterns string) (out []*directive) {
	for _, d := range s {
		out = append(out, d.all(patterns)...)
	}
	return out
}

const overruled = "another directive overrides it"

// inner returns those of the innermost block that has any.
func (s scope) inner(patterns string) (out []*directive) {
	for _, d := range s {
		if found := d.all(patterns); found != nil {
			for _, old := range out {
				old.otherwise(Needless, overruled)
			}
			out = found
		}
	}
	return out
}

// last returns the one that counts, or nil.
func (s scope) last(patterns string) *directive {
	if all := s.inner(patterns); all != nil {
		return all[len(all)-1]
	}
	return nil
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
