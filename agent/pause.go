package agent

import (
	"context"
	"fmt"
	"time"

	"backhand/agent/internal/part"
)

// A process may stand still: stopped by a signal, with its virtual machine while that is moved or saved, with the whole host in
// suspend, or since it gets no CPU at all. When it goes on, its clock has moved and nobody seems to have said anything for all that
// time. But what they said waits in the sockets. So it is read first, and nobody is judged by a time in which we heard nothing.
const (
	stoodLeast = time.Second            // from then on it counts as standing still
	catchUp    = 100 * time.Millisecond // in which what has waited is read
	pauseShown = 10 * time.Minute       // for which people are told
)

// stoodStill is called when the agent notices that it stood still, before it makes another snapshot.
func (a *Agent) stoodStill(ctx context.Context, d time.Duration) {
	now := time.Now()
	a.store.StoodStill(d, now)
	problem := fmt.Sprintf("this agent was paused for %v and served no requests", d.Round(100*time.Millisecond))
	const remedy = "check for a migrated or suspended virtual machine, SIGSTOP, or CPU starvation"
	a.notices.SayUntil(now.Add(pauseShown), noticePaused, problem, remedy, now.Add(-d))
	a.log.Warn(problem + "; " + remedy)
	part.Sleep(ctx, catchUp)
}
