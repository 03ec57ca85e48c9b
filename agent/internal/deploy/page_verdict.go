package deploy

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/agent/internal/deploy/farmguard"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/deploy/trial"
	"backhand/gossip/node"
)

const (
	// pagesMessage is the channel message that asks a member which of its own check_pages it
	// serves.
	pagesMessage = "pages"
	// peerPagesTimeout leaves time for the answer, within the limit of the channel.
	peerPagesTimeout  = 8 * time.Second
	maxPageReferences = 2 // members that are asked
	maxNamedPages     = 3

	// The pages of a bad release are requested again after quickReview and, if they hang or once
	// rollout.Probation has passed, after slowReview.
	quickReview, slowReview = 5 * time.Second, 30 * time.Second
	// minCleanReviews in a row withdraw the verdict.
	minCleanReviews = 3
)

// pagesQuery and pagesAnswer are part of the protocol.
type (
	pagesQuery struct {
		Farms []string `json:"farms"`
	}
	pagesAnswer struct {
		Works map[uint32]bool `json:"works"` // by pageResult.key
	}
)

func (d *Deployer) answerPagesQuery(q pagesQuery) (pagesAnswer, error) {
	ctx, cancel := context.WithTimeout(context.Background(), peerPagesTimeout)
	defer cancel()
	answer := pagesAnswer{Works: map[uint32]bool{}}
	for _, r := range d.requestPages(ctx, q.Farms) {
		answer.Works[r.key()] = r.works()
	}
	return answer, nil
}

// otherHosts is what the other members of some farms serve.
type otherHosts struct {
	exist      bool
	seemToWork bool            // by their health
	works      map[uint32]bool // on any that has answered; older and announcing agents do not
}

func (d *Deployer) askOtherHosts(ctx context.Context, farms []string) otherHosts {
	others, now := otherHosts{works: map[uint32]bool{}}, time.Now()
	var working, failing []*node.Node
	for _, farm := range farms {
		for _, m := range listReferences(cmp.Or(d.opt.Snapshot().Farm(farm), new(node.Farm)), now) {
			list := &working
			if farmguard.IsDown(m.Service) || m.Health(now).AllPages {
				list = &failing
			}
			if !slices.Contains(*list, m.Node) {
				*list = append(*list, m.Node)
			}
		}
	}
	others.exist, others.seemToWork = len(working)+len(failing) > 0, len(working) > 0
	peers := slices.DeleteFunc(append(working, failing...), func(n *node.Node) bool { return !cluster.IsCallable(n) })
	question := cluster.Question[pagesQuery]{Type: pagesMessage, Body: pagesQuery{farms}, Timeout: peerPagesTimeout + time.Second}
	for reply := range cluster.Ask[pagesAnswer](ctx, d.opt.Peers, peers[:min(len(peers), maxPageReferences)], question) {
		for key, works := range reply.Answer.Works {
			others.works[key] = others.works[key] || works
		}
	}
	return others
}

// serveAny reports whether another host is known to serve one of the pages.
func (o otherHosts) serveAny(pages pageResults) bool {
	return slices.ContainsFunc(pages, func(r pageResult) bool { return o.works[r.key()] })
}

// judgeLostPages returns the verdict on a release that does not serve some of all pages.
func judgeLostPages(all, lost pageResults, others otherHosts) rollout.Judgment {
	j := rollout.Judgment{Verdict: rollout.Bad, Reason: describeLostPages(lost)}
	_, haveAnswered := others.works[lost[0].key()]
	gained := all.filter(func(r pageResult) bool {
		works, isKnown := others.works[r.key()]
		return r.works() && isKnown && !works
	})
	missed := lost.filter(func(r pageResult) bool { return others.works[r.key()] })
	switch {
	case !others.exist:
		j.Reason += " (if a service that it needs is down, this verdict ends when that is back)"
		return j
	case !haveAnswered:
		j.OthersServeMore = others.seemToWork
	case len(gained) > len(missed):
		j.OthersServeLess = true
		j.Reason += "; the other hosts serve even less, so deploy a fix to one of them first"
	case len(missed) == 0:
		j.Reason += trial.OnAllHosts
	default:
		j.OthersServeMore = true
	}
	j.OthersAreNoBetter = !j.OthersServeMore
	return j
}

func describeLostPages(lost pageResults) string {
	lines := lost.describe("")
	if len(lines) > maxNamedPages {
		lines = append(lines[:maxNamedPages], "and more")
	}
	return "it no longer serves pages that worked (" + strings.Join(lines, ", ") + ")"
}

// findPatience returns how long a release may keep failing these pages.
func findPatience(r rollout.Request, lost pageResults) time.Duration {
	isAnswered := func(p pageResult) bool { return rollout.IsApplicationError(p.Status) || !p.IsFailure() }
	switch {
	case slices.ContainsFunc(lost, isAnswered):
		return rollout.WarmUp
	case slices.ContainsFunc(lost, func(p pageResult) bool { return p.hasHealthCheck }):
		return r.ErrorTimeout()
	}
	return max(r.HealthTimeout, r.ErrorTimeout()) // the application may still be starting
}

// tryPages completes a check that has passed by the pages, and rejects a release that keeps failing
// them. began is the start of that check.
func (d *Deployer) tryPages(ctx context.Context, h *deployment, farms []string, began time.Time) {
	d.mu.Lock()
	failingFor := began.Sub(cmp.Or(h.pagesFailSince, began))
	isDue := failingFor >= h.pagesDueAfter
	d.mu.Unlock()
	if !isDue {
		return
	}
	var others otherHosts
	if failingFor >= rollout.WarmUp { // first, or an outage that ends in between would seem to be ours
		others = d.askOtherHosts(ctx, farms)
	}
	all := d.requestPages(ctx, farms)

	d.mu.Lock()
	defer d.mu.Unlock()
	check, lost := rollout.Check{ServedPages: len(all.filter(pageResult.isServed))}, all.findLost(h.Pages)
	if len(lost) > 0 {
		check.PageProblem, check.Status = describeLostPages(lost), lost[0].Status
	}
	if ctx.Err() != nil || d.checkWritable() != nil || !h.RecordCheck(began, check) {
		return
	}
	h.reportPages(all.describe("after: "))
	h.InMaintenance = slices.DeleteFunc(slices.Clone(h.InMaintenance), func(farm string) bool {
		return slices.ContainsFunc(all.ofFarm(farm), pageResult.works)
	})
	for _, farm := range h.InMaintenance {
		h.reportPages([]string{"farm " + farm + " is in maintenance as before, so its pages were not tested"})
	}
	if len(lost) == 0 {
		return
	}
	h.pagesFailSince = cmp.Or(h.pagesFailSince, began)
	j, patience := judgeLostPages(all, lost, others), findPatience(h.Request, lost)
	mayBeShared := others.exist && !others.serveAny(lost) && !j.OthersServeLess
	if mayBeShared {
		patience = max(patience, h.Request.VerdictTimeout, trial.DefaultTimeout)
	}
	// Each request that hangs keeps a worker, which the other pages and the health check need.
	if slices.ContainsFunc(lost, pageResult.hangs) {
		h.pagesDueAfter = min(failingFor+slowReview, patience)
	}
	if failingFor >= patience {
		h.IsProvenBad = others.serveAny(lost)
		h.RejectPages(j, time.Now())
		d.commitStep()
	}
}

// reviewPages keeps comparing a release that tryPages has rejected with the other hosts, until the
// round has ended. Unless those served its pages, it withdraws the verdict once they work again.
func (d *Deployer) reviewPages(ctx context.Context, h *deployment, round uint32) {
	began, pause, cleanReviews := time.Now(), quickReview, 0
	for component.Sleep(ctx, pause) && d.continuesTrial(h, round) {
		farms, _ := d.listFarms(h.farm)
		others := d.askOtherHosts(ctx, farms)
		all := d.requestPages(ctx, farms)

		d.mu.Lock()
		lost := all.findLost(h.Pages)
		cleanReviews++
		if len(lost) > 0 || !slices.ContainsFunc(all, pageResult.works) {
			cleanReviews = 0
		}
		isCurrent := ctx.Err() == nil && d.checkWritable() == nil && h.TrialRound() == round
		isRepaired := cleanReviews >= minCleanReviews && !h.IsProvenBad && !h.IsActive()
		if isCurrent && isRepaired {
			h.AcceptPages(len(all.filter(pageResult.isServed)), time.Now())
			d.commitStep()
		} else if isCurrent && len(lost) > 0 {
			d.applyJudgment(h, round, judgeLostPages(all, lost, others))
		}
		d.mu.Unlock()

		pause = quickReview
		if slices.ContainsFunc(lost, pageResult.hangs) || time.Since(began) > rollout.Probation {
			pause = slowReview
		}
	}
}
