package document

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// The library says what its parser expected, and stops there. People want to know what to write. So the line is written anew as if it
// had one of the usual slips; if the library then gets further, that was it, the new line is the advice, and the rest of the file is read.
// It stays a mistake: nothing runs on a guess.

// maxRepairs is how many are looked for in a file, each of which has all of it read again.
const maxRepairs = 32

// syntaxFix is a way in which people write what is no TOML.
type syntaxFix struct {
	rule  string
	apply func(line string) string
}

// regexpFix returns a way to mend a line by a regular expression.
func regexpFix(pattern, to string) func(string) string {
	re := regexp.MustCompile(pattern)
	return func(line string) string { return re.ReplaceAllString(line, to) }
}

// syntaxFixes are tried in this order, each on top of those before.
var syntaxFixes = sync.OnceValue(func() []syntaxFix {
	const whole = `(?:[^"']|"[^"]*"|'[^']*')` // no piece of a string
	return []syntaxFix{
		{"Markdown fences are not allowed", regexpFix("^(```\\w*|---)$", "# $1")},
		{"quotes must be straight, not typographic", regexpFix("[“”„‟«»″‘’‚´`]", `"`)},
		{"comments begin with #", regexpFix(`^(?://+|;+|--|/\*|<!--|(?i:rem) )`, "#")},
		{"comments begin with #", regexpFix(`^(`+whole+`*?(?:[ \d\]}]|"[^"]*"))(?://|/\*|; ) *([^\s"'])`, "$1# $2")},
		{"lines do not end with ;", regexpFix(` *;$`, "")},
		{"table names must be in brackets", regexpFix(`^(?:\[\[([\w.]+)\]?|\[?([\w.]+)\]\])$`, "[[$1$2]]")},
		{"table names must be in brackets", regexpFix(`^(?:\[([\w.]+)|([\w.]+) *[\]:])$`, "[$1$2]")},
		{"settings have the form name = value", regexpFix(`^([\w.-]+)(?: *(?::=?|=>|==) *| +([^= ]))`, "$1 = $2")},
		{"settings have the form name = value", regexpFix(`([{,] *"?[a-zA-Z][\w-]*"?) *: *(["'\d\[])`, "$1 = $2")},
		{"trailing commas are allowed only in lists", regexpFix(`^([\w.-]+ *=[^\[{]*|[\w.-]+ *=.*[\]}]),$`, "$1")},
		{"booleans are true or false", regexpFix(`= *(?i:true|yes|on)( *(?:[,}#]|$))`, "= true$1")},
		{"booleans are true or false", regexpFix(`= *(?i:false|no|off)( *(?:[,}#]|$))`, "= false$1")},
		{"the decimal separator is a period", regexpFix(`= *(\d+),(\d\d?)$`, "= $1.$2")},
		{"a decimal point needs a digit before it", regexpFix(`= *(\.\d+)$`, "= 0$1")},
		{"numbers have no thousands separator", regexpFix(`= *([1-9]\d*)[, '](\d{3})$`, "= $1$2")},
		{`a string that contains \ needs single quotes`, regexpFix(`"([^"']*\\[^"']+)"`, "'$1'")},
		{`a string that contains " needs single quotes`, regexpFix(`"([^"']*(?:\{\{[^']*"[^']*\}\}|\("[^']*")[^"']*)"`, "'$1'")},
		{"elements must be separated by commas", insertCommas},
		{"lists must be in brackets", regexpFix(`^([\w.-]+ *=) *[({]? *("[^"]*"(?:, *"[^"]*")+) *[)}]?$`, "$1 [$2]")},
		{"brackets must be balanced", regexpFix(`^([\w.-]+ *=) *(?:\[([^\[\]]*)\]|([^\[\]]*))\]$`, "$1 [$2$3]")},
		{"opening and closing quotes must match", regexpFix(`^(`+whole+`*)(["'])([^"']+?)["']?([\]}, ]*)$`, "$1$2$3$2$4")},
		{"strings must be quoted", quoteBareValues},
	}
})

// insertCommas puts one behind each string that is followed by another element.
func insertCommas(line string) string {
	var out []byte
	end := -1 // of the string before, while only blanks and ; have followed it
	for _, piece := range tokenize(line) {
		isString := piece[0] == '"' || piece[0] == '\''
		if end >= 0 && end < len(out) && (isString || unicode.IsLetter(rune(piece[0]))) {
			out = append(out[:end], ", "...)
		}
		if out = append(out, piece...); isString {
			end = len(out)
		} else if piece != " " && piece != ";" {
			end = -1
		}
	}
	return string(out)
}

// quoteBareValues puts a bare value, or the elements of a list of such, in quotes.
func quoteBareValues(line string) string {
	key, value, _ := strings.Cut(line, "=")
	value = strings.TrimSpace(value)
	if value == "" || strings.ContainsAny(strings.TrimSuffix(value, `"`), `"'#`) || value[0] == '{' {
		return line
	}
	list, isList := strings.CutPrefix(value, "[")
	if !isList {
		return key + "= " + strconv.Quote(strings.TrimSuffix(value, `"`))
	}
	list, isList = strings.CutSuffix(list, "]")
	if !isList {
		return line
	}
	elements := strings.Split(list, ",")
	for i, e := range elements {
		elements[i] = strconv.Quote(strings.TrimSpace(e))
	}
	return key + "= [" + strings.Join(elements, ", ") + "]"
}

// repairSyntax notes the slips of a text that was tidied, and returns it without them. Lines keep their numbers.
func (f *Diagnostics) repairSyntax(text string) string {
	lines := strings.Split(text+"\n", "\n")
	for i, line := range lines {
		if !utf8.ValidString(line) {
			f.Errorf(i+1, "invalid TOML: %q is not UTF-8: save the file as UTF-8", redactLine(line))
			lines[i] = strings.ToValidUTF8(line, "x")
		}
	}
	for range maxRepairs {
		at := firstErrorLine(lines)
		if at >= len(lines) || !f.repairList(lines, at) && !f.repairLine(lines, at) {
			break
		}
	}
	return strings.Join(lines, "\n")
}

// firstErrorLine returns the index of the line at which the library stops; len(lines) if it reads all.
func firstErrorLine(lines []string) int {
	text := strings.Join(lines, "\n")
	if n := firstTooDeepLine(text); n > 0 {
		return 0 // what was a string is none now
	}
	e := firstSyntaxError(text)
	if e == nil {
		return len(lines)
	}
	// The library's own line is one too far where it has met a line's end.
	return strings.Count(text[:min(max(e.Position.Start, 0), len(text))], "\n")
}

// tryReplaceLine writes a line anew if the library then gets past the one at which it stopped.
func tryReplaceLine(lines []string, i int, line string, errorLine int) bool {
	original := lines[i]
	if lines[i] = normalizeSource(line); firstErrorLine(lines) > errorLine {
		return true
	}
	lines[i] = original
	return false
}

// repairLine looks for slips in the line at which the library stopped.
func (f *Diagnostics) repairLine(lines []string, at int) bool {
	line := strings.TrimSpace(lines[at])
	var rules []string
	for _, s := range syntaxFixes() {
		fixed := s.apply(line)
		if fixed == line {
			continue
		}
		if line, rules = fixed, append(rules, s.rule); tryReplaceLine(lines, at, line, at) {
			f.Errorf(at+1, "invalid TOML: %s: write %s", strings.Join(slices.Compact(rules), ", and "),
				redactLine(line))
			return true
		}
	}
	return false
}

// repairList looks for a bracket or a comma that is missing above: the library notices that only at what comes next.
func (f *Diagnostics) repairList(lines []string, at int) bool {
	for _, last := range []int{at - 1, at} {
		for last >= 0 && strings.TrimSpace(lines[last]) == "" {
			last--
		}
		opened, closers := unclosedBrackets(strings.Join(lines[:last+1], "\n"))
		if closers == "" || strings.HasPrefix(strings.TrimSpace(lines[opened-1]), "[") {
			continue
		}
		_, atEnd := unclosedBrackets(strings.Join(lines, "\n")) // else it is closed further down
		line := strings.TrimRight(lines[last], ", ")
		for _, end := range []string{closers, closers[:1] + ","} {
			if atEnd != "" && tryReplaceLine(lines, last, line+end, at) {
				f.Errorf(opened, "invalid TOML: the bracket on this line is not closed: "+
					"add %s at the end of line %d", end, last+1)
				return true
			}
		}
		if tryReplaceLine(lines, last, line+",", at) {
			f.Errorf(last+1,
				"invalid TOML: elements must be separated by commas: add one at the end of this line")
			return true
		}
	}
	return false
}

// unclosedBrackets returns what would close the brackets that are open at the end of a text, and the line of the innermost.
func unclosedBrackets(text string) (line int, closers string) {
	lines := []int{0}
	for n, piece := range tokenize(text) {
		switch {
		case piece == "[":
			lines, closers = append(lines, n), "]"+closers
		case piece == "{":
			lines, closers = append(lines, n), "}"+closers
		case closers != "" && (piece == "]" || piece == "}"):
			lines, closers = lines[:len(lines)-1], closers[1:]
		}
	}
	return lines[len(lines)-1], closers
}

var secretValue = regexp.MustCompile(`(?i)((?:keys?|key_file|token\w*|secret|pass\w*|users|authorization)"? *= *)"?[^/" ].*`)

// redactLine returns a line as a message may show it: not too long, and without what may be a secret.
func redactLine(line string) string {
	return fmt.Sprintf("%.200s", secretValue.ReplaceAllString(strings.TrimSpace(line), `$1"..."`))
}
