package bans

import (
	"fmt"
	"log/slog"
	"time"

	"backhand/agent/internal/cluster/replicated"
	"backhand/gossip/text/human"
	"backhand/status"
)

// reporter logs changes of bans and records them as events. Beyond an allowance it only counts
// them, so that fail2ban cannot displace other messages. It is not safe for concurrent use.
type reporter struct {
	log           *slog.Logger
	addEvent      func(status.Event)
	lines, events Allowance

	unlogged, unrecorded banCounts
}

type banCounts struct{ banned, unbanned int }

func (c *banCounts) add(isBan bool) {
	if isBan {
		c.banned++
	} else {
		c.unbanned++
	}
}

func newReporter(log *slog.Logger, addEvent func(status.Event)) *reporter {
	return &reporter{
		log: log, addEvent: addEvent,
		lines: Allowance{Burst: 30, Every: 10 * time.Second}, events: Allowance{Burst: 10, Every: time.Hour},
	}
}

// report reports the changes, which may be none, and the earlier ones that it has only counted.
func (r *reporter) report(changed []replicated.Entry, now time.Time) {
	if c := r.unlogged; c != (banCounts{}) && r.lines.Take(now) {
		r.unlogged = banCounts{}
		r.log.Info("more bans have changed; see backhand ban --list", "banned", c.banned, "unbanned", c.unbanned)
	}
	for _, e := range changed {
		network, reason, isBan := parseBan(e)
		if !network.IsValid() || (e.Value != "" && !(isBan && e.IsSet(now))) {
			continue
		}
		r.unrecorded.add(isBan)
		switch by := human.Printable(e.By); {
		case !r.lines.Take(now):
			r.unlogged.add(isBan)
		case !isBan:
			r.log.Info("executed a command", "command", "unban", "network", e.Key, "by", by)
		case e.Expires.IsZero():
			r.log.Info("executed a command", "command", "ban", "network", e.Key, "for", "forever", "by", by, "reason", reason)
		default:
			r.log.Info("executed a command", "command", "ban", "network", e.Key,
				"for", e.Expires.Sub(now).Round(time.Second), "by", by, "reason", reason)
		}
	}
	if c := r.unrecorded; c != (banCounts{}) && r.events.Take(now) {
		// The status page shows events, so they have no addresses.
		event := status.Event{State: "ban", Why: fmt.Sprintf("%d added, %d removed; see backhand ban --list", c.banned, c.unbanned)}
		if c.banned == 0 {
			event.State = "unban"
		}
		if len(changed) == 1 && c.banned+c.unbanned == 1 {
			event.Who = changed[0].By
		}
		r.unrecorded = banCounts{}
		r.addEvent(event)
	}
}
