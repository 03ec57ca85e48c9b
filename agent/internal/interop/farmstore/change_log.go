package farmstore

import (
	"log/slog"
	"strings"
	"sync"
	"time"

	"backhand/gossip/node"
)

// Each change is logged once, with a rate limit so that API clients cannot fill the disk.
const (
	maxLogLines    = 1000
	logLimitWindow = 10 * time.Second // period to which maxLogLines applies
	maxLoggedNames = 8                // physicals named in one in/out line
)

// stateChange is a state transition to be logged.
type stateChange struct {
	isFarm       bool
	name         string
	checkedFarm  string // farm whose health check caused it; "" if set explicitly
	from, to     string
	by, reason   string
	receivedFrom node.ID // zero for a local change
	mirroredBy   string  // mirror source; "" if not mirrored
}

// changeLog logs who changed which state.
type changeLog struct {
	log      *slog.Logger
	onChange func(isFarm bool, name, state, why, by string) // Config.Said

	mu            sync.Mutex
	windowStart   time.Time
	linesInWindow int
	suppressed    int // lines dropped by the rate limit
}

func (j *changeLog) logChanges(all []stateChange, now time.Time) {
	for i, c := range all {
		if j.onChange != nil && c.checkedFarm == "" && c.from != c.to {
			j.onChange(c.isFarm, c.name, c.to, c.reason, c.by)
		}
		if suppressed, ok := j.allowLine(now); ok {
			j.logChange(&all[i], suppressed)
		}
	}
}

// allowLine reports whether a line may be logged, and how many were suppressed before it.
func (j *changeLog) allowLine(now time.Time) (suppressed int, ok bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if since := now.Sub(j.windowStart); since < 0 || since >= logLimitWindow {
		j.windowStart, j.linesInWindow = now, 0
	}
	if j.linesInWindow >= maxLogLines {
		j.suppressed++
		return 0, false
	}
	j.linesInWindow++
	suppressed, j.suppressed = j.suppressed, 0
	return suppressed, true
}

func (j *changeLog) logChange(c *stateChange, suppressed int) {
	args := []any{kindName(c.isFarm), c.name}
	if c.checkedFarm != "" {
		args = append(args, "farm", c.checkedFarm)
	}
	args = append(args, "from", c.from, "to", c.to, "by", c.by, "why", c.reason)
	if !c.receivedFrom.IsZero() {
		args = append(args, "heard_from", c.receivedFrom.Short())
	}
	if c.mirroredBy != "" {
		args = append(args, "mirrored_by", c.mirroredBy)
	}
	if suppressed > 0 {
		args = append(args, "other_changes", suppressed)
	}
	j.log.Info("state changed", args...)
}

// logInOutChanges logs one line for all physicals that went in or out because of expect_update.
func (j *changeLog) logInOutChanges(to string, all []memberKey) {
	if len(all) == 0 {
		return
	}
	from, reason := "in", "no statistics received within expect_update"
	if to == "in" {
		from, reason = "out", "statistics received"
	}
	var names []string
	for _, p := range all[:min(len(all), maxLoggedNames)] {
		names = append(names, p.farm+"/"+p.name)
	}
	j.log.Info("states changed", "physicals", len(all), "among_them", strings.Join(names, " "),
		"from", from, "to", to,
		"by", "expect_update", "why", reason)
}
