package farm

import (
	"log/slog"
	"strings"
	"sync"
	"time"

	"backhand/gossip/node"
)

// What is changed is logged, each change once; but whoever can change things shall not fill the disk by that.
const (
	maxLogLines    = 1000
	logLimitWindow = 10 * time.Second // in which there are at most so many lines
	maxLoggedNames = 8                // of physicals that go out together
)

// stateChange is a state that was changed.
type stateChange struct {
	isFarm       bool
	name         string
	checkedFarm  string // farm in which a check found it; "": it was said
	from, to     string
	by, reason   string
	receivedFrom node.ID // from whom; zero: it was said, or found, here
	mirroredBy   string  // by whom, of what another engine told; "": it was not mirrored
}

// changeLog tells the operator who changed what.
type changeLog struct {
	log      *slog.Logger
	onChange func(isFarm bool, name, state, why, by string) // see Config

	mu            sync.Mutex
	windowStart   time.Time
	linesInWindow int
	suppressed    int // that were too many
}

// logChanges logs the changes.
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

// allowLine reports whether one more line may be written, and how many before it were not.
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

// logInOutChanges logs that physicals went out, or came in, by the clock: one line for all.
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
