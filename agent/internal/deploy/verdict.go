package deploy

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/deploy/trial"
	"backhand/gossip/node"
)

const (
	// trialMessage is the channel message that asks a load balancer for its trial.Report.
	trialMessage = "trial"
	// maxTrialReporters limits the load balancers that are asked. The busiest come first.
	maxTrialReporters = 32
	// trialPollsPerBeat is how often they are asked.
	trialPollsPerBeat  = 4
	trialReportTimeout = time.Second
)

// answerTrialQuery returns the results of the requests that this agent has balanced.
func (d *Deployer) answerTrialQuery(q trial.Query) (trial.Report, error) {
	return d.observer.Reports(q.Round, time.Now())[d.opt.Dir.ID()], nil
}

// observeReleases lets the proxy count requests while a deployment needs that.
func (d *Deployer) observeReleases(s *node.Snapshot, now time.Time) {
	if d.observer.Update(s, now) {
		d.opt.SetObserver(&d.observer)
	} else {
		d.opt.SetObserver(nil)
	}
}

// runTrial judges the release of a deployment until the round has ended.
func (d *Deployer) runTrial(ctx context.Context, h *deployment, round uint32) {
	began := time.Now()
	healthyAt, beat := began, min(d.opt.Config().Gossip.Interval, time.Second)
	// A load balancer's own report replaces what this agent has seen of its requests.
	received := map[node.ID]trial.Report{}
	for isOpen := true; isOpen && component.Sleep(ctx, beat/trialPollsPerBeat); {
		d.collectTrialReports(ctx, round, received)
		now := time.Now()
		reports := d.observer.Reports(round, now)
		maps.Copy(reports, received)
		evidence := trial.Merge(slices.Collect(maps.Values(reports))...)

		d.mu.Lock()
		farms, unhealthy := d.listFarms(h.farm)
		if !slices.ContainsFunc(unhealthy, func(farm string) bool { return h.Requires(farm, farms) }) {
			healthyAt = now
		}
		d.applyJudgment(h, round, trial.Judge(evidence, trial.Progress{
			Elapsed: now.Sub(began), Timeout: cmp.Or(h.Request.VerdictTimeout, trial.DefaultTimeout),
			Beat: beat, UnhealthyFor: now.Sub(healthyAt),
		}))
		isOpen = h.TrialRound() == round
		if !isOpen && h.judgedRound == round {
			h.judgedRound = 0 // the round resumes if the next deployment ends before its program
		}
		d.mu.Unlock()
	}
}

// applyJudgment records and announces j, unless its round has ended. d.mu must be held.
func (d *Deployer) applyJudgment(h *deployment, round uint32, j rollout.Judgment) {
	if d.checkWritable() != nil || h.TrialRound() != round {
		return
	}
	h.RecordJudgment(j)
	d.commitStep()
	log := d.logFor(h)
	switch j.Verdict { // recordEvents logs a bad release
	case rollout.Good:
		log.Info("the release is good", "evidence", j.Reason)
	case rollout.Thin:
		log.Info("the evidence about the release is thin", "evidence", j.Reason)
	}
}

// collectTrialReports updates reports with the answers of the other agents.
func (d *Deployer) collectTrialReports(ctx context.Context, round uint32, reports map[node.ID]trial.Report) {
	now := time.Now()
	peers := slices.DeleteFunc(d.opt.Peers.Callable(), func(n *node.Node) bool { return !cluster.IsLive(n, now) })
	question := cluster.Question[trial.Query]{Type: trialMessage, Body: trial.Query{Round: round}, Timeout: trialReportTimeout}
	for reply := range cluster.Ask[trial.Report](ctx, d.opt.Peers, peers[:min(len(peers), maxTrialReporters)], question) {
		if len(reply.Answer.Pages) > 0 {
			reports[reply.Node.ID] = reply.Answer
		}
	}
}
