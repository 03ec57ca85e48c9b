package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"backhand/gossip/doctor"
)

// runDoctorChecks prints the report of 'backhand doctor'. Failed checks are not an error, because
// the host is already set up.
func (s *setupWizard) runDoctorChecks() error {
	fmt.Fprintln(s.w, "\n$ backhand doctor --for 3s")
	var out, errOut bytes.Buffer
	words := []string{"backhand", "doctor", "--for", "3s", "--json", "--config", s.configPath}
	code := run(s.c.Context, words, &out, &errOut)
	var report doctor.Report
	if err := json.Unmarshal(out.Bytes(), &report); err != nil {
		return fmt.Errorf("setup: doctor exited with %d: %s", code, strings.TrimSpace(errOut.String()))
	}
	if !s.hasPeers && !s.c.IsSet("keys") {
		excuseFirstHost(&report, s.config.Origin != "")
	}
	return report.WriteText(s.w)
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
