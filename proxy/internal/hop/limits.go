package hop

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"backhand/proxy/h1"
)

// No route applies behind a hop, so the agent there would cut off by its own limits what the route allows. It is told those of the
// route: "Backhand-Terms: <bytes>,<milliseconds> <proof>". The field has a proof of its own, since agents that do not know it
// check that of the hop without it; they drop it, as all of Backhand-*, and keep to their own limits.
const HeaderTerms = "Backhand-Terms"

// RouteLimits are the limits of a route, as in Rules.
type RouteLimits struct {
	MaxBody               int64
	ResponseHeaderTimeout time.Duration
}

// ParseRouteLimits reads two numbers. What a later version adds behind another comma is skipped.
func ParseRouteLimits(value string) (RouteLimits, bool) {
	body, rest, _ := strings.Cut(value, ",")
	head, _, _ := strings.Cut(rest, ",")
	bytes, errBody := strconv.ParseInt(body, 10, 64)
	ms, errHead := strconv.ParseUint(head, 10, 40)
	return RouteLimits{bytes, time.Duration(ms) * time.Millisecond}, errBody == nil && errHead == nil
}

// The room for what an agent adds to a head that has passed its limits: its own fields, and those of listener and route.
const (
	extraHeaderCount = 64
	ExtraHeaderBytes = 16 << 10
)

// HeaderLimits returns the limits of heads that come from an agent, given those for everybody else.
func HeaderLimits(others *h1.Limits) h1.Limits {
	lim := *cmp.Or(others, &h1.Limits{})
	lim.Head = cmp.Or(max(lim.Head, 0), h1.DefaultHead) + ExtraHeaderBytes
	lim.Fields = cmp.Or(max(lim.Fields, 0), h1.DefaultFields) + extraHeaderCount
	return lim
}
