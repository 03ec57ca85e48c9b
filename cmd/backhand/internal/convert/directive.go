package convert

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"backhand/cmd/backhand/internal/webconf"
	"backhand/gossip/text/human"
)

// MaxFileSize is the maximum size of a source file, in bytes.
const MaxFileSize = 16 << 20

const (
	maxIncludedFiles    = 100_000
	maxValidationRounds = 200              // passes that drop invalid settings
	maxNestingDepth     = webconf.MaxDepth // applies to both blocks and includes
)

// directive is one statement or block of the source. Its query methods accept a nil receiver.
type directive struct {
	name     string // in lower case; Apache section names begin with <
	args     []string
	children []*directive
	file     string
	line     int
	text     string // source text for display, with passwords removed

	unresolved   string   // HAProxy: the name of a variable whose value is unknown; see haproxyLine
	hasConstants bool     // nginx: variables were replaced by their values; in an if, its operand was
	expandedIf   []string // nginx: the words of an if after that replacement; see ifWords

	mediaTypes map[string]string // by extension; only for nginx's types block

	notes       []conversionNote
	defaultNote conversionNote // reported if the directive is not converted and has no notes
	isContainer bool           // it only groups other directives, and needs no remark

	parent         *directive
	order          int     // position in the configuration, with includes expanded
	appliesTo      match   // a superset of the requests that the directive affects
	sites          []*site // the sites that have a rule with this block in its scope
	converted      bool    // a rule or a table was made from it
	mustFailClosed bool    // set by requireFailClosed
	denyChecked    bool    // failClosedScopes has handled it or must skip it
	closedScope    string  // describes the scope that gets 403 because of this directive

	// A block with thousands of children is searched once for each of them, so results are cached.
	found map[string][]*directive    // see findAll
	named map[[2]string][]*directive // see findNamed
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
	// Remove passwords, because the result may be world-readable.
	shown := passwordPattern.ReplaceAllString(strings.Join(strings.Fields(text), " "), "$1 ...")
	return &directive{
		name: strings.ToLower(words[0]), args: words[1:], file: human.Printable(file), line: line,
		text: human.Printable(shown),
	}
}

func (d *directive) addNote(kind RemarkKind, reason string) {
	if n := (conversionNote{kind, human.Printable(reason)}); d != nil && !slices.Contains(d.notes, n) {
		d.notes = append(d.notes, n)
	}
}

// setDefaultNote sets the default note of d and all its descendants.
func (d *directive) setDefaultNote(kind RemarkKind, reason string) {
	d.containsFunc(func(d *directive) bool { d.defaultNote = conversionNote{kind, reason}; return false })
}

// arg returns the i-th argument, or "" if there is none.
func (d *directive) arg(i int) string {
	if rest := d.argsFrom(i); len(rest) > 0 {
		return rest[0]
	}
	return ""
}

// argsFrom returns the arguments starting at index i.
func (d *directive) argsFrom(i int) []string {
	if d == nil || i < 0 || i > len(d.args) {
		return nil
	}
	return d.args[i:]
}

// matches reports whether d matches any of the space-separated glob patterns. A pattern has the
// form "name" or "name/first-argument".
func (d *directive) matches(patterns string) bool {
	for p := range strings.FieldsSeq(patterns) {
		if d == nil {
			break
		}
		name := d.name
		if strings.Contains(p, "/") {
			name += "/" + strings.ToLower(d.arg(0))
		}
		if p == name {
			return true
		}
		if strings.ContainsAny(p, "*?[") {
			if ok, _ := path.Match(p, name); ok {
				return true
			}
		}
	}
	return false
}

// findAll returns the direct children of d that match one of the patterns.
func (d *directive) findAll(patterns string) (out []*directive) {
	if d == nil {
		return nil
	}
	if out, known := d.found[patterns]; known {
		return slices.Clone(out)
	}
	for _, e := range d.children {
		if e.matches(patterns) {
			out = append(out, e)
		}
	}
	if len(d.children) > maxUncachedChildren {
		if d.found == nil {
			d.found = map[string][]*directive{}
		}
		d.found[patterns] = slices.Clone(out)
	}
	return out
}

const maxUncachedChildren = 32

// findNamed returns the directives in s that have exactly this name and first argument.
func (s scope) findNamed(name, arg string) (out []*directive) {
	for _, d := range s {
		if d.named == nil {
			d.named = map[[2]string][]*directive{}
			for _, e := range d.children {
				key := [2]string{e.name, e.arg(0)}
				d.named[key] = append(d.named[key], e)
			}
		}
		out = append(out, d.named[[2]string{name, arg}]...)
	}
	return out
}

// containsFunc reports whether pred is true for d or any descendant, visiting them in order.
func (d *directive) containsFunc(pred func(*directive) bool) bool {
	return d != nil && (pred(d) || slices.ContainsFunc(d.children, func(e *directive) bool { return e.containsFunc(pred) }))
}

func (d *directive) contains(patterns string) bool {
	return d.containsFunc(func(e *directive) bool { return e.matches(patterns) })
}

// scope lists the blocks whose directives apply in some context, outermost first.
type scope []*directive

func (s scope) with(d ...*directive) scope { return slices.Concat(s, d) }

// findAll returns the matching directives of all blocks in s.
func (s scope) findAll(patterns string) (out []*directive) {
	for _, d := range s {
		out = append(out, d.findAll(patterns)...)
	}
	return out
}

const reasonOverridden = "another directive overrides it"

// findInnermost returns the matching directives of the innermost block that has any. It marks the
// matches in outer blocks as overridden.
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

// findEffective returns the last directive that findInnermost finds, or nil.
func (s scope) findEffective(patterns string) *directive {
	if all := s.findInnermost(patterns); all != nil {
		return all[len(all)-1]
	}
	return nil
}

// argAfter returns the argument that follows word, or "".
func (d *directive) argAfter(word string) string {
	if i := slices.Index(d.argsFrom(0), word); i >= 0 {
		return d.arg(i + 1)
	}
	return ""
}

// optionValue returns the value of the argument name=value, or "".
func (d *directive) optionValue(name string) string {
	for _, a := range d.argsFrom(0) {
		if key, value, _ := strings.Cut(a, "="); strings.EqualFold(key, name) {
			return value
		}
	}
	return ""
}
