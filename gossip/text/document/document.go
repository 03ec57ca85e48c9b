// Package document parses hand-written TOML files. It tracks the line of every value and collects
// all errors, each with a suggested fix. It provides typed getters for strings, numbers, durations
// and sizes, and knows nothing about backhand's settings.
//
// A document is a main file and the files that it includes. Their lines are numbered consecutively,
// so one int identifies both a file and a line. Never print such a number: pass it to
// [Diagnostics.Errorf], [Diagnostics.Warnf] or [Diagnostics.Where].
package document

import (
	"strings"

	"backhand/gossip/text/human"
)

// Read parses data and returns its top-level table, which holds the parsable parts even after a
// syntax error. name is used only in messages. lookup reads environment variables and may be nil.
func Read(name string, data []byte, lookup func(string) (string, bool)) *Section {
	f := &Diagnostics{lookupEnv: lookup, Asked: map[string]string{}, misplacedKeys: map[int]misplacedKey{}}
	f.keyIndexes, f.isArray = map[string]map[string]int{}, map[string]bool{}
	return &Section{Diagnostics: f, table: f.parseFile(name, data)}
}

// parseFile adds a file to the document, records its syntax errors and returns its top-level table.
func (f *Diagnostics) parseFile(name string, data []byte) *table {
	text := normalizeSource(string(human.Decode(data)))
	offset, numErrs := f.lastLine, len(f.errs)
	f.files = append(f.files, sourceFile{name, offset})
	f.lastLine += strings.Count(strings.TrimSuffix(text, "\n"), "\n") + 1
	root, syntaxErr := parseTree(text, offset)
	if syntaxErr != nil && firstTooDeepLine(text) == 0 && !f.errorLimitReached() {
		repaired := f.repairSyntax(text)
		if len(f.errs) > numErrs {
			root, syntaxErr = parseTree(repaired, offset)
		}
	}
	if syntaxErr != nil {
		f.Broken = true
		f.reportSyntax(syntaxErr.Position.Line,
			"%s: fix this first so that the rest of the file can be checked", syntaxErr.Message)
	}
	return root
}

// reportSyntax records a syntax error in the file added last. line counts from that file's start.
func (f *Diagnostics) reportSyntax(line int, format string, args ...any) {
	f.Errorf(f.files[len(f.files)-1].offset+max(line, 1), "invalid TOML: "+format, args...)
}
