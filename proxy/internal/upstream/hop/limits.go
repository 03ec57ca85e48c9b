package hop

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"backhand/proxy/h1"
)

// HeaderTerms carries the route's limits as "<bytes>,<milliseconds> <signature>", because no route
// applies behind a hop. It has its own signature. Flags may follow the milliseconds, each after a
// comma and in this order: TermKeepLocation, TermExcuse404.
const HeaderTerms = "Backhand-Terms"

// TermKeepLocation tells the member's agent not to rewrite URLs in response headers.
const TermKeepLocation = "keep-location"

// TermExcuse404 tells the member's agent not to count a 404 against its origin.
const TermExcuse404 = "excuse-404"

// RouteLimits are the limits that a route overrides. Zero values mean no override.
type RouteLimits struct {
	MaxBody               int64
	ResponseHeaderTimeout time.Duration
	KeepLocation          bool // the route has rewrite_location = false
	Excuse404             bool // the route has retry_404, and the farm several versions
}

// ParseRouteLimits parses HeaderTerms without its signature. It ignores unknown trailing values.
func ParseRouteLimits(value string) (RouteLimits, bool) {
	body, rest, _ := strings.Cut(value, ",")
	head, rest, _ := strings.Cut(rest, ",")
	flag, rest, _ := strings.Cut(rest, ",")
	keepsLocation := flag == TermKeepLocation
	if keepsLocation {
		flag, _, _ = strings.Cut(rest, ",")
	}
	bytes, errBody := strconv.ParseInt(body, 10, 64)
	ms, errHead := strconv.ParseUint(head, 10, 40)
	limits := RouteLimits{bytes, time.Duration(ms) * time.Millisecond, keepsLocation, flag == TermExcuse404}
	return limits, errBody == nil && errHead == nil
}

// The allowance for the headers that an agent and its rules add to a message within the limits.
const (
	extraHeaderCount = 64
	ExtraHeaderBytes = 16 << 10
)

// HeaderLimits returns the header limits for messages from agents, given those for everyone else.
func HeaderLimits(others *h1.Limits) h1.Limits {
	lim := *cmp.Or(others, &h1.Limits{})
	lim.Head = cmp.Or(max(lim.Head, 0), h1.DefaultHead) + ExtraHeaderBytes
	lim.Fields = cmp.Or(max(lim.Fields, 0), h1.DefaultFields) + extraHeaderCount
	return lim
}
