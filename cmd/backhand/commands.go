package main

import "github.com/urfave/cli/v2"

// A commandGroup is a heading of the help, and the commands below it.
type commandGroup struct {
	title    string
	commands []*cli.Command
}

// commandGroups lists all commands. Help, man pages, completion and contrib/docs/commands.md are made from what a command says of itself.
func commandGroups() []commandGroup {
	return []commandGroup{
		{"Getting started", []*cli.Command{
			demoCommand(),
			setupCommand(),
			convertCommand(),
			checkCommand(),
			keygenCommand(),
		}},
		{"Running", []*cli.Command{
			runCommand(),
			announceCommand(),
			addressesCommand(),
		}},
		{"Inspecting and controlling the local agent", []*cli.Command{
			statusCommand(),
			eventsCommand(),
			explainCommand(),
			doctorCommand(),
			drainCommand(),
			undrainCommand(),
			reloadCommand(),
			upgradeCommand(),
			mirrorCommand(),
		}},
		{"Using the Athena API of an agent (an engine)", []*cli.Command{
			balanceCommand(),
			setCommand(),
			sendCommand(),
			monitorCommand(),
		}},
		{"Working with chains (balancing policies)", []*cli.Command{
			functionsCommand(),
			simulateCommand(),
			cookieCommand(),
		}},
		{"Help and version", []*cli.Command{
			helpCommand(),
			manCommand(),
			completionCommand(),
			versionCommand(),
		}},
	}
}

// commands returns all of them, in the order of the help.
func commands() (all []*cli.Command) {
	for _, t := range commandGroups() {
		all = append(all, t.commands...)
	}
	return all
}

func commandNames() (names []string) {
	for _, cmd := range commands() {
		names = append(names, cmd.Name)
	}
	return names
}

// findCommand returns the command, or the mistake that there is none.
func findCommand(name string) (*cli.Command, error) {
	for _, cmd := range commands() {
		if cmd.HasName(name) {
			return cmd, nil
		}
	}
	return nil, usagef("unknown command %q%s; see 'backhand help'", name, didYouMean(name, commandNames()))
}
