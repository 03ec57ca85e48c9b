// Package document parses a hand-written TOML file. It tracks the line of every value and collects
// all errors, each with a suggested fix. It provides typed getters for strings, numbers, durations
// and sizes, and knows nothing about backhand's settings.
package document

import (
	"strings"

	"backhand/gossip/node"
)

// Read parses data and returns its top-level table, which holds the parsable parts even after a
// syntax error. name is used only in messages. lookup reads environment variables and may be nil.
func Read(name string, data []byte, lookup func(string) (string, bool)) *Section {
	text := normalizeSource(string(node.PlainText(data)))
	f := &Findings{
		file: name, lastLine: strings.Count(strings.TrimSuffix(text, "\n"), "\n") + 1, lookupEnv: lookup,
		Asked: map[string]string{}, misplacedKeys: map[int]string{},
	}
	root, syntaxErr := parseTree(text)
	if syntaxErr != nil && firstTooDeepLine(text) == 0 {
		if repaired := f.repairSyntax(text); len(f.errs) > 0 {
			root, syntaxErr = parseTree(repaired)
		}
	}
	if syntaxErr != nil {
		f.Broken = true
		f.Wrong(syntaxErr.Position.Line,
			"invalid TOML: %s: fix this first so that the rest of the file can be checked",
			syntaxErr.Message)
	}
	return &Section{Findings: f, table: root}
}
