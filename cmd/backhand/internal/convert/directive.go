package convert

import (
	"path"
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

// after returns the argument behind a word.
func (d *directive) after(word string) string {
	if i := slices.Index(d.from(0), word); i >= 0 {
		return d.arg(i + 1)
	}
	return ""
}

// option returns what stands behind "name=" in the arguments.
func (d *directive) option(name string) string {
	for _, a := range d.from(0) {
		if key, value, _ := strings.Cut(a, "="); strings.EqualFold(key, name) {
			return value
		}
	}
	return ""
}
