// Package document reads a TOML file that a person has written: every value knows its line, and all mistakes are gathered, each with
// what to write instead. It knows texts, numbers, durations and sizes, and nothing of what backhand does with them.
package document

import (
	"strings"

	"backhand/gossip/node"
)

// Read returns the top of a file, whose name is only for messages. Of one with bad syntax it has all that can be read. lookup gives
// the variables of the environment; nil: there are none.
func Read(name string, data []byte, lookup func(string) (string, bool)) *Section {
	text := normalizeSource(string(node.PlainText(data)))
	f := &Diagnostics{
		file: name, lastLine: strings.Count(strings.TrimSuffix(text, "\n"), "\n") + 1, lookupEnv: lookup,
		KnownKeys: map[string]string{}, misplacedKeys: map[int]string{},
	}
	root, syntaxErr := parseTree(text)
	if syntaxErr != nil && firstTooDeepLine(text) == 0 {
		if repaired := f.repairSyntax(text); len(f.errs) > 0 {
			root, syntaxErr = parseTree(repaired)
		}
	}
	if syntaxErr != nil {
		f.HasSyntaxError = true
		f.Errorf(syntaxErr.Position.Line,
			"invalid TOML: %s: fix this first so that the rest of the file can be checked",
			syntaxErr.Message)
	}
	return &Section{Diagnostics: f, table: root}
}
