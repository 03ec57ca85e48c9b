package candidacy

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/node"
)

// Spec documents a candidacy function and builds its steps. [Registry.Add] requires Name and Make.
// A built-in function sets every field, because the manual and the help are generated from them.
type Spec struct {
	Name    string // name in a chain; case-insensitive
	Usage   string // name and arguments: "byLoad [BIAS]"
	Doc     string // behavior, units and defaults; the first sentence is the summary
	Source  string // where the algorithm comes from, or "backhand"
	Example string // a valid step

	// Make parses the arguments and returns the step. It reports errors with [Args.Fail].
	Make func(a *Args) Step

	isBuiltin bool
}

// Step is a candidacy function bound to its arguments. Only Run is required.
type Step struct {
	Run Func
	// Note returns the value that the step uses for a candidate, for Explain: "load 0.31", or "".
	Note func(req *Request, m *node.Member) string
	// Why is the reason for dropping a candidate, for Explain: "older than 6s".
	Why string
	// Sorts marks a step that sorts by a metric that all nodes share, and ignores active requests.
	// That can cause herding, so the agent warns about it. byLoad and its like do not set it,
	// because they add the active requests.
	Sorts bool

	// Ahead says whether the step can be precomputed once per snapshot.
	Ahead Ahead
	// Holds returns the time until which a step with Ahead set to Again would drop none of in. The
	// step is skipped until then. If Holds is nil, it runs for every request.
	Holds func(in []*node.Member) time.Time
	// Digest precomputes a value from the members that the steps with Ahead leave. Run reads it
	// with [Request.Digest].
	Digest func(farm *node.Farm, in []*node.Member) float64
	// First is a cheaper variant of Run that needs to order only the first candidate correctly.
	First Func
	// OnlyFirst marks a step that neither drops nor reorders, and reads only the first candidate.
	OnlyFirst bool

	// Gives names the sticky cookie that the step sets, and Reads the session cookies it reads.
	Gives string
	Reads []string

	// Shuffles marks a step whose Run is only a uniform shuffle. The chain then does the shuffling
	// itself, for only as many candidates as the next step's Window keeps.
	Shuffles bool
	// Window is set if the step just truncates the list. It returns how many of n are kept.
	Window func(n int) int
	// Subset is K if the step keeps only members that "bySubset K" keeps. If all earlier steps have
	// Sifts, the agent tracks only those members of a large cluster individually.
	Subset int
	// Sifts marks a step that drops only this host or members that are currently unavailable.
	Sifts bool

	sessionStats *sessionStats // set by bySession

	sessionMatcher *sessionMatcher // set by bySession
	// accepts is set for a step that drops members by their identity; see Chain.Accepts.
	accepts func(*Request, *node.Member) bool
	// atAnyLoad is set for a step that drops members by a metric; see Chain.WithoutLoadFilters.
	atAnyLoad *Step
	// balances marks a step for which any candidate would do; see Request.Preferred.
	balances bool
	// pinsOnlySessions marks addSession with the option after=.
	pinsOnlySessions bool
	cookie           *stickyCookie // of addSession
	// delivers marks a step that only decides how the request is sent, and so runs for a pinned one.
	delivers bool
	// hashes marks byHash, and staysLocal marks off.
	hashes, staysLocal bool
	// isCustom marks a step that a program has added. Only its Run knows which members it excludes.
	isCustom bool
	// addsSelf marks addSelf.
	addsSelf bool
	// maxAge is the limit of a byAge step.
	maxAge *Age
	// isPreference marks a step that drops candidates only if better ones remain.
	isPreference bool
	slowStart    *slowStart // of bySlowStart
	// isLogWindow marks byLogWindow, and predicts marks addPrediction.
	isLogWindow, predicts bool
	// loadSorter is set for a step that sorts by current load.
	loadSorter *loadSorter
}

// Ahead says whether a step that at most drops candidates can be precomputed by [Chain.Prepare].
type Ahead uint8

// A step that depends on the request, or on state that changes between snapshots, must use Never.
const (
	Never Ahead = iota
	Once        // the result is valid for the whole snapshot
	Again       // dropped members stay dropped, but the step runs again as time passes
)

// Registry maps names to candidacy functions. A program can add its own.
type Registry struct {
	specs map[string]Spec
}

// NewRegistry returns a registry with the given functions.
func NewRegistry(specs ...Spec) *Registry {
	r := &Registry{specs: map[string]Spec{}}
	for _, s := range specs {
		r.Add(s)
	}
	return r
}

// Add registers a function. It panics if the name is in use or not one word, or if Make is nil.
func (r *Registry) Add(s Spec) {
	if words := strings.Fields(s.Name); len(words) != 1 || words[0] != s.Name || s.Make == nil {
		panic(fmt.Sprintf("candidacy: function %q needs a one-word Name and a Make function", s.Name))
	}
	if _, taken := r.specs[s.Name]; taken {
		panic("candidacy: duplicate function name " + s.Name)
	}
	r.specs[s.Name] = s
}

// Specs returns all functions, sorted by name.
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

// Step parses one step of a chain. Errors include the function name.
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
	s.isCustom = !spec.isBuiltin
	return s, nil
}

// unknownFunctionHint returns a suggestion to append to the error for an unknown name.
func (r *Registry) unknownFunctionHint(name string) string {
	switch name {
	case "backhand_off":
		return "; use \"off\""
	case "Backhand": // the httpd.conf directive, copied along with its arguments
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

// stepSeparators are the characters other than spaces that users put between steps.
const stepSeparators = ",;|>-"

// Split splits text such as "byRandom, byLogWindow" into steps, or returns nil if any is invalid.
// It is only for error messages: an argument can look like a function name, so it is ambiguous.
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

// lookup finds a function, ignoring case. Names that differ only in case must match exactly.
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

// canonicalizeStep returns step with the function name spelled as in the registry.
func (r *Registry) canonicalizeStep(step string) string {
	if words := strings.Fields(step); len(words) > 0 {
		if s, ok := r.lookup(words[0]); ok {
			return strings.Replace(step, words[0], s.Name, 1)
		}
	}
	return step
}

func isAuto(step string) bool { return strings.EqualFold(strings.TrimSpace(step), Auto) }

// equivalentStep returns the steps that correspond to another load balancer's algorithm, or "".
func equivalentStep(name string) string {
	switch strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(name)) {
	case "leastconn", "leasttime", "leastrequest", "bybusyness":
		return `"auto"`
	case "roundrobin", "wrr", "byrequests", "staticrr":
		return `"byRoundRobin"`
	case "iphash", "source":
		return `"byHash client"`
	case "uri", "urihash":
		return `"byHash path"`
	case "sticky", "cookie":
		return `"auto", which keeps sessions on their member`
	}
	return ""
}
