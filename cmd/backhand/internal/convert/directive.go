package convert

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"backhand/gossip/node"
)

// MaxFileSize is the most bytes that a file may have.
const MaxFileSize = 4 << 20

const (
	maxIncludedFiles    = 2000
	maxValidationRounds = 200 // of withdrawing settings that an agent rejects
	maxNestingDepth     = 32  // of blocks, and of files that include others
)

// directive is one statement of the source. Its methods take nil for one that is not there.
type directive struct {
	name     string // in lower case; that of a section of Apache begins with <
	args     []string
	children []*directive
	file     string
	line     int
	text     string // as it is shown

	notes       []conversionNote
	defaultNote conversionNote // what is said of it if nothing else is
	isContainer bool           // it only holds others

	parent         *directive
	order          int    // position in the configuration, with includes expanded
	appliesTo      match  // a condition that holds for all requests to which it applies
	hasRules       bool   // it is a block in the scope of some rule
	converted      bool   // a rule or a table was made from it
	mustFailClosed bool   // see fail
	denyChecked    bool   // the final pass has dealt with it
	closedScope    string // the scope that answers 403 on its account
}

// linkChildren sets the parent and the order of all directives inside d.
func (d *directive) linkChildren(count *int) {
	for _, e := range d.children {
		*count++
		e.parent, e.order = d, *count
		e.linkChildren(count)
	}
}

// isInside reports whether d, or a block around it, matches one of the patterns.
func (d *directive) isInside(patterns string) bool {
	return d != nil && (d.matches(patterns) || d.parent.isInside(patterns))
}

// notConvertedReason returns the first recorded reason why d is not converted, or "".
func (d *directive) notConvertedReason() string {
	if i := slices.IndexFunc(d.notes, func(n conversionNote) bool { return n.kind == NotConverted }); i >= 0 {
		return d.notes[i].reason
	}
	return ""
}

type conversionNote struct {
	kind   RemarkKind
	reason string
}

var passwordPattern = regexp.MustCompile(`(^stats auth|password) +\S.*`)

func newDirective(file string, line int, text string, words []string) *directive {
	text = passwordPattern.ReplaceAllString(strings.Join(strings.Fields(text), " "), "$1 ...") // the result may be read by all
	return &directive{name: strings.ToLower(words[0]), args: words[1:], file: node.Printable(file), line: line, text: node.Printable(text)}
}

func (d *directive) addNote(kind RemarkKind, reason string) {
	if n := (conversionNote{kind, node.Printable(reason)}); d != nil && !slices.Contains(d.notes, n) {
		d.notes = append(d.notes, n)
	}
}

// setDefaultNote says what holds of it, and of all in it, unless they stand in the result or have a note.
func (d *directive) setDefaultNote(kind RemarkKind, reason string) {
	d.containsFunc(func(d *directive) bool { d.defaultNote = conversionNote{kind, reason}; return false })
}

// arg returns an argument, or "".
func (d *directive) arg(i int) string {
	if rest := d.argsFrom(i); len(rest) > 0 {
		return rest[0]
	}
	return ""
}

// argsFrom returns the arguments argsFrom the i-th on.
func (d *directive) argsFrom(i int) []string {
	if d == nil || i < 0 || i > len(d.args) {
		return nil
	}
	return d.args[i:]
}

// matches reports whether it matches one of those, by blanks: patterns of a name, or of "name/first argument".
func (d *directive) matches(patterns string) bool {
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

// findAll returns those of its block that are one of the patterns.
func (d *directive) findAll(patterns string) (out []*directive) {
	if d != nil {
		for _, e := range d.children {
			if e.matches(patterns) {
				out = append(out, e)
			}
		}
	}
	return out
}

// containsFunc reports whether something holds of it, or of any within it.
func (d *directive) containsFunc(pred func(*directive) bool) bool {
	return d != nil && (pred(d) || slices.ContainsFunc(d.children, func(e *directive) bool { return e.containsFunc(pred) }))
}

func (d *directive) contains(patterns string) bool {
	return d.containsFunc(func(e *directive) bool { return e.matches(patterns) })
}

// scope is the blocks that count for something, the outermost first.
type scope []*directive

func (s scope) with(d ...*directive) scope { return slices.Concat(s, d) }

// findAll returns those of findAll blocks.
func (s scope) findAll(patterns string) (out []*directive) {
	for _, d := range s {
		out = append(out, d.findAll(patterns)...)
	}
	return out
}

const reasonOverridden = "another directive overrides it"

// findInnermost returns those of the innermost block that has any.
func (s scope) findInnermost(patterns string) (out []*directive) {
	for _, d := range s {
		if found := d.findAll(patterns); found != nil {
			for _, old := range out {
				old.setDefaultNote(NotNeeded, reasonOverridden)
			}
			out = found
		}
	}
	return out
}

// findEffective returns the one that counts, or nil.
func (s scope) findEffective(patterns string) *directive {
	if all := s.findInnermost(patterns); all != nil {
		return all[len(all)-1]
	}
	return nil
}

// argAfter returns the argument behind a word.
func (d *directive) argAfter(word string) string {
	if i := slices.Index(d.argsFrom(0), word); i >= 0 {
		return d.arg(i + 1)
	}
	return ""
}

// optionValue returns what stands behind "name=" in the arguments.
func (d *directive) optionValue(name string) string {
	for _, a := range d.argsFrom(0) {
		if key, value, _ := strings.Cut(a, "="); strings.EqualFold(key, name) {
			return value
		}
	}
	return ""
}
