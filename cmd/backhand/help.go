package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/gossip/text/tabular"
)

// The introduction in the help and in the main man page.
const (
	programSummary     = "a load-aware HTTP load balancer and reverse proxy"
	programDescription = "Start with 'backhand demo', which runs a whole cluster on this machine. " +
		"For help on a command, run 'backhand COMMAND -h'.\n\n" +
		"Flags may come before or after arguments, and short flags can be combined (-wc FILE). " +
		"Durations need a unit, as in the configuration file: 500ms, 10s, 1h30m. Escape codes " +
		"are written only to a terminal, and never if NO_COLOR is set or TERM=dumb.\n\n" +
		"Exit codes: 0 success; 1 failure; 2 usage or configuration error. 'backhand monitor' " +
		"uses the Nagios exit codes. A command that runs until it is stopped exits with 0 on " +
		"SIGINT or SIGTERM. After a second signal, or a signal that interrupts any other " +
		"command, the exit code is 128 plus the signal number: 130 for SIGINT, 143 for SIGTERM."
)

// The width of the help, in columns. The default applies if the output is not a terminal.
const defaultHelpWidth, maxHelpWidth = 100, 120

func helpCommand() *cli.Command {
	return &cli.Command{
		Name: "help", Aliases: []string{"h"},
		Usage: "list the commands, or show help for one", ArgsUsage: "[COMMAND]",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "all", Usage: "list all commands, and not only the usual ones"}},
		Action: withArgs(0, 1, func(c *cli.Context) error {
			h := helpPrinter{c.App.Writer, min(cmp.Or(terminalWidth(c.App.Writer), defaultHelpWidth), maxHelpWidth)}
			if !c.Args().Present() {
				h.printOverview(c.Bool("all"))
				return nil
			}
			cmd, err := findCommand(c.Args().First())
			if err == nil {
				h.printCommand(cmd)
			}
			return err
		}),
	}
}

// helpPrinter prints help text wrapped at width columns.
type helpPrinter struct {
	w     io.Writer
	width int
}

func (h helpPrinter) printOverview(all bool) {
	h.printWrapped("", "backhand: "+programSummary)
	fmt.Fprint(h.w, "Usage: backhand COMMAND [FLAGS] [ARGUMENTS]\n")
	groups, description := commandGroups(), programDescription
	if !all {
		groups = groups[:overviewGroups]
		description = "Run 'backhand COMMAND -h' for help on a command, and 'backhand help --all' for the other commands."
	}
	for _, t := range groups {
		fmt.Fprintf(h.w, "\n%s:\n", t.title)
		for _, cmd := range t.commands {
			h.printWrapped(fmt.Sprintf("  %-12s ", cmd.Name), cmd.Usage)
		}
	}
	h.printDescription(description)
}

func (h helpPrinter) printCommand(cmd *cli.Command) {
	h.printWrapped("", "backhand "+cmd.Name+": "+cmd.Usage)
	fmt.Fprintf(h.w, "\nUsage: %s\n", synopsis(cmd))
	h.printDescription(cmd.Description)
	if len(cmd.Flags) > 0 {
		fmt.Fprint(h.w, "\nFlags:\n")
	}
	longest := 0
	for _, f := range cmd.Flags {
		longest = max(longest, len(flagSynopsis(f)))
	}
	for _, f := range cmd.Flags {
		h.printWrapped(fmt.Sprintf("  %-*s  ", longest, flagSynopsis(f)), flagDescription(f))
	}
}

func (h helpPrinter) printDescription(description string) {
	for _, p := range splitParagraphs(description) {
		fmt.Fprintln(h.w)
		if p.verbatim {
			fmt.Fprintln(h.w, p.text)
		} else {
			h.printWrapped("", p.text)
		}
	}
}

// printWrapped prints head followed by text, and indents continuation lines to the width of head.
func (h helpPrinter) printWrapped(head, text string) {
	text = strings.Join(strings.Fields(text), " ")
	for _, line := range tabular.Hang(head, text, h.width, maxHelpWidth) {
		fmt.Fprintln(h.w, line)
	}
}

// A paragraph is a block of lines in a command's description.
type paragraph struct {
	text     string
	verbatim bool // the lines are indented and must not be wrapped
}

func splitParagraphs(description string) (all []paragraph) {
	open := false
	for line := range strings.SplitSeq(description, "\n") {
		verbatim := strings.HasPrefix(line, " ")
		switch {
		case line == "":
		case open && all[len(all)-1].verbatim == verbatim:
			all[len(all)-1].text += "\n" + line
		default:
			all = append(all, paragraph{line, verbatim})
		}
		open = line != ""
	}
	return all
}

func synopsis(cmd *cli.Command) string {
	flags := ""
	if len(cmd.Flags) > 0 {
		flags = "[FLAGS] "
	}
	return strings.TrimSpace("backhand " + cmd.Name + " " + flags + cmd.ArgsUsage)
}
