package health

import (
	"strings"

	"backhand/agent/internal/component"
	"backhand/gossip/node"
)

// A mark after the status in a check's failure reason says what the configuration makes of it.
// Package node parses the result, also on other agents, so do not reword a mark.

// markMaintenance marks a 503 as the application's maintenance mode.
func markMaintenance(reason string) string { return markStatus(reason, "503", " (maintenance)") }

// markExcluded marks a 4xx status, other than 429, as one that check_status rules out, so that the
// member is no last resort.
func markExcluded(reason string) string {
	status := reason[max(len(reason)-len("400"), 0):]
	if !strings.HasPrefix(status, "4") || status == "429" {
		return reason
	}
	return markStatus(reason, status, " (not in check_status)")
}

// markStatus appends mark if reason ends with the status, and shortens the path if necessary.
func markStatus(reason, status, mark string) string {
	request, ok := strings.CutSuffix(reason, ": "+status)
	if !ok {
		return reason
	}
	end := ": " + status + mark
	return component.TruncatePrintable(request, node.MaxWhy-len(end)) + end
}
