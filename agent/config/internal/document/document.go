// Package document reads a TOML file that a person has written: every value knows its line, and all mistakes are gathered, each with
// what to write instead. It knows texts, numbers, durations and sizes, and nothing of what backhand does with them.
package document

import (
	"strings"

	"backhand/gossip/node"
)

// Read returns the top of a file, whose name is only for messages. Of one with bad syntax it has all that can be read. lookup gives
// the variables of the environment; nil: there are none.
func Read(name string, saved []byte, lookup func(string) (string, bool)) *Section {
	text := tidy(string(node.PlainText(saved)))
	f := &Findings{
		file: name, last: strings.Count(strings.TrimSuffix(text, "\n"), "\n") + 1, lookup: lookup,
		Asked: map[string]string{}, strays: map[int]string{},
	}
	root, syntax := readDocument(text)
	if syntax != nil && tooDeep(text) == 0 {
		if mended := f.mend(text); len(f.mistakes) > 0 {
			root, syntax = readDocument(mended)
		}
	}
	if syntax != nil {
		f.Broken = true
		f.Wrong(syntax.Position.Line,
			"invalid TOML: %s: fix this first so that the rest of the file can be checked",
			syntax.Message)
	}
	return &Section{Findings: f, table: root}
}
