package document

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Diagnostic is something in a file that is wrong, or odd.
type Diagnostic struct {
	File    string
	Line    int // counted from 1
	Message string
}

// Diagnostics gathers what is wrong and what is odd about a file.
type Diagnostics struct {
	file     string
	lastLine int // number of the file's last line
	errs     []Diagnostic
	warnings []Diagnostic

	// HasSyntaxError says that the syntax is bad, so that parts of the file are not known.
	HasSyntaxError bool
	// KnownKeys are all keys that were asked for, by their full names, each with its default as it would be written, or "".
	KnownKeys map[string]string
	// UnknownKeyHint returns what to write for a key that is not known in its table, or "". It may be nil.
	UnknownKeyHint func(key string) string
	misplacedKeys  map[int]string // keys that may belong in another table, by the index of their mistake

	// Variables are those that were put in so far. No finding shows their values.
	Variables     Variables
	lookupEnv     func(string) (string, bool)
	expandedBytes int // bytes of their values
}

// MaxErrors is how many mistakes are reported of one file; nobody reads more.
const MaxErrors = 500

// errorLimitReached reports whether no further mistakes are noted.
func (f *Diagnostics) errorLimitReached() bool { return len(f.errs) >= MaxErrors }

// Errorf notes a mistake.
func (f *Diagnostics) Errorf(line int, format string, args ...any) {
	if f.errorLimitReached() {
		return
	}
	m := f.Format(line, format, args)
	if v := foreignVariableSyntax.FindStringSubmatch(m.Message); v != nil {
		m.Message += "; the syntax for an environment variable is ${" + v[1] + v[2] + "}"
	}
	f.errs = append(f.errs, m)
}

// foreignVariableSyntax is one as the shell, Caddy, Kubernetes or Windows have it.
var foreignVariableSyntax = regexp.MustCompile(`(?:\$\(?|\{env\.)([A-Z][A-Z\d_]+)\b|%([A-Z][A-Z_]{2,})%`)

// Warnf notes what works and is most likely not meant.
func (f *Diagnostics) Warnf(line int, format string, args ...any) {
	f.warnings = append(f.warnings, f.Format(line, format, args))
}

// Format returns a finding without noting it.
func (f *Diagnostics) Format(line int, format string, args []any) Diagnostic {
	text := fmt.Sprintf(format, args...)
	if len(f.Variables) > 0 {
		text = f.Variables.redactorForLine(line)(text)
	}
	// What users wrote may hold line breaks; a finding is one line.
	text = strings.NewReplacer("\r", " ", "\n", " ").Replace(text)
	return Diagnostic{File: f.file, Line: min(max(line, 1), f.lastLine), Message: text}
}

// sortByLine sorts findings by line, and those of one line as they were found; what was found twice is left away.
func sortByLine(found []Diagnostic) []Diagnostic {
	found = slices.Clone(found)
	slices.SortStableFunc(found, func(a, b Diagnostic) int { return cmp.Compare(a.Line, b.Line) })
	return slices.Compact(found)
}

// Errors returns what is wrong, by line. Only now that all tables are read is it known where a stray key belongs.
func (f *Diagnostics) Errors() []Diagnostic {
	for i, key := range f.misplacedKeys {
		var tables []string
		for full := range f.KnownKeys {
			if table, ok := strings.CutSuffix(full, "."+key); ok {
				tables = append(tables, "under "+table)
			} else if full == key {
				tables = append(tables, "at the top level, before any table")
			}
		}
		if slices.Sort(tables); tables != nil {
			f.errs[i].Message += "; " + key + " belongs " + strings.Join(tables, ", or ")
		}
	}
	clear(f.misplacedKeys)
	return sortByLine(f.errs)
}

// Warnings returns what is odd, by line.
func (f *Diagnostics) Warnings() []Diagnostic { return sortByLine(f.warnings) }
