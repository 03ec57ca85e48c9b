package athena

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
)

// updateRequest is one parsed embedded request to an update endpoint.
type updateRequest struct {
	names      []string // may contain * wildcards
	farmFilter string   // empty selects all farms
	update     node.Update
	reasonArg  *arg
}

func (h *handler) serveFarmUpdate(x *exchange) error {
	return applyUpdates(h, x, h.farmCodes, h.cfg.Engine.Farms)
}

func (h *handler) servePhysUpdate(x *exchange) error {
	return applyUpdates(h, x, h.physCodes, h.cfg.Engine.Physes)
}

// updateChecker is an optional interface of an [Engine].
type updateChecker interface {
	CheckUpdates(context.Context, []node.Update) error
}

// servePhysCheck changes nothing. It responds with 409 if the same request to update/phys would
// leave a farm without a working member.
func (h *handler) servePhysCheck(x *exchange) error {
	updates, err := parseUpdates(h, x, h.physCodes, h.cfg.Engine.Physes)
	if checker, ok := h.cfg.Engine.(updateChecker); ok && err == nil {
		if err := checker.CheckUpdates(x.req.Context(), updates); err != nil {
			return &httpError{http.StatusConflict, err.Error()}
		}
	}
	return err
}

// parseUpdates validates all embedded requests and returns their updates.
func parseUpdates[T any](h *handler, x *exchange, t *codeTable[T], list func(time.Time) []T) ([]node.Update, error) {
	if len(x.args) == 0 {
		return nil, x.errorAt(0, "expected the name of a %s, as in h=NAME, and the values to set", t.entityKind)
	}
	now := h.cfg.Now()
	var updates []node.Update
	var all []T
	patternCount := 0 // names that needed a scan of all entities
	for i := range x.requestEnds {
		c, err := t.parseUpdateRequest(&x.query, x.requestArgs(i), now)
		if err != nil {
			return nil, err
		}
		names := c.names
		if c.farmFilter != "" || slices.ContainsFunc(names, func(s string) bool { return strings.Contains(s, "*") }) {
			patternCount += len(names)
			if patternCount > maxRequests {
				return nil, tooManyRequestsError()
			}
			if all == nil {
				all = list(now)
			}
			names, err = t.expandPatterns(all, names, c.farmFilter)
			if err != nil {
				return nil, err
			}
		}
		if len(updates)+len(names) > maxRequests {
			return nil, tooManyRequestsError()
		}
		for _, name := range names {
			u := c.update
			u.Farm, u.Name = t.entityKind == "farm", name
			updates = append(updates, u)
		}
	}
	return updates, nil
}

// applyUpdates passes the updates of all embedded requests to the engine, if all are valid.
func applyUpdates[T any](h *handler, x *exchange, t *codeTable[T], list func(time.Time) []T) error {
	updates, err := parseUpdates(h, x, t, list)
	if len(updates) == 0 { // an error, or a wildcard matched nothing
		return err
	}
	if err := h.cfg.Engine.Update(x.describeSender(), updates); err != nil {
		return err
	}
	h.counts.Updates.Add(uint64(len(updates)))
	return nil
}

// describeSender returns the token's owner and the client addresses, for [Engine.Update].
func (x *exchange) describeSender() string {
	var b strings.Builder
	if x.tokenName != "" {
		b.WriteString(x.tokenName + " at ")
	}
	for i, a := range x.clientAddrs {
		if i > 0 {
			b.WriteString(" for ")
		}
		b.WriteString(a.String())
	}
	return b.String()
}

// expandPatterns returns the distinct matching names. A physical is the same in all its farms.
func (t *codeTable[T]) expandPatterns(all []T, patterns []string, farm string) (names []string, err error) {
	chosen, err := t.selectEntities(all, patterns, farm, true)
	if err != nil {
		return nil, err
	}
	seen := make(map[string]bool, len(chosen))
	for _, e := range chosen {
		if n := t.nameOf(e); !seen[n] {
			names, seen[n] = append(names, n), true
		}
	}
	return names, nil
}

func (t *codeTable[T]) parseUpdateRequest(q *query, args []arg, now time.Time) (c updateRequest, err error) {
	for i := range args {
		if err := t.parseUpdateArg(q, &args[i], now, &c); err != nil {
			return c, err
		}
	}
	switch {
	case len(c.names) == 0 && len(args) == 0:
		return c, q.errorAt(0, "expected the name of a %s in each request, as in h=NAME", t.entityKind)
	case len(c.names) == 0:
		return c, q.errorAt(args[0].offset, "expected the name of a %s in each request, as in h=NAME", t.entityKind)
	case c.reasonArg != nil && !c.update.SaysState():
		return c, q.errorAt(c.reasonArg.offset, "why needs state or health: it gives the reason for that change")
	}
	return c, nil
}

func (t *codeTable[T]) parseUpdateArg(q *query, a *arg, now time.Time, c *updateRequest) error {
	code := t.codeForArg(a)
	if code == nil {
		return q.errorAt(a.offset, "%s", t.unknownCodeMessage(a.key))
	}
	if a.inStats && code.role != roleStatistic {
		return q.errorAt(a.offset, "%s is a reserved name and cannot be a statistic", quoteTruncated(a.key))
	}
	if code.role == roleName {
		return t.appendName(q, a, &c.names)
	}
	value, err := q.unquoteValue(a)
	if err != nil {
		return err
	}
	u := &c.update
	duplicate := false
	want := ""
	switch code.role {
	case roleFarmFilter:
		duplicate, c.farmFilter = c.farmFilter != "", value
	case roleState:
		duplicate = u.Off != nil
		want = t.setState(u, strings.ToLower(value))
	case roleHealth:
		duplicate = u.Down != nil
		u.Down, want = parseBoolWord(value, "up", "down")
	case roleReason:
		duplicate = c.reasonArg != nil
		c.reasonArg = a
		u.Why = value
		if len(value) > node.MaxWhy {
			want = fmt.Sprintf("at most %d bytes", node.MaxWhy)
		}
	case roleStatistic:
		if len(u.Stats) == node.MaxStats {
			return q.errorAt(a.offset, "expected at most %d statistics per physical", node.MaxStats)
		}
		duplicate = slices.ContainsFunc(u.Stats, func(s node.Stat) bool { return s.Name == code.name })
		want = addStat(u, code.name, value, now)
	default:
		return q.errorAt(a.offset, "%s is read-only", quoteTruncated(a.key))
	}
	switch {
	case duplicate:
		return q.errorAt(a.offset, "%s is given twice in one request", quoteTruncated(a.key))
	case want != "":
		return q.errorAt(a.valueOffset, "expected %s for %s, not %s", want, quoteTruncated(a.key), quoteTruncated(value))
	}
	return nil
}

// setState sets on, off or drain in u. For an invalid value it describes the valid ones.
func (t *codeTable[T]) setState(u *node.Update, value string) (want string) {
	canDrain := t.entityKind == "physical"
	switch {
	case value == stateDrain && canDrain:
		u.Off, u.Drain = new(false), new(true)
		return ""
	case value == stateDrain:
		return "on or off (a farm cannot drain: drain its physicals with update/phys?g=FARM,h=*,state=drain)"
	}
	u.Off, want = parseBoolWord(value, stateOn, stateOff)
	if want != "" && canDrain {
		want = "on, off or drain"
	}
	return want
}

// parseBoolWord maps the words no and yes to a bool. For another value it describes the valid ones.
func parseBoolWord(value, no, yes string) (is *bool, want string) {
	value = strings.ToLower(value)
	switch value {
	case no, yes:
		b := value == yes
		return &b, ""
	}
	return nil, no + " or " + yes
}

// addStat adds a statistic to u. For an invalid value it describes the valid ones.
func addStat(u *node.Update, name, value string, now time.Time) (want string) {
	v, ok := parseNumber(value)
	if !ok {
		return "a non-negative number such as 0.4"
	}
	u.Stats = append(u.Stats, node.Stat{Name: name, Value: v, At: now})
	return ""
}

// parseNumber parses a finite, non-negative decimal number.
func parseNumber(s string) (v float64, ok bool) {
	if s == "" || strings.Trim(s, "0123456789.eE+-") != "" {
		return 0, false // ParseFloat would also accept inf, nan and hexadecimal
	}
	v, err := strconv.ParseFloat(s, 64)
	if err != nil || v < 0 {
		return 0, false
	}
	return math.Abs(v), true // normalize -0
}
