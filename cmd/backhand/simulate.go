package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/candidacy/sim"
)

func simulateCommand() *cli.Command {
	return &cli.Command{
		Name:      "simulate",
		Usage:     "compare chains and other load balancers on a simulated cluster",
		ArgsUsage: "SCENARIO.toml",
		Description: "The scenario file sets the number of members and load balancers, their " +
			"speed and load, the failures and their times, and the chains and rivals (models of " +
			"other load balancers) to compare. See contrib/examples/herd.toml. The same scenario " +
			"always gives the same results.\n\n" +
			"With a chain, each member's agent has its default settings. It queues requests in an " +
			"overload, and learns the capacity, starting from members.cpus (default: " +
			"members.slots, the true capacity). Set members.capacity to configure the capacity " +
			"instead. Rivals run without overload protection.\n\n" +
			"Rivals:\n" + rivalList(),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "json", Usage: "print the results as JSON"},
			&cli.IntFlag{
				Name: "jobs", Aliases: []string{"j"},
				Usage: "run `N` simulations in parallel, from 1 to 1024",
				Value: runtime.GOMAXPROCS(0), DefaultText: "one per CPU",
			},
		},
		Action: withArgs(1, 1, runSimulate),
	}
}

// rivalList describes the simulator's models of other load balancers, one per line.
func rivalList() (text string) {
	for _, r := range sim.Rivals() {
		text += fmt.Sprintf("  %-13s %s\n", r.Name, r.Doc)
	}
	return text
}

func runSimulate(c *cli.Context) error {
	if n := c.Int("jobs"); n < 1 || n > 1024 {
		return usagef("simulate: --jobs is %d, want a number from 1 to 1024", n)
	}
	file := c.Args().First()
	text, err := readFileLimited(file, sim.MaxSize)
	if err != nil {
		return fmt.Errorf("read the scenario: %w", err)
	}
	s, err := sim.Parse(file, string(text), func(name string) ([]byte, error) {
		if !filepath.IsAbs(name) {
			name = filepath.Join(filepath.Dir(file), name)
		}
		return readFileLimited(name, sim.MaxRecording)
	})
	if err != nil {
		return cmp.Or(config.CheckSyntax(file, text), err)
	}
	for _, w := range s.Warnings {
		fmt.Fprintln(c.App.ErrWriter, "warning:", w)
	}
	progress, done := newProgressPrinter(c.App.ErrWriter)
	report, err := sim.Run(c.Context, s, sim.Options{Workers: c.Int("jobs"), Progress: progress})
	done()
	switch {
	case err != nil:
		return err
	case c.Bool("json"):
		return printJSON(c.App.Writer, report)
	}
	return report.WriteTable(c.App.Writer)
}

// readFileLimited reads a file, and returns an error if it is larger than limit bytes.
func readFileLimited(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err == nil && int64(len(text)) > limit {
		err = fmt.Errorf("%s is too large: keep it below %d bytes", name, limit)
	}
	return text, err
}

const progressInterval = 200 * time.Millisecond

// newProgressPrinter returns functions that draw and erase a progress line, if w is a terminal.
func newProgressPrinter(w io.Writer) (report func(fraction float64), done func()) {
	if !supportsEscapeCodes(w) {
		return nil, func() {}
	}
	begin := time.Now()
	drawn := begin
	report = func(fraction float64) {
		now := time.Now()
		if now.Sub(drawn) < progressInterval {
			return
		}
		drawn = now
		left := ""
		if fraction > 0.02 {
			left = ", " + time.Duration(float64(now.Sub(begin))*(1-fraction)/fraction).Round(time.Second).String() + " left"
		}
		fmt.Fprintf(w, "\r\x1b[K%.0f%% simulated%s", 100*fraction, left)
	}
	return report, func() { fmt.Fprint(w, "\r\x1b[K") }
}
