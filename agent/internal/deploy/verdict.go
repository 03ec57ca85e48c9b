package deploy

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/agent/internal/deploy/farmguard"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/deploy/trial"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/status"
)

const (
	// trialMessage is the channel message that asks a front for its trial.Report.
	trialMessage = "trial"
	// maxTrialReporters limits the fronts that are asked. The busiest come first.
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
	defer d.observed.Store(s)
	d.isObserving.Store(d.observer.Update(s, now))
	if d.IsObserving() {
		d.opt.SetObserver(&d.observer)
	} else {
		d.opt.SetObserver(nil)
	}
}

// IsObserving reports whether any host is being deployed, or has just been.
func (d *Deployer) IsObserving() bool { return d.isObserving.Load() }

// isObserved reports whether this agent's own observer knows the deployment's step.
func (d *Deployer) isObserved(h *deployment) bool {
	s, own := d.observed.Load(), h.Announce()
	if s == nil || s.Node(s.Self) == nil {
		return false
	}
	return slices.ContainsFunc(rollout.ParseBeat(s.Node(s.Self).Deployment).Deployments(),
		func(seen rollout.Deployment) bool { return seen.Scope == own.Scope && seen.Step == own.Step })
}

// runTrial judges the release of a deployment until the round has ended.
func (d *Deployer) runTrial(ctx context.Context, h *deployment, round uint32) {
	began, beat := time.Now(), min(d.opt.Config().Gossip.Interval, time.Second)
	judge, pause := d.newTrialJudge(h, beat), beat/trialPollsPerBeat
	// A front's own report replaces what this agent has seen of its requests.
	received := map[node.ID]trial.Report{}
	othersNeedRepair := false
	d.mu.Lock()
	times := h.times
	h.times = nil
	d.mu.Unlock()
	defer times.Start()()
	var resources resourceMeter
	for d.continuesTrial(h, round) && pace.Sleep(ctx, pause) {
		d.collectTrialReports(ctx, round, received)
		now := time.Now()
		reports := d.observer.Reports(round, now)
		maps.Copy(reports, received)
		situation := d.describeSituation(h, now)
		situation.Elapsed = now.Sub(began)
		// A member that drains for its repair shows no more failures, but has not recovered.
		if othersNeedRepair && d.isPeerAboutToInstall(h) {
			situation.OthersFailAll = true
		}
		farms, _ := d.listFarms(h.farm)
		s := d.opt.Snapshot()
		situation.Speed = trial.CompareSpeed(times.Recording(), resources.measure(s, farms, d.guard.Releases(s), now), now)
		report := trial.Merge(slices.Collect(maps.Values(reports))...)
		judgment := judge.Update(d.trimReport(h, report, situation), situation)
		if judgment.Verdict == rollout.Good && d.isBlamedByStatus(h) {
			judgment.Verdict = rollout.Thin
			judgment.Reason += ", but backhand status blames it for errors"
		}
		if judgment.Verdict == rollout.Bad {
			pause, othersNeedRepair = beat, situation.OthersFailAll
		}

		d.mu.Lock()
		d.applyJudgment(h, round, judgment)
		d.mu.Unlock()
	}
}

// isBlamedByStatus reports whether the status advises a rollback in one of h's farms, for errors
// that are younger than its release. Older ones are what the release repairs. d.mu must not be held.
func (d *Deployer) isBlamedByStatus(h *deployment) bool {
	farms, _ := d.listFarms(h.farm)
	releases, self := d.guard.Releases(d.opt.Snapshot()), d.opt.Config().Node.Name
	return slices.ContainsFunc(d.opt.Verdict().Causes, func(c status.Cause) bool {
		own := slices.IndexFunc(releases, func(r status.Release) bool { return r.Farm == c.Farm && r.Member == self })
		if c.Diagnosis != status.DiagnosisRelease || c.IsSlowness || !c.Until.IsZero() || own < 0 || !slices.Contains(farms, c.Farm) {
			return false
		}
		return slices.ContainsFunc(releases, func(r status.Release) bool {
			isSame := r == releases[own] || (r.Farm == c.Farm && r.Version != "" && r.Version == releases[own].Version)
			return isSame && r.Began.Before(c.Since)
		})
	})
}

// continuesTrial reports whether the round still needs judgments.
func (d *Deployer) continuesTrial(h *deployment, round uint32) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	isOpen := h.TrialRound() == round
	if !isOpen && h.judgedRound == round {
		h.judgedRound = 0 // the round resumes if the next deployment ends before its program
	}
	return isOpen
}

// trimReport removes the pages of the farms that are in maintenance. If the only host was drained,
// it also removes the time before its return, in which no request could show the pages in use.
func (d *Deployer) trimReport(h *deployment, r trial.Report, s trial.Situation) trial.Report {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.IsAlone && !h.Request.InPlace {
		r.Period = min(r.Period, s.Elapsed)
	}
	r.Pages = slices.DeleteFunc(r.Pages, func(p trial.Page) bool { return slices.Contains(h.InMaintenance, p.Farm) })
	return r
}

func (d *Deployer) newTrialJudge(h *deployment, beat time.Duration) *trial.Judge {
	d.mu.Lock()
	defer d.mu.Unlock()
	opt := trial.Options{
		Timeout: cmp.Or(h.Request.VerdictTimeout, trial.DefaultTimeout), Beat: beat, BrokenPages: h.BrokenPages,
		CheckedPages: h.ServedPages, FailsPages: h.FailsPages,
	}
	for _, s := range d.opt.Config().Serve {
		opt.HasPages = opt.HasPages || (h.covers(s.Farm) && d.opt.Pages.HasPages(s.Farm))
		if path, _, _ := strings.Cut(s.Check, "?"); path != "/" {
			opt.HealthPaths = append(opt.HealthPaths, path)
		}
	}
	if h.Verdict == rollout.Bad {
		return trial.ResumeJudge(opt, h.Step == rollout.Failed || h.FailsPages)
	}
	return trial.NewJudge(opt)
}

// describeSituation compares the health checks of this host with those of the other members.
func (d *Deployer) describeSituation(h *deployment, now time.Time) trial.Situation {
	d.mu.Lock()
	defer d.mu.Unlock()
	farms, unhealthy := d.listFarms(h.farm)
	s, failsAlone := trial.Situation{IsAlone: true}, false
	for _, farm := range farms {
		f := d.opt.Snapshot().Farm(farm)
		if f == nil || f.Self == nil { // a reload has just added it
			continue
		}
		others := listReferences(f, now)
		s.IsAlone = s.IsAlone && len(others) == 0
		servesPages := func(m *node.Member) bool { return !failsAllPages(m.Health(now)) }
		s.OthersFailAll = s.OthersFailAll || (len(others) > 0 && !slices.ContainsFunc(others, servesPages))
		if slices.Contains(unhealthy, farm) && h.Requires(farm, farms) && !h.WasClosed(farm) {
			isHealthy := func(m *node.Member) bool { return !farmguard.IsDown(m.Service) }
			s.IsUnhealthy = true
			failsAlone = failsAlone || len(others) == 0 || slices.ContainsFunc(others, isHealthy)
		}
	}
	s.OthersUnhealthy = s.IsUnhealthy && !failsAlone
	return s
}

// isPeerAboutToInstall reports whether another member of h's farms drains for its deployment.
func (d *Deployer) isPeerAboutToInstall(h *deployment) bool {
	drains := func(m *node.Member) bool {
		if m.Self || m.Node == nil {
			return false
		}
		step := rollout.ParseBeat(m.Node.Deployment).For(m.Farm).Step
		return step.Drains() && step.IsBeforeProgram()
	}
	farms, _ := d.listFarms(h.farm)
	return slices.ContainsFunc(farms, func(farm string) bool {
		f := d.opt.Snapshot().Farm(farm)
		return f != nil && slices.ContainsFunc(f.Members, drains)
	})
}

// failsAllPages reports whether a member is of no use to visitors. Health.Pages alone does not show
// that, because one popular page that has always been broken makes it fail.
func failsAllPages(h node.Health) bool {
	isDown := h.Has(node.FaultCheck) && h.Pages != node.HealthWorking
	return h.AllPages || h.FailsMostChecks || isDown
}

// listReferences returns the other members with which a release can be compared, healthy or not.
func listReferences(f *node.Farm, now time.Time) []*node.Member {
	return slices.DeleteFunc(slices.Clone(f.Members), func(m *node.Member) bool {
		if m.Self || m.Node == nil || !cluster.IsLive(m.Node, now) {
			return true
		}
		beat := rollout.ParseBeat(m.Node.Deployment).For(f.Name)
		isWaitingForVerdict := beat.Step == rollout.Draining
		return beat.Verdict == rollout.Bad || (m.IsDraining() && !isWaitingForVerdict)
	})
}

// applyJudgment records and announces j, unless its round has ended. d.mu must be held.
func (d *Deployer) applyJudgment(h *deployment, round uint32, j rollout.Judgment) {
	if d.checkWritable() != nil || h.TrialRound() != round {
		return
	}
	// Requests to the host's other farms say nothing about one that is in maintenance.
	if (j.Verdict == rollout.Good || j.Verdict == rollout.Thin) && len(h.InMaintenance) > 0 {
		j.Verdict = rollout.Thin
		j.Reason += ", but nothing was tested in farm " + rollout.JoinNames(h.InMaintenance)
	}
	if j.Verdict == rollout.Good && h.DeadPages > 0 {
		j.Verdict = rollout.Thin
		j.Reason += ", but the sitemap has no stand-in for a dead entry of check_pages"
	}
	h.RecordJudgment(j)
	d.commitStep()
	log := d.logFor(h)
	switch { // recordEvents logs a bad release
	case j.IsSlow:
		log.Warn("the release is slow", "evidence", j.Reason)
	case j.Verdict == rollout.Good:
		log.Info("the release is good", "evidence", j.Reason)
	case j.Verdict == rollout.Thin:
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
