package setup

import (
	"fmt"
	"strings"
	"time"

	"backhand/gossip/doctor"
)

// runDoctorChecks prints the report of 'backhand doctor'. Failed checks are not an error, because
// the host is already set up.
func (w *wizard) runDoctorChecks() error {
	const duration = 3 * time.Second
	fmt.Fprintln(w.out, "\n$ backhand doctor --for", duration)
	report, err := w.env.Doctor(w.ctx, w.opt.ConfigPath, duration)
	if err != nil {
		return err
	}
	if !w.hasPeers && !w.opt.HasKeys {
		excuseFirstHost(report, w.config.Origin != "")
	}
	return report.WriteText(w.out)
}

// excuseFirstHost turns the failures that only mean "no other host yet" into notes.
func excuseFirstHost(report *doctor.Report, hasOrigin bool) {
	failed := report.Failed
	for i := range report.Checks {
		c := &report.Checks[i]
		switch {
		case c.State != doctor.Fail:
			continue
		case c.Check == "peers", c.Check == "answers":
			c.Text = "no other host has joined yet"
		case c.Check == "requests" && !hasOrigin && strings.Contains(c.Text, "has no members") &&
			!strings.Contains(c.Text, "also problems"):
			c.Text = "no web server has joined yet"
		default:
			continue
		}
		c.State, c.Do = doctor.Note, ""
		report.Failed--
	}
	switch {
	case report.Failed == failed:
	case report.Failed == 0:
		report.Verdict = "This is the first host. Run 'backhand doctor' again when the others are up."
	default:
		report.Verdict = "Fix the failed checks, and run 'backhand doctor' again."
	}
}
