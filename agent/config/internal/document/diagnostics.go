package document

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Finding is something in a file that is wrong, or odd.
type Finding struct {
	File    string
	Line    int // counted from 1
	Message string
}

// Findings gathers what is wrong and what is odd about a file.
type Findings struct {
	file     string
	last     int // number of the file's last line
	mistakes []Finding
	warnings []Finding

	// Broken says that the syntax is bad, so that parts of the file are not known.
	Broken bool
	// Asked are all keys that were asked for, by their full names, each with its default as it would be written, or "".
	Asked map[string]string
	// Instead returns what to write for a key that is not known in its table, or "". It may be nil.
	Instead func(key string) string
	strays  map[int]string // keys that may belong in another table, by the index of their mistake

	// Variables are those that were put in so far. No finding shows their values.
	Variables Variables
	lookup    func(string) (string, bool)
	brought   int // bytes of their values
}

// MaxMistakes is how many mistakes are reported of one file; nobody reads more.
const MaxMistakes = 500

// enough reports whether no further mistakes are noted.
func (f *Findings) enough() bool { return len(f.mistakes) >= MaxMistakes }

// Wrong notes a mistake.
func (f *Findings) Wrong(line int, format string, args ...any) {
	if f.enough() {
		return
	}
	m := f.At(line, format, args)
	if v := otherVariable.FindStringSubmatch(m.Message); v != nil {
		m.Message += "; the syntax for an environment variable is ${" + v[1] + v[2] + "}"
	}
	f.mistakes = append(f.mistakes, m)
}

// otherVariable is one as the shell, Caddy, Kubernetes or Windows have it.
var otherVariable = regexp.MustCompile(`(?:\$\(?|\{env\.)([A-Z][A-Z\d_]+)\b|%([A-Z][A-Z_]{2,})%`)

// Odd notes what works and is most likely not meant.
func (f *Findings) Odd(line int, format string, args ...any) {
	f.warnings = append(f.warnings, f.At(line, format, args))
}

// At returns a finding without noting it.
func (f *Findings) At(line int, format string, args []any) Finding {
	text := fmt.Sprintf(format, args...)
	if len(f.Variables) > 0 {
		text = f.Variables.hider(line)(text)
	}
	// What users wrote may hold line breaks; a finding is one line.
	text = strings.NewReplacer("\r", " ", "\n", " ").Replace(text)
	return Finding{File: f.file, Line: min(max(line, 1), f.last), Message: text}
}

// byLine sorts findings by line, and those of one line as they were found; what was found twice is left away.
func byLine(found []Finding) []Finding {
	found = slices.Clone(found)
	slices.SortStableFunc(found, func(a, b Finding) int { return cmp.Compare(a.Line, b.Line) })
	return slices.Compact(found)
}

// Mistakes returns what is wrong, by line. Only now that all tables are read is it known where a stray key belongs.
func (f *Findings) Mistakes() []Finding {
	for i, key := range f.strays {
		var homes []string
		for full := range f.Asked {
			if table, is := strings.CutSuffix(full, "."+key); is {
				homes = append(homes, "under "+table)
			} else if full == key {
				homes = append(homes, "at the top level, before any table")
			}
		}
		if slices.Sort(homes); homes != nil {
			f.mistakes[i].Message += "; " + key + " belongs " + strings.Join(homes, ", or ")
		}
	}
	clear(f.strays)
	return byLine(f.mistakes)
}

// Warnings returns what is odd, by line.
func (f *Findings) Warnings() []Finding { return byLine(f.warnings) }
