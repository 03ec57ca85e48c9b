package deploy

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/deploy/trial"
)

const maxNamedPages = 3

func describeLostPages(lost pageResults) string {
	lines := lost.describe("")
	if len(lines) > maxNamedPages {
		lines = append(lines[:maxNamedPages], "and more")
	}
	return "it no longer serves pages that worked (" + strings.Join(lines, ", ") + ")"
}

// findPatience returns how long a release may keep failing these pages. While no visitor gets it,
// that allows for a short outage of a service that all hosts need.
func findPatience(r rollout.Request, lost pageResults) time.Duration {
	least := rollout.WarmUp
	if !r.InPlace {
		least = max(r.VerdictTimeout, trial.DefaultTimeout)
	}
	isAnswered := func(p pageResult) bool { return rollout.IsApplicationError(p.Status) || !p.IsError() }
	switch {
	case slices.ContainsFunc(lost, isAnswered):
		return least
	case slices.ContainsFunc(lost, func(p pageResult) bool { return p.hasHealthCheck }):
		return max(least, r.ErrorTimeout())
	}
	return max(least, r.HealthTimeout) // the application may still be starting
}

// tryPages completes a check that has passed by the pages, and rejects a release that keeps failing
// them. began is the start of that check, and before has the pages from before the program.
func (d *Deployer) tryPages(ctx context.Context, h *deployment, farms []string, before []rollout.Page, began time.Time) {
	all := d.requestPages(ctx, farms, before)
	check, lost := rollout.Check{ServedPages: all.countTested()}, all.filter(pageResult.IsFault)
	if len(lost) > 0 {
		check.PageProblem, check.Status = describeLostPages(lost), lost[0].Status
	}
	situation := d.describeSituation(h, time.Now())

	d.mu.Lock()
	defer d.mu.Unlock()
	if cmp.Or(ctx.Err(), d.checkWritable()) != nil || !h.RecordCheck(began, check) {
		return
	}
	h.reportPages(all.describe("after: "))
	h.InMaintenance = slices.DeleteFunc(slices.Clone(h.InMaintenance), func(farm string) bool {
		return slices.ContainsFunc(all.ofFarm(farm), pageResult.IsServed)
	})
	for _, farm := range h.InMaintenance {
		h.reportPages([]string{"farm " + farm + " is in maintenance as before, so its pages were not tested"})
	}
	if len(lost) == 0 {
		return
	}
	h.pagesFailSince = cmp.Or(h.pagesFailSince, began)
	if began.Sub(h.pagesFailSince) < findPatience(h.Request, lost) {
		return
	}
	j := rollout.Judgment{Verdict: rollout.Bad, Reason: check.PageProblem, OthersServeMore: !situation.IsAlone}
	if situation.OthersFailAll {
		j.Reason, j.OthersServeMore = j.Reason+trial.OnAllHosts, false
	}
	h.RejectPages(j, time.Now())
	d.commitStep()
}
