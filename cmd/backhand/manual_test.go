package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var rewrite = flag.Bool("rewrite", false, "regenerate contrib/docs/commands.md")

const madeFromHere = "<!-- Generated from here on: go test ./cmd/backhand -run PageOfCommands -rewrite -->\n"

func TestPageOfCommandsMatchesHelp(t *testing.T) {
	const file = "../../contrib/docs/commands.md"
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(string(text), madeFromHere)
	want := head + madeFromHere + pageOfCommands()
	if *rewrite {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(string(text), want); diff != "" {
		t.Errorf("run this test with -rewrite:\n%s", diff)
	}
}

func pageOfCommands() string {
	overview, rest := markdown(programDescription)+"\n| Topic | Commands |\n| --- | --- |\n", ""
	cell := strings.NewReplacer("|", `\|`).Replace
	for _, t := range commandGroups() {
		var links []string
		rest += "\n## " + t.title + "\n"
		for _, cmd := range t.commands {
			links = append(links, fmt.Sprintf("[%s](#%[1]s)", cmd.Name))
			summary := wrapMarkdown(fmt.Sprintf("`%s`: %s.", synopsis(cmd), inline(cmd.Usage)))
			rest += fmt.Sprintf("\n### %s\n\n%s\n%s", cmd.Name, summary, markdown(cmd.Description))
			if len(cmd.Flags) > 0 {
				rest += "\n| Flag | Description |\n| --- | --- |\n"
			}
			for _, f := range cmd.Flags {
				rest += fmt.Sprintf("| `%s` | %s |\n", cell(flagSynopsis(f)), cell(inline(flagDescription(f))))
			}
		}
		overview += fmt.Sprintf("| %s | %s |\n", t.title, strings.Join(links, ", "))
	}
	return overview + rest
}

func markdown(description string) (text string) {
	for _, p := range splitParagraphs(description) {
		if p.verbatim {
			text += "\n```\n" + p.text + "\n```\n"
		} else {
			text += "\n" + wrapMarkdown(inline(p.text)) + "\n"
		}
	}
	return text
}

// markdownWord matches a word. It includes whole code spans, and continues past a dash or number
// that would start a list at the beginning of a line.
var markdownWord = regexp.MustCompile("(?:`[^`]*`|\\S)+(?: (?:[-+]|\\d+[.)]) \\S+)*")

// wrapMarkdown wraps a paragraph at 100 columns.
func wrapMarkdown(text string) string {
	var lines []string
	for _, word := range markdownWord.FindAllString(text, -1) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+len(word) < 100 {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n")
}

var codeInHelp = regexp.MustCompile(`'(backhand [^']*)'|(--[a-z-]+|\[+[a-z_.]+\]+|\$[A-Z_]+|\*)`)

func inline(text string) string { return codeInHelp.ReplaceAllString(text, "`$1$2`") }
