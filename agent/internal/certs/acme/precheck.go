package acme

import (
	"context"
	"crypto/rand"
	"time"

	"backhand/agent/internal/failover/outside"
	"backhand/gossip/finding"
)

const (
	// precheckTokenPrefix marks the tokens that every node responds to, even if it expects no
	// order.
	precheckTokenPrefix = "backhand-test-"
	// maxPrecheckHold bounds the harm of a precheck that fails wrongly: an order is placed anyway
	// at this interval, or more often for a short-lived certificate.
	maxPrecheckHold = time.Hour
	// A precheck is repeated after a tenth of the time since its outcome changed, within these
	// limits.
	minPrecheckInterval, maxPrecheckInterval = 5 * time.Second, 2 * time.Minute
	precheckDivisor                          = 10
	maxPrecheckFindings                      = 5
)

// precheck is the test of an http-01 challenge at the published addresses, before an order is
// spent.
type precheck struct {
	outside.ChallengeResult
	since time.Time // the outcome has not changed
	next  time.Time // zero until the first result, and again after a reload
}

// needsPrecheck reports whether a new order for name will use port 80. r may be nil.
func (s *activeSettings) needsPrecheck(name string, r *record) bool {
	return s.Precheck != nil && s.keys != nil && r != nil && !s.usesDNS[name] && !r.attempts.hasOrder() &&
		!time.Now().Before(r.renewalTime())
}

// heldUntil returns when an order is placed although the precheck fails, or the zero time.
func (r *record) heldUntil() time.Time {
	if r.precheck.Outcome != outside.Failed {
		return time.Time{}
	}
	since, hold := r.precheck.since, maxPrecheckHold
	if n := len(r.attempts.Orders); n > 0 {
		since = later(since, r.attempts.Orders[n-1])
	}
	if c := r.current(); c != nil {
		hold = min(hold, c.lifetime()/24)
	}
	return since.Add(hold)
}

// waitsForPrecheck reports whether the due order for name must wait. m.mu must be held.
func (s *activeSettings) waitsForPrecheck(name string, r *record, now time.Time) bool {
	if !s.needsPrecheck(name, r) {
		return false
	}
	if now.Before(r.heldUntil()) {
		r.dueSince = now // otherwise it would be every node's turn when the precheck passes
		return true
	}
	return r.precheck.next.IsZero()
}

// runPrechecks runs the prechecks that are due. It runs apart from the orders, so that names that
// fail delay no others. The checker limits the rate.
func (m *Manager) runPrechecks(ctx context.Context) {
	s := m.settings.Load()
	for _, name := range s.Names {
		m.mu.Lock()
		r := m.records[name]
		isDue := s.needsPrecheck(name, r) && !time.Now().Before(r.precheck.next)
		m.mu.Unlock()
		if !isDue {
			continue
		}
		token := precheckTokenPrefix + rand.Text()
		result := s.Precheck(ctx, name, token, token+"."+s.keys.thumbprint)
		if ctx.Err() != nil || m.settings.Load() != s {
			return
		}
		m.mu.Lock()
		r.recordPrecheck(result, time.Now())
		m.mu.Unlock()
	}
}

// recordPrecheck stores a result. Once the cause of failed orders is gone, their backoff ends.
func (r *record) recordPrecheck(result outside.ChallengeResult, now time.Time) {
	p := &r.precheck
	if result.Outcome != p.Outcome {
		hasRecovered := result.Outcome == outside.Passed && !p.since.IsZero()
		r.retryNow = r.retryNow || (hasRecovered && r.attempts.Failures > 0)
		p.since = now
	}
	p.ChallengeResult = result
	p.next = now.Add(min(max(now.Sub(p.since)/precheckDivisor, minPrecheckInterval), maxPrecheckInterval))
}

// precheckFindings names the addresses that hold up orders, or that may be why orders have failed.
// m.mu must be held.
func (m *Manager) precheckFindings(s *activeSettings) (all []finding.Finding) {
	const remedy = "point the name only at running fronts, and open port 80; the agent then orders by itself"
	for _, name := range s.Names {
		r := m.records[name]
		if len(all) == maxPrecheckFindings || !s.needsPrecheck(name, r) || r.precheck.Problem == "" {
			continue
		}
		problem := "the certificate order waits, because " + r.precheck.Problem
		if r.precheck.Outcome != outside.Failed {
			if r.attempts.LastError == "" {
				continue
			}
			problem = "the certificate order may have failed because " + r.precheck.Problem
		}
		all = append(all, finding.New(finding.Certificate, problem, remedy, r.precheck.since))
	}
	return all
}
