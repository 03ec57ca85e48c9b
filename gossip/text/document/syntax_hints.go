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

// The TOML library stops at the first syntax error and reports only what it expected. To suggest a
// fix, this file rewrites the line assuming one of the common mistakes. If the library then gets
// further, the new line becomes the suggestion and the rest of the file is checked. The error is
// still reported, so a guessed configuration never runs.

// maxRepairs limits the syntax repairs per file, because each one parses the whole file again.
const maxRepairs = 32

// syntaxFix corrects one common kind of TOML syntax error.
type syntaxFix struct {
	rule  string
	apply func(line string) string
}

// regexpFix returns a function that replaces the matches of pattern in a line.
func regexpFix(pattern, to string) func(string) string {
	re := regexp.MustCompile(pattern)
	return func(line string) string { return re.ReplaceAllString(line, to) }
}

// syntaxFixes are applied in order, each to the result of the previous ones.
var syntaxFixes = sync.OnceValue(func() []syntaxFix {
	const whole = `(?:[^"']|"[^"]*"|'[^']*')` // never ends inside a string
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

// insertCommas adds a comma after each string that is followed by another element.
func insertCommas(line string) string {
	var out []byte
	end := -1 // end of the previous string, if only spaces and semicolons have followed it
	for _, piece := range tokenize(line) {
		isString := piece[0] == '"' || piece[0] == '\''
		if end >= 0 && end < len(out) && (isString || unicode.IsLetter(rune(piece[0]))) {
			out = append(out[:end], ", "...)
		}
		out = append(out, piece...)
		if isString {
			end = len(out)
		} else if piece != " " && piece != ";" {
			end = -1
		}
	}
	return string(out)
}

// quoteBareValues quotes an unquoted value or the elements of a list of unquoted values.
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

// repairSyntax records the syntax errors in normalized text and returns the text with fixes
// applied. Line numbers do not change.
func (f *Diagnostics) repairSyntax(text string) string {
	lines := strings.Split(text+"\n", "\n")
	for i, line := range lines {
		if !utf8.ValidString(line) {
			f.reportSyntax(i+1, "%q is not UTF-8: save the file as UTF-8", redactLine(line))
			lines[i] = strings.ToValidUTF8(line, "x")
		}
	}
	for range maxRepairs {
		at := firstErrorLine(lines)
		if at >= len(lines) || (!f.repairList(lines, at) && !f.repairLine(lines, at)) {
			break
		}
	}
	return strings.Join(lines, "\n")
}

// firstErrorLine returns the index of the line with the first syntax error, or len(lines).
func firstErrorLine(lines []string) int {
	text := strings.Join(lines, "\n")
	if n := firstTooDeepLine(text); n > 0 {
		return 0 // a fix has turned string content into syntax
	}
	e := firstSyntaxError(text)
	if e == nil {
		return len(lines)
	}
	// Use the offset, because the library's line number is one too high for an error at a newline.
	return strings.Count(text[:min(max(e.Position.Start, 0), len(text))], "\n")
}

// tryReplaceLine replaces lines[i] if that moves the first syntax error past errorLine.
func tryReplaceLine(lines []string, i int, line string, errorLine int) bool {
	original := lines[i]
	lines[i] = normalizeSource(line)
	if firstErrorLine(lines) > errorLine {
		return true
	}
	lines[i] = original
	return false
}

// repairLine tries syntaxFixes on the line with the error.
func (f *Diagnostics) repairLine(lines []string, at int) bool {
	line := strings.TrimSpace(lines[at])
	var rules []string
	for _, s := range syntaxFixes() {
		fixed := s.apply(line)
		if fixed == line {
			continue
		}
		line, rules = fixed, append(rules, s.rule)
		if tryReplaceLine(lines, at, line, at) {
			f.reportSyntax(at+1, "%s: write %s", strings.Join(slices.Compact(rules), ", and "),
				redactLine(line))
			return true
		}
	}
	return false
}

// repairList adds a missing bracket or comma, which the library notices only at the next token.
func (f *Diagnostics) repairList(lines []string, at int) bool {
	for _, last := range []int{at - 1, at} {
		for last >= 0 && strings.TrimSpace(lines[last]) == "" {
			last--
		}
		opened, closers := unclosedBrackets(strings.Join(lines[:last+1], "\n"))
		if closers == "" || strings.HasPrefix(strings.TrimSpace(lines[opened-1]), "[") {
			continue
		}
		_, atEnd := unclosedBrackets(strings.Join(lines, "\n")) // empty if closed later
		line := strings.TrimRight(lines[last], ", ")
		for _, end := range []string{closers, closers[:1] + ","} {
			if atEnd != "" && tryReplaceLine(lines, last, line+end, at) {
				f.reportSyntax(opened, "the bracket on this line is not closed: "+
					"add %s at the end of line %d", end, last+1)
				return true
			}
		}
		if tryReplaceLine(lines, last, line+",", at) {
			f.reportSyntax(last+1,
				"elements must be separated by commas: add one at the end of this line")
			return true
		}
	}
	return false
}

// unclosedBrackets returns the line of the innermost bracket still open at the end of text, and the
// characters that would close all open brackets.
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

// redactLine truncates a line and removes possible secrets, for use in a message.
func redactLine(line string) string {
	return fmt.Sprintf("%.200s", secretValue.ReplaceAllString(strings.TrimSpace(line), `$1"..."`))
}
