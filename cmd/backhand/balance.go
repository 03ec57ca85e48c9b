package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/gossip/node"
)

// maxWanted is how many members of a farm may be asked for at once.
const maxWanted = 64

func balanceCommand() *cli.Command {
	return &cli.Command{
		Name: "balance", Usage: "ask the Athena API which member of a farm to use", ArgsUsage: "FARM...",
		Description: "Prints one line per farm, in the order given, with the chosen member. With " +
			"-n the line has several members, best first, separated by spaces. Each choice " +
			"counts as an assignment, so the caller is expected to use the member. Optionally, " +
			"report the end of the work with 'backhand balance FARM --done MEMBER'.\n\n" +
			"The engine is the Athena API ([athena]) of an agent on this or another host. Nodes " +
			"choose their own names, so a script that passes a name to a command such as ssh " +
			"must make sure that it is not read as an option. See " +
			"contrib/examples/athena/job.sh.\n\n" +
			"Exit codes: 0 every line has a member; 1 a farm has no eligible member (its line is " +
			"empty, and the reason goes to standard error) or the engine does not respond; 2 " +
			"usage error.",
		Flags: engineFlags(
			&cli.IntFlag{
				Name: "members", Aliases: []string{"n"}, Value: 1,
				Usage: "print up to `N` members per farm, from 1 to 64",
			},
			&cli.StringFlag{
				Name: "format", Aliases: []string{"f"}, Value: "name",
				Usage: "output format: `name|url|json`",
			},
			&cli.BoolFlag{Name: "json", Usage: "short for --format json"},
			&cli.StringFlag{Name: "client", Usage: "the client's IP `ADDRESS`, for chains that use it"},
			&cli.BoolFlag{
				Name:  "explain",
				Usage: "explain the choice in lines that begin with #, without counting an assignment",
			},
			&cli.StringSliceFlag{
				Name:  "done",
				Usage: "report that the work on `MEMBER` has ended, instead of choosing; may be repeated",
			},
		),
		Action: withArgs(1, maxWanted, balance),
	}
}

// wanted is what is asked of an engine, as its interface names it.
type wanted struct {
	Farms   []string `json:"farm"`
	Members int      `json:"n,omitempty"`
	Client  string   `json:"client,omitempty"`
	Explain bool     `json:"explain"`
	Done    []string `json:"done,omitempty"`
}

// given is what an engine answers for a farm.
type given struct {
	Farm    string   `json:"farm"`
	Members []chosen `json:"members"`
	Forward string   `json:"forward,omitempty"`
	Why     string   `json:"why,omitempty"`
	Explain []string `json:"explain,omitempty"`
}

type chosen struct {
	Name string `json:"name"`
	URL  string `json:"url"`
}

func balance(c *cli.Context) error {
	want, err := wantedOf(c)
	if err != nil {
		return err
	}
	e, err := engineOf(c)
	if err != nil {
		return err
	}
	if len(want.Done) > 0 {
		_, err := e.post(c.Context, "balance", want)
		return err
	}
	all, err := e.balance(c.Context, want)
	if err != nil {
		return err
	}
	if c.Bool("json") || c.String("format") == "json" {
		err = printJSON(c.App.Writer, all)
	} else {
		printGiven(c.App.Writer, all, c.String("format") == "url")
	}
	return errors.Join(err, nobody(all))
}

// wantedOf reads the command line.
func wantedOf(c *cli.Context) (wanted, error) {
	w := wanted{
		Farms: c.Args().Slice(), Members: c.Int("members"), Client: c.String("client"), Explain: c.Bool("explain"),
		Done: c.StringSlice("done"),
	}
	if w.Members < 1 || w.Members > maxWanted {
		return w, usagef("balance: -n is %d, want a number from 1 to %d", w.Members, maxWanted)
	}
	if f := c.String("format"); f != "name" && f != "url" && f != "json" {
		return w, usagef("balance: --format is %q, want name, url or json", f)
	}
	if w.Client != "" {
		if _, err := netip.ParseAddr(w.Client); err != nil {
			return w, usagef("balance: --client is %q, want an IP address", w.Client)
		}
	}
	if len(w.Done) == 0 {
		return w, nil
	}
	if len(w.Farms) > 1 {
		return w, usagef("balance: --done takes one farm, the one from which the member was chosen")
	}
	for _, flag := range []string{"members", "format", "json", "client", "explain"} {
		if c.IsSet(flag) {
			return w, usagef("balance: --%s cannot be used with --done", flag)
		}
	}
	w.Members = 0
	return w, nil
}

// balance asks for members. Nothing of the answer does anything to a terminal.
func (e *engine) balance(ctx context.Context, w wanted) (all []given, err error) {
	r, err := e.post(ctx, "balance", w)
	if err == nil {
		err = e.decode(r, &all)
	}
	if err == nil && len(all) != len(w.Farms) {
		err = fmt.Errorf("the engine at %s returned %d farms, want %d", e.url, len(all), len(w.Farms))
	}
	if err != nil {
		return nil, err
	}
	for i := range all {
		g := &all[i]
		g.Farm, g.Forward, g.Why = node.Printable(g.Farm), node.Printable(g.Forward), node.Printable(g.Why)
		for j, m := range g.Members {
			g.Members[j] = chosen{node.Printable(m.Name), node.Printable(m.URL)}
		}
		for j, line := range g.Explain {
			g.Explain[j] = node.Printable(line)
		}
	}
	return all, nil
}

// printGiven writes a line for each farm, and how it came about.
func printGiven(w io.Writer, all []given, urls bool) {
	for _, g := range all {
		words := make([]string, 0, len(g.Members))
		for _, m := range g.Members {
			if urls {
				words = append(words, m.URL)
			} else {
				words = append(words, m.Name)
			}
		}
		fmt.Fprintln(w, strings.Join(words, " "))
		for _, line := range g.Explain {
			fmt.Fprintln(w, "#", line)
		}
	}
}

// nobody returns an error that names the farms of which nobody is eligible, and nil if there are none.
func nobody(all []given) error {
	var lines []string
	for _, g := range all {
		if len(g.Members) > 0 {
			continue
		}
		line := fmt.Sprintf("farm %s has no eligible member", g.Farm)
		if g.Why != "" {
			line += ": " + g.Why
		}
		if g.Forward != "" {
			line += "; use " + g.Forward + " instead"
		}
		lines = append(lines, line)
	}
	if lines == nil {
		return nil
	}
	return errors.New(strings.Join(lines, "\nbackhand: "))
}
