package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"
)

var rewrite = flag.Bool("rewrite", false, "regenerate commands.md and linked_packages.txt")

const generatedMarker = "<!-- Generated from here on: go test ./cmd/backhand -run PageOfCommands -rewrite -->\n"

func TestPageOfCommandsMatchesHelp(t *testing.T) {
	const file = "../../contrib/docs/reference/commands.md"
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(string(text), generatedMarker)
	want := head + generatedMarker + renderCommandsPage()
	if *rewrite {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(string(text), want); diff != "" {
		t.Errorf("run this test with -rewrite:\n%s", diff)
	}
}

func renderCommandsPage() string {
	overview, rest := markdown(programDescription)+"\n| Topic | Commands |\n| --- | --- |\n", ""
	shared := findSharedFlags()
	for _, t := range commandGroups() {
		var links []string
		rest += "\n## " + t.title + "\n"
		for _, cmd := range t.commands {
			links = append(links, fmt.Sprintf("[%s](#%[1]s)", cmd.Name))
			summary := wrapMarkdown(fmt.Sprintf("`%s`: %s.", synopsis(cmd), markInlineCode(cmd.Usage)), "")
			rest += fmt.Sprintf("\n### %s\n\n%s\n%s", cmd.Name, summary, markdown(cmd.Description))
			rest += listFlags(cmd.Flags, shared)
		}
		overview += fmt.Sprintf("| %s | %s |\n", t.title, strings.Join(links, ", "))
	}
	return overview + "\n## Shared flags\n\nEach command lists those that it accepts.\n\n" +
		strings.Join(shared, "") + rest
}

// findSharedFlags returns a Markdown list item for each flag that three or more commands have in
// common.
func findSharedFlags() (items []string) {
	uses := map[string]int{}
	for _, t := range commandGroups() {
		for _, cmd := range t.commands {
			for _, f := range cmd.Flags {
				item := formatFlagItem(f)
				uses[item]++
				if uses[item] == 3 {
					items = append(items, item)
				}
			}
		}
	}
	slices.Sort(items)
	return items
}

// listFlags returns a Markdown list that describes a command's flags. Flags that are shared with
// other commands are listed by name only.
func listFlags(flags []cli.Flag, shared []string) string {
	var list string
	var names []string
	for _, f := range flags {
		if item := formatFlagItem(f); slices.Contains(shared, item) {
			names = append(names, "`"+withDashes(f.Names()[0])+"`")
		} else {
			list += item
		}
	}
	if names != nil {
		list += wrapMarkdown("- [Shared](#shared-flags): "+strings.Join(names, ", "), "  ") + "\n"
	}
	if list == "" {
		return ""
	}
	return "\n" + list
}

func formatFlagItem(f cli.Flag) string {
	item := fmt.Sprintf("- `%s`: %s", flagSynopsis(f), markInlineCode(flagDescription(f)))
	return wrapMarkdown(item, "  ") + "\n"
}

func markdown(description string) (text string) {
	for _, p := range splitParagraphs(description) {
		if p.verbatim {
			text += "\n```\n" + p.text + "\n```\n"
		} else {
			text += "\n" + wrapMarkdown(markInlineCode(p.text), "") + "\n"
		}
	}
	return text
}

// markdownWord matches a piece of text that must not be split across lines: a word or a whole code
// span. It includes a following dash or number, which Markdown would read as a list marker at the
// start of a line.
var markdownWord = regexp.MustCompile("(?:`[^`]*`|\\S)+(?: (?:[-+]|\\d+[.)]) \\S+)*")

// wrapMarkdown wraps a paragraph at 100 columns, and indents all lines but the first.
func wrapMarkdown(text, indent string) string {
	var lines []string
	for _, word := range markdownWord.FindAllString(text, -1) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+len(word) < 100 {
			lines[last] += " " + word
		} else if last >= 0 {
			lines = append(lines, indent+word)
		} else {
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n")
}

var codeInHelp = regexp.MustCompile(`'(backhand [^']*)'|(--[a-z-]+|\[+[a-z_.]+\]+|\$[A-Z_]+|\*)`)

func markInlineCode(text string) string { return codeInHelp.ReplaceAllString(text, "`$1$2`") }
