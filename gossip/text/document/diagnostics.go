package document

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Diagnostic is an error or warning about a line of a file. Its message includes the suggested fix.
type Diagnostic struct {
	File    string `json:"File"`
	Line    int    `json:"Line"` // 1-based
	Message string `json:"Message"`
}

// String formats d in the form that editors recognize: "backhand.toml:12: message".
func (d Diagnostic) String() string { return fmt.Sprintf("%s:%d: %s", d.File, d.Line, d.Message) }

// Diagnostics collects the errors and warnings for one document.
type Diagnostics struct {
	files    []sourceFile // the main file, then the included ones
	lastLine int
	errs     []Diagnostic
	warnings []Diagnostic

	// Broken reports that parts of the document could not be read or parsed.
	Broken bool
	// Asked maps the full name of every key looked up so far to its default in TOML, or "".
	Asked map[string]string
	// keyIndexes numbers those keys by table name, so that thousands of tables can share the names.
	keyIndexes map[string]map[string]int
	// Instead, if not nil, returns advice for an unknown key, or "".
	Instead       func(key string) string
	misplacedKeys map[int]misplacedKey // by index in errs
	isArray       map[string]bool      // the tables whose header has double brackets

	// Variables lists the variables expanded so far. Findings never show their values.
	Variables     Variables
	lookupEnv     func(string) (string, bool)
	variableIndex variableIndex
	expandedBytes int // total size of the expanded values
}

// MaxErrors limits the number of errors reported for one document.
const MaxErrors = 500

func (f *Diagnostics) errorLimitReached() bool { return len(f.errs) >= MaxErrors }

// Errorf records an error at the given line.
func (f *Diagnostics) Errorf(line int, format string, args ...any) {
	if f.errorLimitReached() {
		return
	}
	m := f.At(line, format, args)
	if v := foreignVariableSyntax.FindStringSubmatch(m.Message); v != nil {
		m.Message += "; the syntax for an environment variable is ${" + v[1] + v[2] + "}"
	}
	f.errs = append(f.errs, m)
}

// foreignVariableSyntax matches a variable in shell, Caddy, Kubernetes or Windows syntax.
var foreignVariableSyntax = regexp.MustCompile(`(?:\$\(?|\{env\.)([A-Z][A-Z\d_]+)\b|%([A-Z][A-Z_]{2,})%`)

// Warnf records a warning about something that is valid but probably unintended.
func (f *Diagnostics) Warnf(line int, format string, args ...any) {
	f.warnings = append(f.warnings, f.At(line, format, args))
}

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

// At builds a diagnostic without recording it.
func (f *Diagnostics) At(line int, format string, args []any) Diagnostic {
	text := fmt.Sprintf(format, args...)
	if len(f.Variables) > 0 {
		text = f.variablesFor(line, text).redactorForLine(line)(text)
	}
	// User input may contain line breaks, but a diagnostic is a single line.
	text = lineBreaks.Replace(text)
	file, line := f.locate(line)
	return Diagnostic{File: file, Line: line, Message: text}
}

// sortByLine returns a copy of found, stably sorted by file and line, without consecutive
// duplicates.
func (f *Diagnostics) sortByLine(found []Diagnostic) []Diagnostic {
	offsets := map[string]int{}
	for _, file := range f.files {
		offsets[file.name] = file.offset
	}
	found = slices.Clone(found)
	slices.SortStableFunc(found, func(a, b Diagnostic) int {
		return cmp.Compare(offsets[a.File]+a.Line, offsets[b.File]+b.Line)
	})
	return slices.Compact(found)
}

// misplacedKey is a key that may belong in another table, and the advice if it does not.
type misplacedKey struct{ table, key, remedy string }

// ReportMisplaced records the error text, which contains remedy. If some table accepts key,
// [Findings.Errors] replaces remedy with the advice to move the key there.
func (s *Section) ReportMisplaced(line int, key, text, remedy string) {
	if !s.errorLimitReached() {
		s.misplacedKeys[len(s.errs)] = misplacedKey{s.name, key, remedy}
		s.Errorf(line, "%s", text)
	}
}

// Errors returns the errors sorted by line. It also adds the hints about misplaced keys, which
// requires that all tables have been read.
func (f *Diagnostics) Errors() []Diagnostic {
	for i, m := range f.misplacedKeys {
		var tables []string
		for full := range f.Asked {
			switch table, ok := strings.CutSuffix(full, "."+m.key); {
			case ok && f.isArray[table]:
				tables = append(tables, "under [["+table+"]]")
			case ok:
				tables = append(tables, "under ["+table+"]")
			case full == m.key && m.table != "":
				tables = append(tables, "to the top level, before any table")
			}
		}
		slices.Sort(tables)
		if tables != nil {
			remedy := "move it " + strings.Join(tables, ", or ")
			f.errs[i].Message = strings.Replace(f.errs[i].Message, m.remedy, remedy, 1)
		}
	}
	clear(f.misplacedKeys)
	return f.sortByLine(f.errs)
}

// Warnings returns the warnings sorted by line.
func (f *Diagnostics) Warnings() []Diagnostic { return f.sortByLine(f.warnings) }

// Errors lists the errors of a document, sorted by file and line. It is returned as *Errors.
type Errors []Diagnostic

// Error returns one line per error.
func (e Errors) Error() string {
	lines := make([]string, len(e))
	for i, m := range e {
		lines[i] = m.String()
	}
	return strings.Join(lines, "\n")
}

// OrNil returns e as an error, or nil if it is empty.
func (e Errors) OrNil() error {
	if len(e) == 0 {
		return nil
	}
	return &e
}
