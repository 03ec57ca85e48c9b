package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/gossip/text/spelling"
)

// normalizeArgs rewrites the arguments as COMMAND --flag=value... -- ARGUMENT... and validates the
// flags. Package cli stops parsing flags at the first positional argument, so it would ignore the
// flag in 'explain URL --client X', and it reports invalid values only as "parse error".
func normalizeArgs(words []string) ([]string, error) {
	switch {
	case len(words) == 0:
		return []string{"help"}, nil
	case isHelpFlag(words[0]):
		return normalizeArgs(append([]string{"help"}, words[1:]...))
	case slices.Contains([]string{"--version", "-version", "-V"}, words[0]):
		return normalizeArgs(append([]string{"version"}, words[1:]...))
	case words[0] == "--":
		return normalizeArgs(words[1:])
	case strings.HasPrefix(words[0], "-"):
		return nil, usagef("expected a command before %q%s; see 'backhand help'",
			words[0], didYouMean(words[0], []string{"--help", "--version"}))
	}
	cmd, err := findCommand(words[0])
	if err != nil {
		return nil, err
	}
	l := parseCommandLine(cmd, words[1:])
	if l.wantsHelp {
		return []string{"help", cmd.Name}, nil
	}
	if l.pendingFlag != nil {
		l.recordError("missing %s after %s", flagPlaceholder(l.pendingFlag), withDashes(l.pendingFlag.Names()[0]))
	}
	origins := slices.DeleteFunc(slices.Clone(l.flags), func(f flagValue) bool { return f.name != "origin" })
	if cmd.Name == "setup" && len(origins) > 1 { // package cli would keep only the last
		l.recordError("--origin is repeated: run setup once for each site")
	}
	out := []string{cmd.Name}
	for _, f := range l.flags {
		out = append(out, "--"+f.name+"="+normalizeFlagValue(cmd, f))
	}
	return append(append(out, "--"), l.arguments...), l.err
}

func isHelpFlag(word string) bool {
	return slices.Contains([]string{"-h", "--h", "-help", "--help"}, word)
}

// commandLine holds the parsed flags and arguments that follow a command name.
type commandLine struct {
	cmd         *cli.Command
	flags       []flagValue
	arguments   []string
	pendingFlag cli.Flag // the flag whose value is the next word
	wantsHelp   bool     // takes precedence over err
	err         error    // the first usage error
}

type flagValue struct{ name, value string }

func parseCommandLine(cmd *cli.Command, words []string) *commandLine {
	l := &commandLine{cmd: cmd}
	for i, word := range words {
		switch {
		case l.pendingFlag != nil:
			l.setFlag(l.pendingFlag, word)
		case word == "--":
			l.arguments = append(l.arguments, words[i+1:]...)
			return l
		case word == "-" || !strings.HasPrefix(word, "-"):
			l.arguments = append(l.arguments, word)
		default:
			l.parseFlag(word)
		}
	}
	return l
}

// parseFlag parses a word that begins with a dash. Long names may have one or two dashes.
func (l *commandLine) parseFlag(word string) {
	typed, value, hasValue := strings.Cut(word, "=")
	name := strings.TrimPrefix(typed[1:], "-")
	f := findFlag(l.cmd, name)
	hint := didYouMean(typed, flagNames(l.cmd))
	switch {
	case isHelpFlag(word):
		l.wantsHelp = true
	case f != nil && hasValue:
		l.setFlag(f, value)
	case f != nil && flagPlaceholder(f) == "":
		l.setFlag(f, "true")
	case f != nil:
		l.pendingFlag = f
	case (len(name) > 3 && hint != "") || !l.parseShortFlags(word[1:]): // -confg: a typo
		l.recordError("unknown flag %q%s", typed, hint)
	}
}

// parseShortFlags parses combined one-letter flags, the last of which may take a value, as in -wc
// FILE or -n3. It reports whether all letters are known flags.
func (l *commandLine) parseShortFlags(letters string) bool {
	for ; letters != ""; letters = letters[1:] {
		switch f := findFlag(l.cmd, letters[:1]); {
		case letters == "h":
			l.wantsHelp = true
		case f == nil:
			return false
		case flagPlaceholder(f) == "":
			l.setFlag(f, "true")
		case len(letters) == 1:
			l.pendingFlag = f
		default:
			l.setFlag(f, strings.TrimPrefix(letters[1:], "="))
			return true
		}
	}
	return true
}

func (l *commandLine) setFlag(f cli.Flag, value string) {
	name := f.Names()[0]
	if want := validateFlagValue(f, value); want != "" {
		l.recordError("%s is %q, want %s", withDashes(name), value, want)
	}
	l.flags, l.pendingFlag = append(l.flags, flagValue{name, value}), nil
}

func (l *commandLine) lastValue(name string) (value string) {
	for _, f := range l.flags {
		if f.name == name {
			value = f.value
		}
	}
	return value
}

func (l *commandLine) recordError(format string, args ...any) {
	l.err = cmp.Or(l.err, usagef("%[1]s: %[2]v; see 'backhand %[1]s --help'", l.cmd.Name, usagef(format, args...)))
}

// didYouMean returns " (did you mean NAME?)" for the name most similar to typed, or "" if none is.
func didYouMean(typed string, names []string) string {
	bare := make([]string, len(names))
	for i, name := range names {
		bare[i] = strings.TrimLeft(name, "-")
	}
	if i := slices.Index(bare, spelling.Nearest(strings.TrimLeft(typed, "-"), bare)); i >= 0 {
		return " (did you mean " + names[i] + "?)"
	}
	return ""
}

func noArgs(action cli.ActionFunc) cli.ActionFunc { return withArgs(0, 0, action) }

// withArgs wraps action so that it first checks the number of positional arguments.
func withArgs(minArgs, maxArgs int, action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		switch n := c.Args().Len(); {
		case n < minArgs:
			return usagef("%s: missing argument, want %s; see 'backhand %s --help'",
				c.Command.Name, c.Command.ArgsUsage, c.Command.Name)
		case n > maxArgs:
			return usagef("%s: unexpected argument %q; see 'backhand %s --help'",
				c.Command.Name, c.Args().Get(maxArgs), c.Command.Name)
		}
		return action(c)
	}
}
