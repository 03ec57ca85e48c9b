package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/gossip/text/human"
)

// Nagios plugin exit codes.
const (
	nagiosOK       = 0
	nagiosWarning  = 1
	nagiosCritical = 2
	nagiosUnknown  = 3
)

const maxUnhealthyThreshold = 1_000_000

const monitorCommandName = "monitor"

// monitorCommand replaces mod_athena's ath_monitor.sh, which also alerted on down and out members.
func monitorCommand() *cli.Command {
	return &cli.Command{
		Name: monitorCommandName, Usage: "check farms as a Nagios plugin", ArgsUsage: "[FARM...]",
		Description: "Queries an engine for the given farms, or for all farms. Prints a summary " +
			"line with performance data, then one line per problem.\n\n" +
			"A member is sick if it is down, out (its statistics have stopped) or otherwise " +
			"ineligible. Members that are off or draining do not count, nor do members of a farm " +
			"that is off. A farm is critical if it is down or has no eligible member, unless all " +
			"its members are off or draining. A dead node, unlike a static server, leaves the " +
			"farm after an hour and stops raising alerts.\n\n" +
			"Exit codes: 0 OK; 1 WARNING; 2 CRITICAL; 3 UNKNOWN (the engine does not respond, or " +
			"usage error).",
		Flags: athenaFlagsWithConfig(longConfigFlag(), // -c means --critical in Nagios plugins
			&cli.IntFlag{
				Name: "warning", Aliases: []string{"w"},
				Usage: "report WARNING if a farm has more than `N` sick members",
			},
			&cli.IntFlag{
				Name: "critical", Aliases: []string{"c"},
				Usage:       "report CRITICAL if a farm has more than `N` sick members",
				DefaultText: "same as --warning",
			},
		),
		Action: withArgs(0, maxBalanceCount, runMonitor),
	}
}

// thresholds holds the numbers of unhealthy members that a farm may have before each alert level.
type thresholds struct{ warning, critical int }

func runMonitor(c *cli.Context) error {
	limit := thresholds{c.Int("warning"), c.Int("critical")}
	for _, flag := range []string{"warning", "critical"} {
		if n := c.Int(flag); n < 0 || n > maxUnhealthyThreshold {
			return usagef("monitor: --%s is %d, want a number from 0 to %d", flag, n, maxUnhealthyThreshold)
		}
	}
	if !c.IsSet("critical") {
		limit.critical = limit.warning
	}
	if limit.warning > limit.critical {
		return usagef("monitor: --warning is %d and --critical %d: want the first to be reached first", limit.warning, limit.critical)
	}
	e, err := athenaClientFromFlags(c)
	if err != nil {
		return err
	}
	state, err := e.fetchState(c.Context)
	if err != nil {
		return err
	}
	r, err := buildMonitorReport(state, c.Args().Slice(), limit)
	if err != nil {
		return err
	}
	r.write(c.App.Writer)
	if r.worstLevel == nagiosOK {
		return nil
	}
	return exitCode(r.worstLevel)
}

// isMonitorCommand reports whether args run monitor, which reports all its failures as UNKNOWN.
func isMonitorCommand(args []string) bool { return len(args) > 1 && args[1] == monitorCommandName }

// reportMonitorError prints err as UNKNOWN. w must be standard output, which is all Nagios reads.
func reportMonitorError(w io.Writer, err error) int {
	text, _, _ := strings.Cut(strings.TrimSpace(err.Error()), "\n")
	fmt.Fprintf(w, "BACKHAND UNKNOWN - %s\n", sanitizeNagiosText(text))
	return nagiosUnknown
}

// sanitizeNagiosText makes s printable and replaces |, which would start performance data.
func sanitizeNagiosText(s string) string { return strings.ReplaceAll(sanitizeRemoteText(s), "|", "/") }

// athenaState is the state of all farms and members, as reported by the Athena API.
type athenaState struct {
	Farms   []farmState   `json:"farms"`
	Members []memberState `json:"physicals"`
}

type farmState struct {
	Name   string `json:"name"`
	State  string `json:"state"`  // on or off
	Health string `json:"health"` // up or down
	Reason string `json:"why"`
}

type memberState struct {
	Name     string `json:"name"`
	Farm     string `json:"farm"`
	State    string `json:"state"`   // on, off or drain
	Health   string `json:"health"`  // up or down
	Updates  string `json:"updates"` // in or out
	Eligible bool   `json:"fit"`
	Reason   string `json:"why"`
}

// fetchState gets all farms and members in one request, so that they are consistent.
func (c *athenaClient) fetchState(ctx context.Context) (s athenaState, err error) {
	r, err := c.get(ctx, "status/debug")
	if err == nil {
		err = c.decodeReply(r, &s)
	}
	if err == nil && s.Farms == nil {
		err = fmt.Errorf("the engine at %s lists no farms, and may run another version", c.baseURL)
	}
	return s, err
}

type monitorReport struct {
	worstLevel int // the Nagios exit code
	farms      []farmReport
	problems   []string // one output line each
}

type farmReport struct {
	name                                       string
	members, eligible, unhealthy, outOfService int // out of service: off or draining
	disabled                                   bool
	thresholds                                 thresholds
}

// buildMonitorReport evaluates the named farms, or all farms if farmNames is empty.
func buildMonitorReport(s athenaState, farmNames []string, limit thresholds) (*monitorReport, error) {
	r := &monitorReport{}
	var known []string
	for i := range s.Farms {
		f := &s.Farms[i]
		known = append(known, f.Name)
		if len(farmNames) == 0 || slices.Contains(farmNames, f.Name) {
			r.addFarm(f, s.Members, limit)
		}
	}
	for _, name := range farmNames {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("there is no farm %q; known: %s", name, strings.Join(known, ", "))
		}
	}
	if len(known) == 0 {
		return nil, errors.New("the engine knows no farm: there is nothing to check")
	}
	return r, nil
}

// addFarm evaluates a farm and its members. A farm that an operator turned off raises no alert.
func (r *monitorReport) addFarm(f *farmState, members []memberState, limit thresholds) {
	farm := farmReport{name: f.Name, disabled: f.State == "off", thresholds: limit}
	var unhealthy []string
	for i := range members {
		m := &members[i]
		if m.Farm != f.Name {
			continue
		}
		farm.members++
		if m.Eligible {
			farm.eligible++
		}
		if m.State != "on" {
			farm.outOfService++
			continue
		}
		if problem := m.describeProblem(f.Health == "down"); problem != "" && !farm.disabled {
			farm.unhealthy++
			unhealthy = append(unhealthy, fmt.Sprintf("%s of farm %s %s", m.Name, f.Name, problem))
		}
	}
	level := farm.nagiosLevel()
	for _, line := range unhealthy {
		r.addProblem(level, line)
	}
	switch {
	case farm.disabled:
	case f.Health == "down":
		r.addProblem(nagiosCritical, fmt.Sprintf("farm %s is down%s", f.Name, reasonSuffix(f.Reason, "down")))
	case farm.allOutOfService():
		r.problems = append(r.problems, fmt.Sprintf("all off: farm %s, of which %s", f.Name, describeOutOfService(farm.members)))
	case farm.eligible == 0:
		r.addProblem(nagiosCritical, fmt.Sprintf("farm %s has nobody who can be chosen, of %s", f.Name, human.Plural(farm.members, "member")))
	}
	r.farms = append(r.farms, farm)
}

// allOutOfService reports whether operators have turned off or drained all members of the farm.
func (farm *farmReport) allOutOfService() bool {
	return farm.members > 0 && farm.outOfService == farm.members
}

func describeOutOfService(members int) string {
	if members == 1 {
		return "the only member is off or drains"
	}
	return fmt.Sprintf("all %d members are off or drain", members)
}

// describeProblem describes why an in-service member is unhealthy, or returns "". While its farm is
// down, no member is eligible, so being ineligible is not a problem of the member.
func (m *memberState) describeProblem(farmDown bool) string {
	switch {
	case m.Health == "down":
		return "is down" + reasonSuffix(m.Reason, "down")
	case m.Updates == "out":
		return "is out: " + cmp.Or(strings.TrimPrefix(reasonSuffix(m.Reason, "out"), ": "), "no statistics come")
	case !m.Eligible && !farmDown:
		return "cannot be chosen" + reasonSuffix(m.Reason, "")
	}
	return ""
}

// reasonSuffix returns ": reason" without a leading repetition of state, or "" if nothing remains.
func reasonSuffix(reason, state string) string {
	reason = strings.TrimPrefix(reason, state+": ")
	if reason == "" || reason == state {
		return ""
	}
	return ": " + reason
}

// nagiosLevel compares the number of unhealthy members with the thresholds.
func (farm *farmReport) nagiosLevel() int {
	switch {
	case farm.unhealthy > farm.thresholds.critical:
		return nagiosCritical
	case farm.unhealthy > farm.thresholds.warning:
		return nagiosWarning
	}
	return nagiosOK
}

// addProblem records a problem. One within the thresholds is listed but does not raise the level.
func (r *monitorReport) addProblem(level int, line string) {
	r.worstLevel = max(r.worstLevel, level)
	word := "tolerated"
	if level != nagiosOK {
		word = nagiosLevelName(level)
	}
	r.problems = append(r.problems, word+": "+line)
}

func nagiosLevelName(level int) string {
	return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[level]
}

// write prints the report. The first line has the summary and, after a |, the performance data.
func (r *monitorReport) write(w io.Writer) {
	var members, eligible, unhealthy, outOfService, off int
	var data []string
	for _, f := range r.farms {
		members = members + f.members
		eligible = eligible + f.eligible
		unhealthy = unhealthy + f.unhealthy
		outOfService = outOfService + f.outOfService
		if f.disabled {
			off++
		}
		data = append(data, f.perfData()...)
	}
	text := fmt.Sprintf("%s, %d of %s can be chosen", human.Plural(len(r.farms), "farm"), eligible, human.Plural(members, "member"))
	if off > 0 {
		text += fmt.Sprintf(", %s off", human.Plural(off, "farm"))
	}
	if outOfService > 0 {
		text += fmt.Sprintf(", %d off or draining", outOfService)
	}
	if unhealthy > 0 {
		text += fmt.Sprintf(", %d sick", unhealthy)
	}
	fmt.Fprintf(w, "BACKHAND %s - %s", nagiosLevelName(r.worstLevel), text)
	if len(data) > 0 {
		fmt.Fprintf(w, " | %s", strings.Join(data, " "))
	}
	fmt.Fprintln(w)
	for _, line := range r.problems {
		fmt.Fprintln(w, sanitizeNagiosText(line))
	}
}

// perfData returns a farm's Nagios performance data: 'label'=value;warning;critical;min;max.
func (f *farmReport) perfData() []string {
	name := strings.NewReplacer("'", "_", "=", "_").Replace(sanitizeNagiosText(f.name))
	return []string{
		fmt.Sprintf("'%s fit'=%d;;;0;%d", name, f.eligible, f.members),
		fmt.Sprintf("'%s sick'=%d;%d;%d;0;%d", name, f.unhealthy, f.thresholds.warning, f.thresholds.critical, f.members),
	}
}
