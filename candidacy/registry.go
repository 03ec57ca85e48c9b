package candidacy

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/node"
)

// Spec describes a function to people and makes steps of it.
type Spec struct {
	Name    string // as written in a chain, where any case will do
	Usage   string // name and arguments: "byLoad [BIAS]"
	Doc     string // what it does, with units and defaults; the first sentence is its summary
	Source  string // where the rule comes from
	Example string // a step as one would write it

	// Make reads the arguments and returns the step. Mistakes go to Args.Fail.
	Make func(a *Args) Step
}

// Step is a function with its arguments.
type Step struct {
	Run Func
	// Note says in a few words what of a candidate this step looks at, for Explain: "age 8.2s", "load 0.31". It may be
	// nil, and return "" where there is nothing to say.
	Note func(req *Request, m *node.Member) string
	// Why says in a few words why the step drops a candidate, for Explain: "older than 6s". "" if it drops none.
	Why string
	// Sorts says that the step orders by figures that all nodes hear alike, so that they may all choose the same member.
	Sorts bool

	// Ahead says whether the step can run ahead of the requests, once for each snapshot.
	Ahead Ahead
	// Holds returns until when a step that runs Again would drop nobody of those whom it has left, so that until then it
	// does not run. It may be nil: then it always runs.
	Holds func(in []*node.Member) time.Time
	// Digest finds out ahead of the requests what Run reads from [Request.Digest], from the members that the steps with
	// Ahead leave. It may be nil.
	Digest func(farm *node.Farm, in []*node.Member) float64
	// First is Run where only the first candidate of what is left must be the right one, and costs less. It may be nil.
	First Func
	// OnlyFirst says that the step neither drops nor reorders, and looks at nobody but the first candidate.
	OnlyFirst bool

	// Gives is the name of the cookie by which the step leads clients back, and Reads are those in which it looks for the
	// member that a session belongs to.
	Gives string
	Reads []string

	// Shuffles says that Run does nothing but make each order equally likely. The chain then shuffles by itself, and no more
	// candidates than the Window of the next step keeps.
	Shuffles bool
	// Window returns how many of n candidates the step keeps, if it keeps the first ones, whoever they are. It may be nil.
	Window func(n int) int
	// Subset is the K of a step that keeps no others than bySubset K would. Of a large cluster only those are known one by one
	// then, if all steps before it have Sifts.
	Subset int
	// Sifts says that the step drops nobody but this host and those that are not to be had now.
	Sifts bool

	sessionStats *sessionStats // of bySession
	// maxAge is the limit of a byAge step.
	maxAge *Age
	// isPreference marks a step that drops candidates only if better ones remain.
	isPreference bool
}

// Ahead says whether a step that only drops candidates, or none, can do so ahead of the requests.
type Ahead uint8

// Whether a step can run ahead. A step that asks for the request, or for what changes between two snapshots, never can.
const (
	Never Ahead = iota
	Once        // its result holds for the whole snapshot
	Again       // what it drops stays dropped, but it runs once more for each request, since time goes on
)

// Registry knows functions by name. It is a value that is passed in, so that a program may add its own.
type Registry struct {
	specs map[string]Spec
}

// NewRegistry returns a registry of these functions.
func NewRegistry(specs ...Spec) *Registry {
	r := &Registry{specs: map[string]Spec{}}
	for _, s := range specs {
		r.Add(s)
	}
	return r
}

// Add adds a function. It panics if the name is taken, or if the function has none that a chain could use, or no Make.
func (r *Registry) Add(s Spec) {
	if words := strings.Fields(s.Name); len(words) != 1 || words[0] != s.Name || s.Make == nil {
		panic(fmt.Sprintf("candidacy: function %q needs a one-word Name and a Make function", s.Name))
	}
	if _, taken := r.specs[s.Name]; taken {
		panic("candidacy: duplicate function name " + s.Name)
	}
	r.specs[s.Name] = s
}

// Specs returns all functions by name.
func (r *Registry) Specs() []Spec {
	out := make([]Spec, 0, len(r.specs))
	for _, s := range r.specs {
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b Spec) int {
		return strings.Compare(strings.ToLower(a.Name), strings.ToLower(b.Name))
	})
	return out
}

// Step makes one step of a chain from its text. An error names the function.
func (r *Registry) Step(text string) (Step, error) {
	words := strings.Fields(text)
	if len(words) == 0 {
		return Step{}, fmt.Errorf("empty step, want a function name")
	}
	spec, ok := r.lookup(words[0])
	if !ok {
		return Step{}, fmt.Errorf("unknown function %q%s", words[0], r.unknownFunctionHint(words[0]))
	}
	a := newArgs(strings.TrimPrefix(strings.TrimSpace(text), words[0]))
	s := spec.Make(a)
	if err := a.finish(); err != nil {
		return Step{}, fmt.Errorf("%s: %w (usage: %s)", spec.Name, err, spec.Usage)
	}
	if s.Run == nil {
		return Step{}, fmt.Errorf("%s: Make returned a Step without a Run function", spec.Name)
	}
	return s, nil
}

// unknownFunctionHint returns what the user probably meant by a name that we do not know.
func (r *Registry) unknownFunctionHint(name string) string {
	switch name {
	case "backhand_off":
		return "; use \"off\""
	case "Backhand": // the directive of httpd.conf, copied with its arguments
		return "; remove this word: a step starts with the function name"
	}
	if step := equivalentStep(name); step != "" {
		return "; the closest equivalent is " + step
	}
	for _, s := range r.Specs() {
		if strings.EqualFold(s.Name, strings.NewReplacer("_", "", "-", "").Replace(name)) || strings.EqualFold(s.Name, "by"+name) {
			return fmt.Sprintf("; did you mean %s?", s.Name)
		}
		if i := strings.IndexAny(name, "(=:,;0123456789"); i > 0 && strings.EqualFold(s.Name, name[:i]) {
			return fmt.Sprintf("; separate the function and its arguments with spaces, as in %q", s.Example)
		}
	}
	return "; 'backhand functions' lists them"
}

// stepSeparators is what people write stepSeparators steps, beside blanks.
const stepSeparators = ",;|>-"

// Split returns the steps of a text in which somebody has written several, "byRandom, byLogWindow"; nil if it is not made of steps
// that are right. It is for messages: an argument may well be spelt as a function is, so that no chain is read this way.
func (r *Registry) Split(text string) (steps []string) {
	words := strings.FieldsFunc(text, func(c rune) bool { return unicode.IsSpace(c) || c == ',' || c == ';' })
	for _, w := range words {
		switch _, isName := r.lookup(w); {
		case isName || isAuto(w) || steps == nil:
			if n := len(steps) - 1; n >= 0 {
				steps[n] = strings.TrimRight(steps[n], " "+stepSeparators)
			}
			steps = append(steps, w)
		default:
			steps[len(steps)-1] += " " + w
		}
	}
	if _, errs := r.Parse(steps); errs != nil {
		return nil
	}
	return steps
}

// lookup returns the function of a name in any case. Of a program's own that differ in case alone, each must be spelt exactly.
func (r *Registry) lookup(name string) (found Spec, ok bool) {
	if s, ok := r.specs[name]; ok {
		return s, true
	}
	n := 0
	for _, s := range r.specs {
		if strings.EqualFold(s.Name, name) {
			found = s
			n++
		}
	}
	return found, n == 1
}

// canonicalizeStep returns a step with its function's name as the registry spells it.
func (r *Registry) canonicalizeStep(step string) string {
	if words := strings.Fields(step); len(words) > 0 {
		if s, ok := r.lookup(words[0]); ok {
			return strings.Replace(step, words[0], s.Name, 1)
		}
	}
	return step
}

func isAuto(step string) bool { return strings.EqualFold(strings.TrimSpace(step), Auto) }

// equivalentStep returns what to write for a way to choose as other balancers call it, or "".
func equivalentStep(name string) string {
	switch strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(name)) {
	case "leastconn", "leasttime", "leastrequest", "bybusyness":
		return `"auto"`
	case "roundrobin", "wrr", "byrequests":
		return `"byCapacity"`
	case "iphash", "source":
		return `"byHash client"`
	case "uri", "urihash":
		return `"byHash path"`
	case "sticky", "cookie":
		return `"bySession", "auto", "addSession"`
	}
	return ""
}
