package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"github.com/xrash/smetrics"
)

// spellOut turns what a person typed behind the program's name into the one form that the library reads without surprises:
// COMMAND --flag=value... -- ARGUMENT... The library stops looking for flags at the first argument, so that
// 'explain URL --client X' would ignore X, and it calls a wrong value a "parse error".
func spellOut(words []string) ([]string, error) {
	switch {
	case len(words) == 0:
		return []string{"help"}, nil
	case isHelp(words[0]):
		return spellOut(append([]string{"help"}, words[1:]...))
	case slices.Contains([]string{"--version", "-version", "-V"}, words[0]):
		return spellOut(append([]string{"version"}, words[1:]...))
	case words[0] == "--":
		return spellOut(words[1:])
	case strings.HasPrefix(words[0], "-"):
		return nil, usagef("expected a command before %q%s; see 'backhand help'",
			words[0], perhaps(words[0], []string{"--help", "--version"}))
	}
	cmd, err := commandNamed(words[0])
	if err != nil {
		return nil, err
	}
	l := readLine(cmd, words[1:])
	if l.help {
		return []string{"help", cmd.Name}, nil
	}
	if l.open != nil {
		l.wrong("missing %s after %s", placeholder(l.open), dashed(l.open.Names()[0]))
	}
	out := []string{cmd.Name}
	for _, f := range l.flags {
		out = append(out, "--"+f.name+"="+forLibrary(cmd, f))
	}
	return append(append(out, "--"), l.arguments...), l.mistake
}

func isHelp(word string) bool { return slices.Contains([]string{"-h", "--h", "-help", "--help"}, word) }

// commandLine is what stands behind a command.
type commandLine struct {
	cmd       *cli.Command
	flags     []flagValue
	arguments []string
	open      cli.Flag // the next word is its value
	help      bool     // was asked for, which goes before any mistake
	mistake   error    // the first
}

type flagValue struct{ name, value string }

func readLine(cmd *cli.Command, words []string) *commandLine {
	l := &commandLine{cmd: cmd}
	for i, word := range words {
		switch {
		case l.open != nil:
			l.set(l.open, word)
		case word == "--":
			l.arguments = append(l.arguments, words[i+1:]...)
			return l
		case word == "-" || !strings.HasPrefix(word, "-"):
			l.arguments = append(l.arguments, word)
		default:
			l.flag(word)
		}
	}
	return l
}

// flag reads a word that begins with a dash. A long name may have one dash or two.
func (l *commandLine) flag(word string) {
	typed, value, hasValue := strings.Cut(word, "=")
	name := strings.TrimPrefix(typed[1:], "-")
	f := flagNamed(l.cmd, name)
	like := perhaps(typed, flagNames(l.cmd))
	switch {
	case isHelp(word):
		l.help = true
	case f != nil && hasValue:
		l.set(f, value)
	case f != nil && placeholder(f) == "":
		l.set(f, "true")
	case f != nil:
		l.open = f
	case len(name) > 3 && like != "" || !l.short(word[1:]): // -confg is a slip, not -c onfg
		l.wrong("unknown flag %q%s", typed, like)
	}
}

// short reads flags of one letter that stand together, of which the last may have a value: -wc FILE, -n3. It reports whether they are.
func (l *commandLine) short(letters string) bool {
	for ; letters != ""; letters = letters[1:] {
		switch f := flagNamed(l.cmd, letters[:1]); {
		case letters == "h":
			l.help = true
		case f == nil:
			return false
		case placeholder(f) == "":
			l.set(f, "true")
		case len(letters) == 1:
			l.open = f
		default:
			l.set(f, strings.TrimPrefix(letters[1:], "="))
			return true
		}
	}
	return true
}

func (l *commandLine) set(f cli.Flag, value string) {
	name := f.Names()[0]
	if want := wrongValue(f, value); want != "" {
		l.wrong("%s is %q, want %s", dashed(name), value, want)
	}
	l.flags, l.open = append(l.flags, flagValue{name, value}), nil
}

// value returns what a flag was given last.
func (l *commandLine) value(name string) (value string) {
	for _, f := range l.flags {
		if f.name == name {
			value = f.value
		}
	}
	return value
}

func (l *commandLine) wrong(format string, args ...any) {
	l.mistake = cmp.Or(l.mistake, usagef("%[1]s: %[2]v; see 'backhand %[1]s --help'", l.cmd.Name, usagef(format, args...)))
}

// perhaps returns " (did you mean NAME?)" if one of the names is much like what was typed, else "".
func perhaps(typed string, names []string) (hint string) {
	bare := func(s string) string { return strings.ToLower(strings.TrimLeft(s, "-")) }
	best := 0.85
	for _, name := range names {
		if like := smetrics.JaroWinkler(bare(typed), bare(name), 0.7, 4); like > best {
			best, hint = like, " (did you mean "+name+"?)"
		}
	}
	return hint
}

// noArgs is for commands without arguments.
func noArgs(action cli.ActionFunc) cli.ActionFunc { return withArgs(0, 0, action) }

// withArgs checks the number of arguments.
func withArgs(low, high int, action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		switch n := c.Args().Len(); {
		case n < low:
			return usagef("%s: missing argument, want %s; see 'backhand %s --help'",
				c.Command.Name, c.Command.ArgsUsage, c.Command.Name)
		case n > high:
			return usagef("%s: unexpected argument %q; see 'backhand %s --help'",
				c.Command.Name, c.Args().Get(high), c.Command.Name)
		}
		return action(c)
	}
}
