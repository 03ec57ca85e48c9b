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
)

// Exit codes of plugins of Nagios.
const (
	nagiosOK       = 0
	nagiosWarning  = 1
	nagiosCritical = 2
	nagiosUnknown  = 3
)

// maxSick bounds the thresholds.
const maxSick = 1_000_000

const monitorName = "monitor"

// monitorCommand is what mod_athena's ath_monitor.sh was for: it alarmed on down and on out. Codes and output are Nagios'.
func monitorCommand() *cli.Command {
	return &cli.Command{
		Name: monitorName, Usage: "check farms as a Nagios plugin", ArgsUsage: "[FARM...]",
		Description: "Queries an engine for the given farms, or for all farms. Prints a summary " +
			"line with performance data, then one line per problem.\n\n" +
			"A member counts as sick if it is down, is out (its statistics have stopped), or is " +
			"ineligible for another reason. Members that are off or draining do not count, nor " +
			"do members of a farm that is off. A farm is critical if it is down or has no " +
			"eligible member, unless all its members are off or draining. A node that has been " +
			"dead for an hour leaves the farm and no longer raises an alert. A physical (static " +
			"server) stays.\n\n" +
			"Exit codes: 0 OK; 1 WARNING; 2 CRITICAL; 3 UNKNOWN (the engine does not respond, or " +
			"usage error).",
		Flags: engineFlagsWith(longConfigFlag(), // -c is --critical, as in all plugins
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
		Action: withArgs(0, maxWanted, monitor),
	}
}

// thresholds are how many members of a farm may be sick.
type thresholds struct{ warning, critical int }

func monitor(c *cli.Context) error {
	limit := thresholds{c.Int("warning"), c.Int("critical")}
	for _, flag := range []string{"warning", "critical"} {
		if n := c.Int(flag); n < 0 || n > maxSick {
			return usagef("monitor: --%s is %d, want a number from 0 to %d", flag, n, maxSick)
		}
	}
	if !c.IsSet("critical") {
		limit.critical = limit.warning
	}
	if limit.warning > limit.critical {
		return usagef("monitor: --warning is %d and --critical %d: want the first to be reached first", limit.warning, limit.critical)
	}
	e, err := engineOf(c)
	if err != nil {
		return err
	}
	seen, err := e.state(c.Context)
	if err != nil {
		return err
	}
	r, err := judge(seen, c.Args().Slice(), limit)
	if err != nil {
		return err
	}
	r.write(c.App.Writer)
	if r.worst == nagiosOK {
		return nil
	}
	return exitCode(r.worst)
}

// isMonitor reports whether a command line is one of monitor, all of whose failures are UNKNOWN.
func isMonitor(args []string) bool { return len(args) > 1 && args[1] == monitorName }

// monitorFailed says on w why nothing is known: Nagios reads only that.
func monitorFailed(w io.Writer, err error) int {
	text, _, _ := strings.Cut(strings.TrimSpace(err.Error()), "\n")
	fmt.Fprintf(w, "BACKHAND UNKNOWN - %s\n", plain(text))
	return nagiosUnknown
}

// plain is a text in which nothing begins performance data.
func plain(s string) string { return strings.ReplaceAll(shown(s), "|", "/") }

// engineState is what an engine tells of farms and their members.
type engineState struct {
	Farms   []farmState `json:"farms"`
	Members []physState `json:"physicals"`
}

type farmState struct {
	Name   string `json:"name"`
	State  string `json:"state"`  // on or off
	Health string `json:"health"` // up or down
	Why    string `json:"why"`
}

type physState struct {
	Name    string `json:"name"`
	Farm    string `json:"farm"`
	State   string `json:"state"`   // on, off or drain
	Health  string `json:"health"`  // up or down
	Updates string `json:"updates"` // in or out
	Fit     bool   `json:"fit"`
	Why     string `json:"why"`
}

// state asks for all farms and members at once, so that they are of one moment.
func (e *engine) state(ctx context.Context) (s engineState, err error) {
	r, err := e.get(ctx, "status/debug")
	if err == nil {
		err = e.decode(r, &s)
	}
	if err == nil && s.Farms == nil {
		err = fmt.Errorf("the engine at %s tells of no farms; is it of another version?", e.url)
	}
	return s, err
}

// report is what the monitor says.
type report struct {
	worst int // exit code
	farms []farmReport
	lines []string // of what is sick
}

// farmReport counts the members of a farm.
type farmReport struct {
	name                     string
	members, fit, sick, away int // away are off, or drain
	off                      bool
	limit                    thresholds
}

// judge finds out what is sick in these farms, or in all if none is named.
func judge(s engineState, wanted []string, limit thresholds) (*report, error) {
	r := &report{}
	var known []string
	for i := range s.Farms {
		f := &s.Farms[i]
		known = append(known, f.Name)
		if len(wanted) == 0 || slices.Contains(wanted, f.Name) {
			r.judgeFarm(f, s.Members, limit)
		}
	}
	for _, name := range wanted {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("there is no farm %q; known: %s", name, strings.Join(known, ", "))
		}
	}
	if len(known) == 0 {
		return nil, errors.New("the engine knows no farm: there is nothing to check")
	}
	return r, nil
}

// judgeFarm adds a farm and its members. Nothing of one that is off is sick: operators want it so.
func (r *report) judgeFarm(f *farmState, members []physState, limit thresholds) {
	of := farmReport{name: f.Name, off: f.State == "off", limit: limit}
	var sick []string
	for i := range members {
		m := &members[i]
		if m.Farm != f.Name {
			continue
		}
		of.members++
		if m.Fit {
			of.fit++
		}
		if m.State != "on" {
			of.away++
			continue
		}
		if what := m.sickness(f.Health == "down"); what != "" && !of.off {
			of.sick++
			sick = append(sick, fmt.Sprintf("%s of farm %s %s", m.Name, f.Name, what))
		}
	}
	level := of.level()
	for _, line := range sick {
		r.add(level, line)
	}
	switch {
	case of.off:
	case f.Health == "down":
		r.add(nagiosCritical, fmt.Sprintf("farm %s is down%s", f.Name, because(f.Why, "down")))
	case of.allAway():
		r.lines = append(r.lines, fmt.Sprintf("all off: farm %s, of which %s", f.Name, areAway(of.members)))
	case of.fit == 0:
		r.add(nagiosCritical, fmt.Sprintf("farm %s has nobody who can be chosen, of %s", f.Name, count(of.members, "member")))
	}
	r.farms = append(r.farms, of)
}

// allAway reports whether operators have taken all members of a farm out of service, which is as they want it.
func (of *farmReport) allAway() bool { return of.members > 0 && of.away == of.members }

func areAway(members int) string {
	if members == 1 {
		return "the only member is off or drains"
	}
	return fmt.Sprintf("all %d members are off or drain", members)
}

// sickness returns what ails a member that operators want to be there; "" if nothing does. While its farm is down nobody can be
// chosen, and that says nothing about it.
func (m *physState) sickness(farmDown bool) string {
	switch {
	case m.Health == "down":
		return "is down" + because(m.Why, "down")
	case m.Updates == "out":
		return "is out: " + cmp.Or(strings.TrimPrefix(because(m.Why, "out"), ": "), "no statistics come")
	case !m.Fit && !farmDown:
		return "cannot be chosen" + because(m.Why, "")
	}
	return ""
}

// because returns a reason behind a colon; "" if there is none but the word that was said already, as in "down: disk full".
func because(why, said string) string {
	if why = strings.TrimPrefix(why, said+": "); why == "" || why == said {
		return ""
	}
	return ": " + why
}

// level is how bad it is that so many members are sick.
func (of *farmReport) level() int {
	switch {
	case of.sick > of.limit.critical:
		return nagiosCritical
	case of.sick > of.limit.warning:
		return nagiosWarning
	}
	return nagiosOK
}

// add notes something that is sick; what the thresholds allow is told and changes nothing.
func (r *report) add(level int, line string) {
	r.worst = max(r.worst, level)
	word := "tolerated"
	if level != nagiosOK {
		word = levelWord(level)
	}
	r.lines = append(r.lines, word+": "+line)
}

func levelWord(level int) string {
	return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[level]
}

// write prints the report: the first line is what Nagios shows, with performance data behind a bar.
func (r *report) write(w io.Writer) {
	var members, fit, sick, away, off int
	var data []string
	for _, f := range r.farms {
		members, fit, sick, away = members+f.members, fit+f.fit, sick+f.sick, away+f.away
		if f.off {
			off++
		}
		data = append(data, f.data()...)
	}
	text := fmt.Sprintf("%s, %d of %s can be chosen", count(len(r.farms), "farm"), fit, count(members, "member"))
	if off > 0 {
		text += fmt.Sprintf(", %s off", count(off, "farm"))
	}
	if away > 0 {
		text += fmt.Sprintf(", %d off or draining", away)
	}
	if sick > 0 {
		text += fmt.Sprintf(", %d sick", sick)
	}
	fmt.Fprintf(w, "BACKHAND %s - %s", levelWord(r.worst), text)
	if len(data) > 0 {
		fmt.Fprintf(w, " | %s", strings.Join(data, " "))
	}
	fmt.Fprintln(w)
	for _, line := range r.lines {
		fmt.Fprintln(w, plain(line))
	}
}

// data returns the performance data of a farm: 'label'=value;warning;critical;least;most.
func (f *farmReport) data() []string {
	name := strings.NewReplacer("'", "_", "=", "_").Replace(plain(f.name))
	return []string{
		fmt.Sprintf("'%s fit'=%d;;;0;%d", name, f.fit, f.members),
		fmt.Sprintf("'%s sick'=%d;%d;%d;0;%d", name, f.sick, f.limit.warning, f.limit.critical, f.members),
	}
}

// count writes a number of things.
func count(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
