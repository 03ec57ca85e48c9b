package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/candidacy"
)

func functionsCommand() *cli.Command {
	return &cli.Command{
		Name:  "functions",
		Usage: "list the candidacy functions for chains, or describe one", ArgsUsage: "[FUNCTION]",
		Flags: []cli.Flag{jsonFlag()},
		Action: withArgs(0, 1, func(c *cli.Context) error {
			list, name := candidacyFunctions(), c.Args().First()
			if c.Args().Present() {
				list = slices.DeleteFunc(list, func(f functionInfo) bool { return f.Name != name })
			}
			switch {
			case len(list) == 0:
				return usagef("unknown function %q%s; see 'backhand functions'",
					name, didYouMean(name, functionNames()))
			case c.Bool("json"):
				return printJSON(c.App.Writer, list)
			case c.Args().Present():
				f := list[0]
				fmt.Fprintf(c.App.Writer, "%s\n\n%s\n\nExample: %q\nSource:  %s\n", f.Usage, f.Doc, f.Example, f.Source)
				return nil
			}
			for _, f := range list {
				fmt.Fprintf(c.App.Writer, "%-28s %s\n", f.Usage, firstSentence(f.Doc))
			}
			return nil
		}),
	}
}

// functionInfo describes a candidacy function, which can be used as a step in a chain.
type functionInfo struct {
	Name    string `json:"name"`
	Usage   string `json:"usage"`
	Doc     string `json:"doc"`
	Example string `json:"example"`
	Source  string `json:"source"`
}

func candidacyFunctions() (all []functionInfo) {
	for _, s := range candidacy.Builtin().Specs() {
		all = append(all, functionInfo{s.Name, s.Usage, s.Doc, s.Example, s.Source})
	}
	return append(all, functionInfo{
		Name: candidacy.Auto, Usage: candidacy.Auto, Example: candidacy.Auto, Source: "backhand",
		Doc: "Expands to the default chain: " + strings.Join(candidacy.DefaultChain(), ", ") + ". Other steps may come before it.",
	})
}

func functionNames() (names []string) {
	for _, f := range candidacyFunctions() {
		names = append(names, f.Name)
	}
	return names
}

func firstSentence(s string) string {
	if i := strings.Index(s, ". "); i >= 0 {
		return s[:i+1]
	}
	return s
}
