package diagnose

import (
	"log/slog"
	"slices"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/status"
)

// Log counts the logged findings by kind. Their texts cannot serve as keys because they
// contain changing numbers.
type Log map[string]int

// NewEvents returns an event for the first finding of each kind that has events and is not logged.
func (logged Log) NewEvents(all []finding.Finding) (events []status.Event) {
	for kind := range finding.All() {
		i := slices.IndexFunc(all, func(f finding.Finding) bool { return f.Kind == kind.Name })
		if kind.IsEvent && i >= 0 && logged[kind.Name] == 0 {
			events = append(events, status.Event{At: all[i].Since, State: kind.Name, Why: all[i].Text})
		}
	}
	return events
}

// Record logs the findings of a kind when their number grows and when the last one is resolved.
func (logged Log) Record(log *slog.Logger, all []finding.Finding) {
	now := map[string][]string{}
	for _, f := range all {
		if !finding.ByName(f.Kind).LogsItself {
			now[f.Kind] = append(now[f.Kind], human.Printable(f.Text))
		}
	}
	for kind := range logged {
		if now[kind] == nil {
			log.Info("finding resolved", "finding", kind)
			delete(logged, kind)
		}
	}
	for kind, texts := range now {
		if len(texts) > logged[kind] {
			log.Warn(human.ListClauses(texts), "finding", kind)
		}
		logged[kind] = len(texts)
	}
}
