package agent

import (
	"context"

	"backhand/agent/healthcheck"
	"backhand/agent/internal/health"
)

// TryPages requests candidates for serve.check_pages from an origin, one at a time until ctx ends,
// and judges them as a running agent does. It returns those that work, and those that test nothing
// because they are gone or locked. The others have had an error.
func TryPages(ctx context.Context, origin healthcheck.Config, targets []string) (working, dead []string) {
	for _, r := range health.TryPages(ctx, origin, targets) {
		switch {
		case r.Meaning == health.Works:
			working = append(working, r.Target)
		case r.IsDead():
			dead = append(dead, r.Target)
		}
	}
	return working, dead
}
