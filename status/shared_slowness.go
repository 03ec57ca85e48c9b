package status

import (
	"time"

	"backhand/gossip/node"
)

// A slow database makes the checks of all hosts time out now and then. That would take the hosts out
// of service in turn, although none serves better than another. So a check is hung only if it takes
// patienceFactor times as long as the others' pages do now.
const patienceFactor, maxPatience = 4, time.Minute

// SharedPatience returns the time that a check needs at least, because pages succeed slowly on all
// members of the farm. Otherwise it returns 0.
func (h *History) SharedPatience(farm string) time.Duration {
	if all := h.patience.Load(); all != nil {
		return (*all)[farm]
	}
	return 0
}

// findPatience returns the farm's SharedPatience. Unlike a spell, it needs no confirmation, because
// the first checks time out within seconds.
func (p *farmSpeed) findPatience(f *farmStatus, now time.Time) time.Duration {
	var pages node.PageTally
	var slowAt, timelyAt time.Time // of the first slow sample, and the last timely one
	slowMembers := 0
	for source, s := range p.speeds {
		switch {
		case !source.IsMember || source.IsQuick || now.Sub(s.comparedAt) > errorGap:
		case s.onset.sum > 0 && !s.isRecovering(now):
			pages.Add(s.pages)
			slowMembers++
			if slowAt.IsZero() || s.onset.first.Before(slowAt) {
				slowAt = s.onset.first
			}
		case s.isRecovering(now):
			timelyAt = now
		case s.timelyAt.After(timelyAt):
			timelyAt = s.timelyAt
		}
	}
	if slowMembers == 0 || slowMembers < min(2, len(f.members)) || timelyAt.Sub(slowAt) > 2*sampleInterval {
		return 0
	}
	took, _ := pages.SlowTime()
	return min(patienceFactor*took, maxPatience)
}
