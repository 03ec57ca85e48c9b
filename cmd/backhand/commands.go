package main

import "github.com/urfave/cli/v2"

// A commandGroup is a list of commands under one heading in the help.
type commandGroup struct {
	title    string
	commands []*cli.Command
}

// overviewGroups is how many of the groups the help shows without --all. They fit on one screen.
const overviewGroups = 2

// commandGroups lists all commands. The help, man pages, shell completion and
// contrib/docs/reference/commands.md are generated from these definitions.
func commandGroups() []commandGroup {
	return []commandGroup{
		{"Getting started", []*cli.Command{
			demoCommand(),
			setupCommand(),
			statusCommand(),
		}},
		{"Daily use", []*cli.Command{
			errorsCommand(),
			topCommand(),
			historyCommand(),
			doctorCommand(),
			applyCommand(),
			deployCommand(),
			rollbackCommand(),
			maintenanceCommand(),
			drainCommand(),
			undrainCommand(),
			banCommand(),
		}},
		{"Configuring a host", []*cli.Command{
			checkCommand(),
			reloadCommand(),
			convertCommand(),
			keygenCommand(),
		}},
		{"Running", []*cli.Command{
			runCommand(),
			announceCommand(),
			addressesCommand(),
			assistCommand(),
		}},
		{"Diagnosing and maintaining a cluster", []*cli.Command{
			eventsCommand(),
			explainCommand(),
			unbanCommand(),
			splitCommand(),
			forgetCommand(),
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

// findCommand returns the named command, or a usage error if there is none.
func findCommand(name string) (*cli.Command, error) {
	for _, cmd := range commands() {
		if cmd.HasName(name) {
			return cmd, nil
		}
	}
	return nil, usagef("unknown command %q%s; see 'backhand help'", name, didYouMean(name, commandNames()))
}
