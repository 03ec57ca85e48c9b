package main

import (
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/gossip/text/human"
)

func mirrorCommand() *cli.Command {
	return &cli.Command{
		Name:  "mirror",
		Usage: "send the local agent's Athena state to other engines now", ArgsUsage: "[URL...]",
		Description: "Sends the states of all farms and static servers, and the statistics " +
			"pushed to the local agent, to the engine of each [[mirror]] or to the given URLs, " +
			"such as http://10.58.4.2:4446/athena. Prints how their configurations differ. The " +
			"agent also updates each [[mirror]] automatically. No token is sent to a URL that is " +
			"not in the configuration file.\n\n" +
			"Exit codes: 0 all engines were updated; 1 an engine was unreachable or rejected the " +
			"update; 2 usage error.",
		Flags:  agentClientFlags(jsonFlag()),
		Action: runMirror,
	}
}

func runMirror(c *cli.Context) error {
	urls := c.Args().Slice()
	for _, text := range urls {
		if _, err := config.ParseMirror(text); err != nil {
			return usagef("mirror: %v", err)
		}
	}
	client, err := agentClientFromFlags(c)
	if err != nil {
		return err
	}
	results, err := client.MirrorNow(c.Context, urls...)
	if err != nil {
		return err
	}
	for i := range results { // these may contain text from remote servers and their certificates
		m := &results[i]
		m.Error = sanitizeRemoteText(m.Error)
		for j, d := range m.Differences {
			m.Differences[j] = sanitizeRemoteText(d)
		}
	}
	if c.Bool("json") {
		err = printJSON(c.App.Writer, results)
	} else {
		printMirrorResults(c.App.Writer, results)
	}
	if err != nil {
		return err
	}
	failed := 0
	for _, m := range results {
		if m.Error != "" {
			failed++
		}
	}
	if failed > 0 {
		return fmt.Errorf("mirror: %d of %d engines could not be updated", failed, len(results))
	}
	return nil
}

func printMirrorResults(w io.Writer, results []control.Mirrored) {
	for _, m := range results {
		if m.Error != "" {
			fmt.Fprintf(w, "%s: error: %s\n", m.To, m.Error)
		} else {
			fmt.Fprintf(w, "%s: sent %s and %s, of which its configuration lists %d\n",
				m.To, human.Plural(m.Farms, "farm"),
				human.Plural(m.Physicals, "physical"), m.Listed)
		}
		for _, d := range m.Differences {
			fmt.Fprintf(w, "  difference: %s\n", d)
		}
	}
}
