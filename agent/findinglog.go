package agent

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"backhand/agent/internal/part"
	"backhand/gossip"
	"backhand/gossip/node"
	"backhand/status"
)

// findingsEvery is how often the log is compared with the map.
const findingsEvery = 5 * time.Second

// logFindings writes into the log what the map says is wrong, whichever part has found it, until the context ends.
func (a *Agent) logFindings(ctx context.Context) {
	told := findingLog{}
	for part.Sleep(ctx, findingsEvery) {
		_, info := a.source()
		told.note(a.log, info.Findings)
	}
}

// findingLog is how many findings of each kind the log knows of. Their texts are no help in that: they have figures that change.
type findingLog map[string]int

// note logs the findings of a kind when they have become more, and when the last is over. Package gossip logs its own.
func (told findingLog) note(log *slog.Logger, all []status.Finding) {
	now := map[string][]string{}
	for _, f := range all {
		if !slices.Contains(gossip.FindingKinds(), f.Kind) {
			now[f.Kind] = append(now[f.Kind], node.Printable(f.Text))
		}
	}
	for kind := range told {
		if now[kind] == nil {
			log.Info("finding resolved", "finding", kind)
			delete(told, kind)
		}
	}
	for kind, texts := range now {
		if len(texts) > told[kind] {
			log.Warn(shortList(texts), "finding", kind)
		}
		told[kind] = len(texts)
	}
}
