package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/gossip/text/human"
)

// completeFlag, as the last argument, requests completions. A lone dash before it requests flags.
const completeFlag = "--generate-bash-completion"

// completionScripts holds the script for each shell. The scripts query the binary, so they never
// become outdated, and fall back to file names if it suggests nothing.
var completionScripts = map[string]string{
	"bash": `_backhand() {
  local words now=${COMP_WORDS[COMP_CWORD]} before=${COMP_LINE:0:COMP_POINT}
  read -ra words <<<"${before% *}"
  [[ $now == -* ]] && words+=(-)
  mapfile -t COMPREPLY < <(compgen -W "$("${words[@]}" --generate-bash-completion 2>/dev/null)" -- "$now")
}
complete -o default -F _backhand backhand
`,
	"zsh": `#compdef backhand
_backhand() {
  local -a found asked=("${(@Q)words[1,CURRENT-1]}")
  [[ ${words[CURRENT]} == -* ]] && asked+=(-)
  found=(${(f)"$("${asked[@]}" --generate-bash-completion 2>/dev/null)"})
  if (( $#found )); then compadd -a found; else _files; fi
}
if [[ ${funcstack[1]} == _backhand ]]; then _backhand; else compdef _backhand backhand; fi
`,
	"fish": `function __backhand_next
    set -l words (commandline -opc)
    string match -q -- '-*' (commandline -ct); and set -a words -
    $words --generate-bash-completion 2>/dev/null | string match -r '.+'; or __fish_complete_path (commandline -ct)
end
complete -c backhand -f -a '(__backhand_next)'
`,
}

func completionCommand() *cli.Command {
	return &cli.Command{
		Name: "completion", Usage: "print a shell completion script", ArgsUsage: "bash|zsh|fish",
		Description: "The script completes commands, flags and names. Farm and member names come " +
			"from the running agent. For bash:\n" +
			"  source <(backhand completion bash)",
		Action: withArgs(1, 1, func(c *cli.Context) error {
			script, ok := completionScripts[c.Args().First()]
			if !ok {
				return usagef("completion: unknown shell %q, want bash, zsh or fish", c.Args().First())
			}
			fmt.Fprint(c.App.Writer, script)
			return nil
		}),
	}
}

// completeArgs returns the candidates for the word that follows words.
func completeArgs(ctx context.Context, words []string) []string {
	switch {
	case len(words) == 0:
		return commandNames()
	case strings.HasPrefix(words[0], "-"):
		return []string{"--help", "--version"}
	}
	cmd, err := findCommand(words[0])
	if err != nil {
		return nil
	}
	l := parseCommandLine(cmd, words[1:])
	last, wanted := words[len(words)-1], strings.Fields(cmd.ArgsUsage)
	switch {
	case l.pendingFlag != nil:
		return l.completePlaceholder(ctx, flagPlaceholder(l.pendingFlag))
	case last == "-", last == "--", strings.HasPrefix(last, "-") && l.err != nil:
		return flagNames(cmd)
	case len(l.arguments) < len(wanted):
		return l.completePlaceholder(ctx, wanted[len(l.arguments)])
	case strings.Contains(cmd.ArgsUsage, "..."):
		return l.completePlaceholder(ctx, wanted[len(wanted)-1])
	}
	return flagNames(cmd)
}

// completePlaceholder returns the possible values of a usage placeholder such as FARM.
func (l *commandLine) completePlaceholder(ctx context.Context, word string) []string {
	word = strings.Trim(word, "[].")
	switch {
	case strings.Contains(word, "|"):
		return strings.Split(word, "|")
	case word == "COMMAND" && l.pendingFlag == nil:
		return commandNames()
	case word == "FUNCTION":
		return functionNames()
	case word == "FARM":
		return l.fetchAgentNames(ctx, true)
	case word == "MEMBER", word == "NAME", word == "NODE", word == "TARGET":
		return l.fetchAgentNames(ctx, l.lastValue("farm") == "true" || slices.Contains(l.arguments, "farm"))
	}
	return nil
}

// fetchAgentNames returns the member or farm names known to the local agent, or nil on failure.
func (l *commandLine) fetchAgentNames(ctx context.Context, farms bool) (names []string) {
	client, err := newAgentClient(l.lastValue("state-dir"), cmp.Or(l.lastValue("config"), os.Getenv(configEnvVar), defaultConfigPath))
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	view, _ := client.View(ctx) // the view is empty on error
	for _, row := range view.Rows {
		name := row.Name
		if farms {
			name = row.Farm
		}
		if human.IsPlainName(name) { // nodes choose their own names, and bash expands the words
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
