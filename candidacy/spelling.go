package candidacy

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"backhand/gossip/node"
)

// between is what people write between steps, beside blanks.
const between = ",;|>-"

// Split returns the steps of a text in which somebody has written several, "byRandom, byLogWindow"; nil if it is not made of steps
// that are right. It is for messages: an argument may well be spelt as a function is, so that no chain is read this way.
func (r *Registry) Split(text string) (steps []string) {
	words := strings.FieldsFunc(text, func(c rune) bool { return unicode.IsSpace(c) || c == ',' || c == ';' })
	for _, w := range words {
		switch _, isName := r.named(w); {
		case isName || isAuto(w) || steps == nil:
			if n := len(steps) - 1; n >= 0 {
				steps[n] = strings.TrimRight(steps[n], " "+between)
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

// named returns the function of a name in any case. Of a program's own that differ in case alone, each must be spelt exactly.
func (r *Registry) named(name string) (found Spec, ok bool) {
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

// respelt returns a step with its function's name as the registry spells it.
func (r *Registry) respelt(step string) string {
	if words := strings.Fields(step); len(words) > 0 {
		if s, ok := r.named(words[0]); ok {
			return strings.Replace(step, words[0], s.Name, 1)
		}
	}
	return step
}

func isAuto(step string) bool { return strings.EqualFold(strings.TrimSpace(step), Auto) }

var (
	labelKey   = regexp.MustCompile(`^[\w.-]+$`)
	shellStars = regexp.MustCompile(`^[\w.-]*[\w-]\*[\w.-]*$`)
)

// aboutArguments finds names and patterns that are taken as they stand, and so match nobody, or too many.
func (a *adviser) aboutArguments() {
	for _, st := range a.steps {
		words := strings.Fields(st.text)
		a.aboutUnits(st, words[1:])
		if len(words) != 2 || !slices.Contains([]string{"byLabel", "byZone", "byHostname", "bySession"}, st.name) {
			continue
		}
		arg := words[1]
		write := func(why string, oldNew ...string) {
			a.say(st.number, "%q %s: use %q", st.text, why, st.name+" "+strings.NewReplacer(oldNew...).Replace(arg))
		}
		switch key, value, _ := strings.Cut(arg, "="); {
		case strings.ContainsAny(arg, `"'“”`):
			write("treats the quotes as part of the name", `"`, "", "'", "", "“", "", "”", "")
		case st.name == "byHostname" && shellStars.MatchString(arg):
			write("is a regular expression, in which * repeats the preceding character", "*", ".*")
		case st.name == "byHostname" && strings.Contains(arg, ",") && !strings.Contains(arg, "{"):
			write("is a regular expression, in which a comma is a literal character", ",", "|")
		case st.name == "byLabel" && (strings.Contains(key, ":") || strings.HasPrefix(value, "=")):
			write("matches no label", ":", "=", "==", "=")
		case st.name == "byLabel" && (!labelKey.MatchString(key) || strings.ContainsAny(value, ",;|*")):
			a.say(st.number, `%q matches one label literally: use a "byLabel KEY=VALUE" step for `+
				`each label, or a condition such as 'byExpr label("rack") != "r1"'`, st.text)
		case st.name == "byZone" && strings.ContainsAny(arg, ",;|*="):
			a.say(st.number, `%q matches one zone name literally: use a single name, or `+
				`'byExpr zone == "a" || zone == "b"'`, st.text)
		}
	}
}

// aboutUnits finds numbers that seem to be meant in another unit than they have.
func (a *adviser) aboutUnits(st namedStep, args []string) {
	for _, arg := range args {
		n, _ := strconv.ParseFloat(strings.TrimLeft(arg, "<>="), 64)
		if st.name == "byAge" && n >= 1000 {
			a.say(st.number, `%q is in seconds: use "byAge %vms", or "byAge %[2]vs" if you mean seconds`, st.text, n)
		}
		if f, _ := node.FigureNamed(strings.ToLower(args[0])); st.name == "byStat" && f.Unit == "share" && n > 1 {
			a.say(st.number, "%q compares a fraction from 0 to 1: use %.6g for %v%%", st.text, n/100, n)
		}
	}
}

// ourStep returns what to write for a way to choose as other balancers call it, or "".
func ourStep(name string) string {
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
