package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

func manCommand() *cli.Command {
	return &cli.Command{
		Name: "man", Usage: "print the man page for backhand or for one command", ArgsUsage: "[COMMAND]",
		Description: "To read a page without installing it:\n  backhand man status | man -l -",
		Flags:       []cli.Flag{&cli.StringFlag{Name: "into", Usage: "write all pages into `DIR`, such as /usr/local/share/man/man8"}},
		Action: withArgs(0, 1, func(c *cli.Context) error {
			switch {
			case c.IsSet("into") && c.Args().Present():
				return usagef("man: --into writes all pages: remove %q", c.Args().First())
			case c.IsSet("into"):
				return writeManPages(c.String("into"))
			case !c.Args().Present():
				fmt.Fprint(c.App.Writer, mainManPage())
				return nil
			}
			cmd, err := findCommand(c.Args().First())
			if err == nil {
				fmt.Fprint(c.App.Writer, commandManPage(cmd))
			}
			return err
		}),
	}
}

func writeManPages(dir string) error {
	pages := map[string]string{"backhand.8": mainManPage()}
	for _, cmd := range commands() {
		pages["backhand-"+cmd.Name+".8"] = commandManPage(cmd)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("write the man pages: %w", err)
	}
	for name, text := range pages {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return fmt.Errorf("write the man pages: %w", err)
		}
	}
	return nil
}

func mainManPage() string {
	page := manPageHeader("backhand", programSummary, "backhand COMMAND [FLAGS] [ARGUMENTS]", programDescription) + ".SH COMMANDS\n"
	for _, t := range commandGroups() {
		page += ".SS " + t.title + "\n"
		for _, cmd := range t.commands {
			page += fmt.Sprintf(".TP\n.BR backhand\\-%s (8)\n%s\n", cmd.Name, escapeRoff(cmd.Usage))
		}
	}
	return page + ".SH FILES\n.TP\n" + defaultConfigPath + "\nthe configuration file\n" +
		".TP\n" +
		"/usr/share/doc/backhand\n" +
		"the manual, the configuration reference and examples\n"
}

func commandManPage(cmd *cli.Command) string {
	page := manPageHeader("backhand-"+cmd.Name, cmd.Usage, synopsis(cmd), cmd.Description)
	if len(cmd.Flags) > 0 {
		page += ".SH OPTIONS\n"
	}
	for _, f := range cmd.Flags {
		page += fmt.Sprintf(".TP\n\\fB%s\\fR\n%s\n", escapeRoff(flagSynopsis(f)), escapeRoff(flagDescription(f)))
	}
	return page + ".SH SEE ALSO\n.BR backhand (8)\n"
}

// manPageHeader returns the title and the NAME, SYNOPSIS and DESCRIPTION sections of a man page.
func manPageHeader(name, summary, synopsis, description string) string {
	date := time.Now()
	// Reproducible.
	if s, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		date = time.Unix(s, 0)
	}
	page := fmt.Sprintf(".TH %s 8 %s backhand\n.nh\n.ad l\n.SH NAME\n%s \\- %s\n.SH SYNOPSIS\n%s\n",
		strings.ToUpper(name), date.UTC().Format(time.DateOnly), name, escapeRoff(summary), escapeRoff(synopsis))
	before := ".SH DESCRIPTION\n"
	for _, p := range splitParagraphs(description) {
		if p.verbatim {
			page += before + ".nf\n" + escapeRoff(p.text) + "\n.fi\n"
		} else {
			page += before + escapeRoff(p.text) + "\n"
		}
		before = ".PP\n"
	}
	return page
}

// escapeRoff escapes text so that roff neither reads it as requests nor alters dashes and quotes.
func escapeRoff(text string) string {
	return strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "\n.", "\n\\&.").Replace("\n" + text)[1:]
}
