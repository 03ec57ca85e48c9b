package setup

import (
	"fmt"
	"time"

	"backhand/gossip/doctor"
)

const fixVerdict = "Fix the failed checks, and run 'backhand doctor' again."

// runDoctorChecks prints the report of 'backhand doctor'. Failed checks are not an error, because
// the host is already set up.
func (w *wizard) runDoctorChecks() error {
	const duration = 3 * time.Second
	fmt.Fprintln(w.out, "\n$ backhand doctor --for", duration)
	report, err := w.env.Doctor(w.ctx, w.opt.ConfigPath, duration)
	if err != nil {
		return err
	}
	excusePendingCertificates(report)
	if len(w.runningPeers) == 0 {
		excuseMissingPeers(report, w.config.Origin != "", w.generatedKey, len(w.hosts) > 1)
	} else if len(w.runningPeers) < len(w.hosts)-1 {
		excuseLaterHosts(report)
	}
	return report.WriteText(w.out)
}

// excusePendingCertificates turns missing certificates into a note, because their orders have only
// just begun.
func excusePendingCertificates(report *doctor.Report) {
	for i := range report.Checks {
		if c := &report.Checks[i]; c.Check == "certificates" && c.State == doctor.Fail {
			c.State, report.Verdict = doctor.Note, fixVerdict
			report.Failed--
			if report.Failed == 0 {
				report.Verdict = "The certificates have not arrived yet. Run 'backhand doctor' again in a minute."
			}
		}
	}
}

// excuseLaterHosts turns the silence of some listed peers into a note, which keeps its remedy.
func excuseLaterHosts(report *doctor.Report) {
	for i := range report.Checks {
		if c := &report.Checks[i]; (c.Check == "answers" || c.Check == "addresses") && c.State == doctor.Fail {
			c.State, report.Verdict = doctor.Note, fixVerdict
			report.Failed--
			if report.Failed == 0 {
				report.Verdict = "Some hosts have not joined yet. Run 'backhand doctor' again when all are up."
			}
		}
	}
}

// excuseMissingPeers turns the failures that may only mean "no other host yet" into notes. Only a
// new key proves that this host is the first. Any other may have failed to join, so it keeps the
// diagnosis and the remedy.
func excuseMissingPeers(report *doctor.Report, hasOrigin, hasNewKey, hasOtherHosts bool) {
	failed := report.Failed
	for i := range report.Checks {
		c := &report.Checks[i]
		switch {
		case c.State != doctor.Fail:
			continue
		case c.Check == "peers", c.Check == "answers":
			if hasNewKey {
				c.Text, c.Do = "no other host has joined yet", ""
			}
		case c.Code == doctor.CodeNoMembers && !hasOrigin:
			c.Text, c.Do = "no web server has joined yet", ""
		case c.Check == "addresses" && hasOtherHosts: // DNS may already list them
		default:
			continue
		}
		c.State = doctor.Note
		report.Failed--
	}
	switch {
	case report.Failed == failed:
	case report.Failed > 0:
		report.Verdict = fixVerdict
	case hasNewKey:
		report.Verdict = "This is the first host. Run 'backhand doctor' again when the others are up."
	default:
		report.Verdict = "No other host was found, which is normal on the first host. If others are " +
			"running, this host has NOT joined them: see the notes above, and run 'backhand doctor' again."
	}
}
