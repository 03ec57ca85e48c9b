package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/gossip/text/human"
)

// maxBalanceCount limits both the farms and the members per farm in one request.
const maxBalanceCount = 64

func balanceCommand() *cli.Command {
	return &cli.Command{
		Name: "balance", Usage: "ask the Athena API which member of a farm to use", ArgsUsage: "FARM...",
		Description: "Prints the chosen member on one line per farm, in the order given. With " +
			"-n, a line has several members, best first, separated by spaces. Each choice counts " +
			"as an assignment. Optionally, report the end of the work with 'backhand balance " +
			"FARM --done MEMBER'.\n\n" +
			"The engine is the Athena API ([athena]) of an agent on this or another host. Nodes " +
			"choose their own names, so make sure that a command such as ssh cannot read one as " +
			"an option. See contrib/examples/athena/job.sh.\n\n" +
			"Exit codes: 0 every line has a member; 1 a farm has no eligible member (its line is " +
			"empty, and the reason goes to standard error) or the engine does not respond; 2 " +
			"usage error.",
		Flags: athenaFlags(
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
		Action: withArgs(1, maxBalanceCount, runBalance),
	}
}

// balanceRequest is the JSON body of a request to the Athena API's balance endpoint.
type balanceRequest struct {
	Farms   []string `json:"farm"`
	Members int      `json:"n,omitempty"`
	Client  string   `json:"client,omitempty"`
	Explain bool     `json:"explain"`
	Done    []string `json:"done,omitempty"`
}

// balanceResult is the Athena API's response for one farm.
type balanceResult struct {
	Farm     string         `json:"farm"`
	Members  []chosenMember `json:"members"`
	Fallback string         `json:"forward,omitempty"`
	Reason   string         `json:"why,omitempty"`
	Explain  []string       `json:"explain,omitempty"`
}

type chosenMember struct {
	Name string `json:"name"`
	URL  string `json:"url"`
}

func runBalance(c *cli.Context) error {
	req, err := parseBalanceRequest(c)
	if err != nil {
		return err
	}
	e, err := athenaClientFromFlags(c)
	if err != nil {
		return err
	}
	if len(req.Done) > 0 {
		_, err := e.post(c.Context, "balance", req)
		return err
	}
	results, err := e.balance(c.Context, req)
	if err != nil {
		return err
	}
	if c.Bool("json") || c.String("format") == "json" {
		err = printJSON(c.App.Writer, results)
	} else {
		printBalanceResults(c.App.Writer, results, c.String("format") == "url")
	}
	return errors.Join(err, noEligibleMemberError(results))
}

func parseBalanceRequest(c *cli.Context) (balanceRequest, error) {
	w := balanceRequest{
		Farms: c.Args().Slice(), Members: c.Int("members"), Client: c.String("client"), Explain: c.Bool("explain"),
		Done: c.StringSlice("done"),
	}
	if w.Members < 1 || w.Members > maxBalanceCount {
		return w, usagef("balance: -n is %d, want a number from 1 to %d", w.Members, maxBalanceCount)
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

// balance asks the API to choose members. It sanitizes the results for terminal output.
func (c *athenaClient) balance(ctx context.Context, w balanceRequest) (results []balanceResult, err error) {
	r, err := c.post(ctx, "balance", w)
	if err == nil {
		err = c.decodeReply(r, &results)
	}
	if err == nil && len(results) != len(w.Farms) {
		err = fmt.Errorf("the engine at %s returned %d farms, want %d", c.baseURL, len(results), len(w.Farms))
	}
	if err != nil {
		return nil, err
	}
	for i := range results {
		g := &results[i]
		g.Farm = human.Printable(g.Farm)
		g.Fallback = human.Printable(g.Fallback)
		g.Reason = human.Printable(g.Reason)
		for j, m := range g.Members {
			g.Members[j] = chosenMember{human.Printable(m.Name), human.Printable(m.URL)}
		}
		for j, line := range g.Explain {
			g.Explain[j] = human.Printable(line)
		}
	}
	return results, nil
}

// printBalanceResults prints one line per farm, followed by its explanation, if any.
func printBalanceResults(w io.Writer, results []balanceResult, urls bool) {
	for _, g := range results {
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

// noEligibleMemberError returns an error that lists the farms without an eligible member, or nil.
func noEligibleMemberError(results []balanceResult) error {
	var lines []string
	for _, g := range results {
		if len(g.Members) > 0 {
			continue
		}
		line := fmt.Sprintf("farm %s has no eligible member", g.Farm)
		if g.Reason != "" {
			line += ": " + g.Reason
		}
		if g.Fallback != "" {
			line += "; use " + g.Fallback + " instead"
		}
		lines = append(lines, line)
	}
	if lines == nil {
		return nil
	}
	return errors.New(strings.Join(lines, "\nbackhand: "))
}
