package health

import (
	"net/http"
	"strconv"
	"strings"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// A mark after the status in a check's failure reason says what the configuration makes of it.
// Package node parses the result, also on other agents, so do not reword a mark.

// markMaintenance marks a 503 as the application's maintenance mode.
func markMaintenance(reason string, status int) string {
	if status != http.StatusServiceUnavailable {
		return reason
	}
	return markStatus(reason, status, " (maintenance)")
}

// markExcluded marks a 4xx status, other than 429, as one that check_status rules out, so that the
// member is no last resort.
func markExcluded(reason string, status int) string {
	if status/100 != 4 || status == http.StatusTooManyRequests {
		return reason
	}
	return markStatus(reason, status, " (not in check_status)")
}

// markStatus appends mark if reason ends with the status, and shortens the path if necessary.
func markStatus(reason string, status int, mark string) string {
	end := ": " + strconv.Itoa(status)
	request, ok := strings.CutSuffix(reason, end)
	if !ok {
		return reason
	}
	end += mark
	return human.Truncate(request, node.MaxWhy-len(end)) + end
}
