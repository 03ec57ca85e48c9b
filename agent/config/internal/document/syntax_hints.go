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

// maxSlips is how many are looked for in a file, each of which has all of it read again.
const maxSlips = 32

// slip is a way in which people write what is no TOML.
type slip struct {
	rule string
	mend func(line string) string
}

// rewrite returns a way to mend a line by a regular expression.
func rewrite(pattern, to string) func(string) string {
	re := regexp.MustCompile(pattern)
	return func(line string) string { return re.ReplaceAllString(line, to) }
}

// slips are tried in this order, each on top of those before.
var slips = sync.OnceValue(func() []slip {
	const whole = `(?:[^"']|"[^"]*"|'[^']*')` // no piece of a string
	return []slip{
		{"Markdown fences are not allowed", rewrite("^(```\\w*|---)$", "# $1")},
		{"quotes must be straight, not typographic", rewrite("[“”„‟«»″‘’‚´`]", `"`)},
		{"comments begin with #", rewrite(`^(?://+|;+|--|/\*|<!--|(?i:rem) )`, "#")},
		{"comments begin with #", rewrite(`^(`+whole+`*?(?:[ \d\]}]|"[^"]*"))(?://|/\*|; ) *([^\s"'])`, "$1# $2")},
		{"lines do not end with ;", rewrite(` *;$`, "")},
		{"table names must be in brackets", rewrite(`^(?:\[\[([\w.]+)\]?|\[?([\w.]+)\]\])$`, "[[$1$2]]")},
		{"table names must be in brackets", rewrite(`^(?:\[([\w.]+)|([\w.]+) *[\]:])$`, "[$1$2]")},
		{"settings have the form name = value", rewrite(`^([\w.-]+)(?: *(?::=?|=>|==) *| +([^= ]))`, "$1 = $2")},
		{"settings have the form name = value", rewrite(`([{,] *"?[a-zA-Z][\w-]*"?) *: *(["'\d\[])`, "$1 = $2")},
		{"trailing commas are allowed only in lists", rewrite(`^([\w.-]+ *=[^\[{]*|[\w.-]+ *=.*[\]}]),$`, "$1")},
		{"booleans are true or false", rewrite(`= *(?i:true|yes|on)( *(?:[,}#]|$))`, "= true$1")},
		{"booleans are true or false", rewrite(`= *(?i:false|no|off)( *(?:[,}#]|$))`, "= false$1")},
		{"the decimal separator is a period", rewrite(`= *(\d+),(\d\d?)$`, "= $1.$2")},
		{"a decimal point needs a digit before it", rewrite(`= *(\.\d+)$`, "= 0$1")},
		{"numbers have no thousands separator", rewrite(`= *([1-9]\d*)[, '](\d{3})$`, "= $1$2")},
		{`a string that contains \ needs single quotes`, rewrite(`"([^"']*\\[^"']+)"`, "'$1'")},
		{`a string that contains " needs single quotes`, rewrite(`"([^"']*(?:\{\{[^']*"[^']*\}\}|\("[^']*")[^"']*)"`, "'$1'")},
		{"elements must be separated by commas", withCommas},
		{"lists must be in brackets", rewrite(`^([\w.-]+ *=) *[({]? *("[^"]*"(?:, *"[^"]*")+) *[)}]?$`, "$1 [$2]")},
		{"brackets must be balanced", rewrite(`^([\w.-]+ *=) *(?:\[([^\[\]]*)\]|([^\[\]]*))\]$`, "$1 [$2$3]")},
		{"opening and closing quotes must match", rewrite(`^(`+whole+`*)(["'])([^"']+?)["']?([\]}, ]*)$`, "$1$2$3$2$4")},
		{"strings must be quoted", withQuotes},
	}
})

// withCommas puts one behind each string that is followed by another element.
func withCommas(line string) string {
	var out []byte
	end := -1 // of the string before, while only blanks and ; have followed it
	for _, piece := range pieces(line) {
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

// withQuotes puts a bare value, or the elements of a list of such, in quotes.
func withQuotes(line string) string {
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

// mend notes the slips of a text that was tidied, and returns it without them. Lines keep their numbers.
func (f *Findings) mend(text string) string {
	lines := strings.Split(text+"\n", "\n")
	for i, line := range lines {
		if !utf8.ValidString(line) {
			f.Wrong(i+1, "invalid TOML: %q is not UTF-8: save the file as UTF-8", discreet(line))
			lines[i] = strings.ToValidUTF8(line, "x")
		}
	}
	for range maxSlips {
		at := firstBad(lines)
		if at >= len(lines) || !f.mendList(lines, at) && !f.mendLine(lines, at) {
			break
		}
	}
	return strings.Join(lines, "\n")
}

// firstBad returns the index of the line at which the library stops; len(lines) if it reads all.
func firstBad(lines []string) int {
	text := strings.Join(lines, "\n")
	if n := tooDeep(text); n > 0 {
		return 0 // what was a string is none now
	}
	e := badSyntax(text)
	if e == nil {
		return len(lines)
	}
	// The library's own line is one too far where it has met a line's end.
	return strings.Count(text[:min(max(e.Position.Start, 0), len(text))], "\n")
}

// helps writes a line anew if the library then gets past the one at which it stopped.
func helps(lines []string, i int, line string, stopped int) bool {
	was := lines[i]
	if lines[i] = tidy(line); firstBad(lines) > stopped {
		return true
	}
	lines[i] = was
	return false
}

// mendLine looks for slips in the line at which the library stopped.
func (f *Findings) mendLine(lines []string, at int) bool {
	line := strings.TrimSpace(lines[at])
	var rules []string
	for _, s := range slips() {
		anew := s.mend(line)
		if anew == line {
			continue
		}
		if line, rules = anew, append(rules, s.rule); helps(lines, at, line, at) {
			f.Wrong(at+1, "invalid TOML: %s: write %s", strings.Join(slices.Compact(rules), ", and "),
				discreet(line))
			return true
		}
	}
	return false
}

// mendList looks for a bracket or a comma that is missing above: the library notices that only at what comes next.
func (f *Findings) mendList(lines []string, at int) bool {
	for _, last := range []int{at - 1, at} {
		for last >= 0 && strings.TrimSpace(lines[last]) == "" {
			last--
		}
		opened, closers := unclosed(strings.Join(lines[:last+1], "\n"))
		if closers == "" || strings.HasPrefix(strings.TrimSpace(lines[opened-1]), "[") {
			continue
		}
		_, atEnd := unclosed(strings.Join(lines, "\n")) // else it is closed further down
		line := strings.TrimRight(lines[last], ", ")
		for _, end := range []string{closers, closers[:1] + ","} {
			if atEnd != "" && helps(lines, last, line+end, at) {
				f.Wrong(opened, "invalid TOML: the bracket on this line is not closed: "+
					"add %s at the end of line %d", end, last+1)
				return true
			}
		}
		if helps(lines, last, line+",", at) {
			f.Wrong(last+1,
				"invalid TOML: elements must be separated by commas: add one at the end of this line")
			return true
		}
	}
	return false
}

// unclosed returns what would close the brackets that are open at the end of a text, and the line of the innermost.
func unclosed(text string) (line int, closers string) {
	lines := []int{0}
	for n, piece := range pieces(text) {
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

// discreet returns a line as a message may show it: not too long, and without what may be a secret.
func discreet(line string) string {
	return fmt.Sprintf("%.200s", secretValue.ReplaceAllString(strings.TrimSpace(line), `$1"..."`))
}
