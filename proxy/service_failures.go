package proxy

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

// serviceFindingDuration is how long a finding outlasts the last failed subrequest.
const serviceFindingDuration = time.Minute

// serviceFailures holds the recent failures of subrequests. The zero value is ready to use.
type serviceFailures struct {
	mu     sync.Mutex
	byFarm map[string]serviceFailure
}

type serviceFailure struct {
	since, last time.Time
	cause       string // of the last failure
}

// recordServiceFailure logs a failed subrequest and starts or extends the farm's finding.
func (h *Proxy) recordServiceFailure(farm string, err error, now time.Time) {
	h.logLimited(slog.LevelWarn, "a service that a route depends on failed", "farm", farm, "err", err)
	s := &h.serviceFailures
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byFarm == nil {
		s.byFarm = map[string]serviceFailure{}
	}
	f := s.byFarm[farm]
	if now.Sub(f.last) >= serviceFindingDuration {
		f.since = now
	}
	f.last, f.cause = now, human.Printable(err.Error())
	s.byFarm[farm] = f
}

func (s *serviceFailures) findings(now time.Time) (out []finding.Finding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byFarm, func(_ string, f serviceFailure) bool {
		return now.Sub(f.last) >= serviceFindingDuration
	})
	for _, farm := range slices.Sorted(maps.Keys(s.byFarm)) {
		f := s.byFarm[farm]
		problem := fmt.Sprintf("requests are rejected because the service in farm %q fails (%s)", farm, f.cause)
		out = append(out, finding.New(finding.Service, problem, "start the service, or check its log", f.since))
	}
	return out
}
