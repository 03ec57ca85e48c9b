package setup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/gossip/doctor"
)

const fixVerdict = "Fix the failed checks, and run 'backhand doctor' again."

// runDoctorChecks prints the report of 'backhand doctor'. A failed check is an error only if the
// cluster rejects this host, because the host is already set up.
func (w *wizard) runDoctorChecks() error {
	const duration = 3 * time.Second
	fmt.Fprintln(w.out, "\n$ backhand doctor --for", duration)
	report, err := w.env.Doctor(w.ctx, w.opt.ConfigPath, duration)
	if err != nil {
		return err
	}
	excusePendingCertificates(report)
	if w.config.Origin == "" {
		excuseMissingMembers(report)
	}
	if len(w.runningPeers) == 0 {
		excuseMissingPeers(report, w.generatedKey, len(w.hosts) > 1)
	} else if len(w.runningPeers) < len(w.hosts)-1 {
		excuseLaterHosts(report)
	}
	shown := *report
	if w.moveApproved { // it has printed enough
		shown.Checks = slices.DeleteFunc(slices.Clone(report.Checks), func(c doctor.Result) bool { return c.State != doctor.Fail && c.State != doctor.Note })
	}
	if err := shown.WriteText(w.out); err != nil {
		return err
	}
	return w.checkAccepted(report)
}

// checkAccepted returns an error if other agents run, but exchange no beats with this one. A
// front with a new key may be the first host of another cluster on the same network.
func (w *wizard) checkAccepted(report *doctor.Report) error {
	for _, c := range report.Checks {
		isRejection := c.Check == "keys" || (c.Check == "cluster" && !w.generatedKey) || c.Check == "hears"
		hasJoined := slices.ContainsFunc(report.Checks, func(c doctor.Result) bool { return c.Check == "hears" && c.State == doctor.OK })
		if c.State == doctor.Fail && isRejection && !hasJoined && !(w.generatedKey && w.config.Balancer) {
			return fmt.Errorf("setup: wrote the files, but this host has not joined the cluster: fix the check %q above, "+
				"or remove %s and repeat the command that setup has printed on the first host",
				c.Check, strings.Join(append([]string{w.opt.ConfigPath}, w.config.SecretFiles()...), " and "))
		}
	}
	return nil
}

// excuse turns the failed checks that apply into notes. verdict is for a report without others.
func excuse(report *doctor.Report, verdict string, applies func(*doctor.Result) bool) {
	for i := range report.Checks {
		if c := &report.Checks[i]; c.State == doctor.Fail && applies(c) {
			c.State, report.Verdict = doctor.Note, fixVerdict
			report.Failed--
			if report.Failed == 0 {
				report.Verdict = verdict
			}
		}
	}
}

// excuseMissingMembers is for a front, which may be set up before its web servers.
func excuseMissingMembers(report *doctor.Report) {
	excuse(report, "No web server has joined yet. Run 'backhand doctor' again when they are up.", func(c *doctor.Result) bool {
		if c.Code == doctor.CodeNoMembers {
			c.Text, c.Do = "no web server has joined yet", ""
		}
		return c.Code == doctor.CodeNoMembers
	})
}

// excusePendingCertificates turns missing certificates into a note, because their orders have only
// just begun.
func excusePendingCertificates(report *doctor.Report) {
	const verdict = "The certificates have not arrived yet. Run 'backhand doctor' again in a minute."
	excuse(report, verdict, func(c *doctor.Result) bool { return c.Check == "certificates" })
}

// excuseLaterHosts turns the silence of some listed peers into a note, which keeps its remedy.
func excuseLaterHosts(report *doctor.Report) {
	const verdict = "Some hosts have not joined yet. Run 'backhand doctor' again when all are up."
	excuse(report, verdict, func(c *doctor.Result) bool { return c.Check == "answers" || c.Check == "addresses" })
}

// excuseMissingPeers turns the failures that may only mean "no other host yet" into notes. Only a
// new key proves that this host is the first. Any other may have failed to join, so it keeps the
// diagnosis and the remedy.
func excuseMissingPeers(report *doctor.Report, hasNewKey, hasOtherHosts bool) {
	verdict := "No other host was found, which is normal on the first host. If others are " +
		"running, this host has NOT joined them: see the notes above, and run 'backhand doctor' again."
	if hasNewKey {
		verdict = "This is the first host. Run 'backhand doctor' again when the others are up."
	}
	excuse(report, verdict, func(c *doctor.Result) bool {
		isAboutPeers := c.Check == "peers" || c.Check == "answers"
		if isAboutPeers && hasNewKey {
			c.Text, c.Do = "no other host has joined yet", ""
		}
		return isAboutPeers || (c.Check == "addresses" && hasOtherHosts) // DNS may already list them
	})
}
