package athena

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

const maxResponseBytes = 16 << 20

// statusRequest is one parsed embedded request to a status endpoint.
type statusRequest[T any] struct {
	names        []string // may contain * wildcards; empty selects all
	farmFilter   string   // empty selects all farms
	format       lineFormat[T]
	hasFormat    bool // if false, all fields are shown
	wantsJSON    bool
	formatOffset int
}

func (h *handler) serveFarmStatus(x *exchange) error {
	now := h.cfg.Now()
	return writeStatus(x, h.farmCodes, h.cfg.Engine.Farms(now), now)
}

func (h *handler) servePhysStatus(x *exchange) error {
	now := h.cfg.Now()
	return writeStatus(x, h.physCodes, h.cfg.Engine.Physes(now), now)
}

// serveEngineStatus reports the agent's status. The argument "help" lists all field codes, and
// "true" is a placeholder for no arguments.
func (h *handler) serveEngineStatus(x *exchange) error {
	if len(x.args) == 1 && x.args[0].key == "" {
		switch x.args[0].value {
		case "help":
			x.respondJSON = false
			x.responseBody = append(x.responseBody, h.helpText()...)
			return nil
		case "true":
			x.reset("")
		}
	}
	now := h.cfg.Now()
	return writeStatus(x, h.engineCodes, []Self{h.engineStatus(now)}, now)
}

// engineStatus returns the engine's status with the handler's counters filled in.
func (h *handler) engineStatus(now time.Time) Self {
	s := h.cfg.Engine.Self(now)
	s.Queries = h.counts.Queries.Load()
	s.Updates = h.counts.Updates.Load()
	s.Refused = h.counts.Refused.Load()
	s.Mirrored = h.counts.Mirrored.Load()
	return s
}

func (h *handler) helpText() string {
	return "physicals (status/phys, update/phys)\n" + h.physCodes.helpText() +
		"\nfarms (status/farm, update/farm)\n" + h.farmCodes.helpText() +
		"\nengine (status/engine)\n" + h.engineCodes.helpText()
}

// serveDebugStatus dumps all entities. It ignores arguments, which mod_athena required but ignored.
func (h *handler) serveDebugStatus(x *exchange) error {
	now := h.cfg.Now()
	self := []Self{h.engineStatus(now)}
	farms, physes := h.cfg.Engine.Farms(now), h.cfg.Engine.Physes(now)
	var err error
	if x.respondJSON {
		err = errors.Join(appendObjects(x, `{"engine":`, h.engineCodes, self, now), appendObjects(x, `,"farms":[`, h.farmCodes, farms, now),
			appendObjects(x, `],"physicals":[`, h.physCodes, physes, now))
		x.responseBody = append(x.responseBody, "]}\n"...)
	} else {
		appendLines(x, "engine ", h.engineCodes, self, now)
		appendLines(x, "farm ", h.farmCodes, farms, now)
		appendLines(x, "phys ", h.physCodes, physes, now)
	}
	if len(x.responseBody) > maxResponseBytes {
		return responseTooLargeError("status/farm, then status/phys?g=FARM for each farm")
	}
	return err
}

// appendLines appends one prefixed line per entity, stopping once maxResponseBytes is exceeded.
func appendLines[T any](x *exchange, prefix string, t *codeTable[T], all []T, now time.Time) {
	for i := 0; i < len(all) && len(x.responseBody) <= maxResponseBytes; i++ {
		x.responseBody = t.appendLine(append(x.responseBody, prefix...), &all[i], now)
	}
}

// appendObjects appends open and one JSON object per entity, with the same limit as appendLines.
func appendObjects[T any](x *exchange, open string, t *codeTable[T], all []T, now time.Time) error {
	x.responseBody = append(x.responseBody, open...)
	for i := 0; i < len(all) && len(x.responseBody) <= maxResponseBytes; i++ {
		if err := x.appendObject(t.jsonObject(&all[i], now)); err != nil {
			return err
		}
	}
	return nil
}

// writeStatus writes the entities that each embedded request selects, or all if there is no
// request.
func writeStatus[T any](x *exchange, t *codeTable[T], all []T, now time.Time) error {
	requests, err := t.parseStatusRequests(&x.query)
	if err != nil {
		return err
	}
	asJSON := slices.ContainsFunc(requests, func(v statusRequest[T]) bool { return v.wantsJSON })
	firstFormat := slices.IndexFunc(requests, func(v statusRequest[T]) bool { return v.hasFormat })
	if asJSON && firstFormat >= 0 {
		return x.errorAt(requests[firstFormat].formatOffset, "cannot combine a format with f=json: a response is either text or JSON")
	}
	x.respondJSON = asJSON || (x.respondJSON && firstFormat < 0)
	if x.respondJSON {
		return writeStatusJSON(x, t, requests, all, now)
	}
	for i := range requests {
		v := &requests[i]
		chosen, err := t.selectEntities(all, v.names, v.farmFilter, false)
		if err != nil {
			return err
		}
		for _, e := range chosen {
			if v.hasFormat {
				x.responseBody = v.format.append(x.responseBody, e, now)
			} else {
				x.responseBody = t.appendLine(x.responseBody, e, now)
			}
			if len(x.responseBody) > maxResponseBytes {
				return responseTooLargeError("fewer entries")
			}
		}
	}
	return nil
}

func responseTooLargeError(suggestion string) error {
	return &httpError{statusTooLarge, fmt.Sprintf("the response would exceed %d bytes: request %s", maxResponseBytes, suggestion)}
}

// writeStatusJSON writes the selected entities as a JSON list.
func writeStatusJSON[T any](x *exchange, t *codeTable[T], requests []statusRequest[T], all []T, now time.Time) error {
	x.responseBody = append(x.responseBody, '[')
	for i := range requests {
		chosen, err := t.selectEntities(all, requests[i].names, requests[i].farmFilter, false)
		if err != nil {
			return err
		}
		for _, e := range chosen {
			if err := x.appendObject(t.jsonObject(e, now)); err != nil {
				return err
			}
			if len(x.responseBody) > maxResponseBytes {
				return responseTooLargeError("fewer entries")
			}
		}
	}
	x.responseBody = append(x.responseBody, "]\n"...)
	return nil
}

// appendObject appends o as JSON, preceded by a comma if it follows another object.
func (x *exchange) appendObject(o map[string]any) error {
	one, err := json.Marshal(o)
	if err != nil {
		return &httpError{http.StatusInternalServerError, "cannot encode the response as JSON: " + err.Error()}
	}
	if x.responseBody[len(x.responseBody)-1] == '}' {
		x.responseBody = append(x.responseBody, ',')
	}
	x.responseBody = append(x.responseBody, one...)
	return nil
}

// parseStatusRequests parses all embedded requests. An empty query yields one that selects
// everything.
func (t *codeTable[T]) parseStatusRequests(q *query) ([]statusRequest[T], error) {
	if len(q.requestEnds) == 0 {
		return make([]statusRequest[T], 1), nil
	}
	requests := make([]statusRequest[T], 0, len(q.requestEnds))
	for i := range q.requestEnds {
		v, err := t.parseStatusRequest(q, q.requestArgs(i))
		if err != nil {
			return nil, err
		}
		requests = append(requests, v)
	}
	return requests, nil
}

func (t *codeTable[T]) parseStatusRequest(q *query, args []arg) (v statusRequest[T], err error) {
	for i := range args {
		a := &args[i]
		c := t.codeForArg(a)
		switch {
		case c == nil:
			return v, q.errorAt(a.offset, "%s", t.unknownCodeMessage(a.key))
		case c.role == roleFormat && (v.hasFormat || v.wantsJSON):
			return v, q.errorAt(a.offset, "the format is given twice in one request")
		case c.role == roleFormat:
			err = v.parseFormatArg(q, t, a)
		case c.role == roleName:
			err = t.appendName(q, a, &v.names)
		case c.role == roleFarmFilter && v.farmFilter != "":
			return v, q.errorAt(a.offset, "the farm is given twice in one request")
		case c.role == roleFarmFilter:
			v.farmFilter, err = q.unquoteValue(a)
		default:
			return v, q.errorAt(a.offset, `cannot select by %s: give names, and f="%%h ..." to choose the output`, quoteTruncated(a.key))
		}
		if err != nil {
			return v, err
		}
	}
	return v, nil
}

// codeForArg returns the code for an argument's key, or nil if it is unknown. A bare word is a
// name.
func (t *codeTable[T]) codeForArg(a *arg) *fieldCode[T] {
	if a.key == "" {
		return t.findCode("h")
	}
	c := t.findCode(a.key)
	if lower := strings.ToLower(a.key); lower != a.key && len(lower) > 1 && !a.inStats {
		// "State=off" can only mean the code, but "Weight=3" is a statistic named Weight.
		_, isNumber := parseNumber(a.value)
		if o := t.findCode(lower); o != nil && o.role != roleStatistic && (c == nil || !isNumber) {
			c = o
		}
	}
	if c != nil && c.role == roleNameAlias {
		return t.findCode("h")
	}
	return c
}

func (t *codeTable[T]) isNameArg(a *arg) bool {
	c := t.codeForArg(a)
	return c != nil && c.role == roleName
}

func (t *codeTable[T]) appendName(q *query, a *arg, names *[]string) error {
	name, err := q.unquoteValue(a)
	if err != nil {
		return err
	}
	if name == "" {
		return q.errorAt(a.valueOffset, "expected the name of a %s", t.entityKind)
	}
	*names = append(*names, name)
	return nil
}

// parseFormatArg parses the f argument. The values "text" and "json" select all fields.
func (v *statusRequest[T]) parseFormatArg(q *query, t *codeTable[T], a *arg) error {
	v.formatOffset = a.offset
	switch a.value {
	case "json":
		v.wantsJSON = true
		return nil
	case "text":
		return nil
	}
	f, formatErr := parseFormat(t, a.value)
	if formatErr != nil {
		return q.errorAt(a.valueOffset+formatErr.offset, "%s", formatErr.message)
	}
	v.format, v.hasFormat = f, true
	return nil
}

// selectEntities returns the entities that match names, without duplicates and in the order of
// names. No names selects all. If updating is set, wildcards honor t.matchesWildcard.
func (t *codeTable[T]) selectEntities(all []T, names []string, farm string, updating bool) ([]*T, error) {
	if farm != "" && !slices.ContainsFunc(all, func(e T) bool { return t.farmOf(&e) == farm }) {
		return nil, t.unknownFarmError(all, farm)
	}
	if len(names) == 0 {
		names = []string{"*"}
	}
	var chosen []*T
	selected := make([]bool, len(all))
	for _, name := range names {
		found, wild := name == "*", strings.Contains(name, "*")
		for i := range all {
			e := &all[i]
			if (farm != "" && t.farmOf(e) != farm) || !matchWildcard(name, t.nameOf(e)) || (updating && wild && t.matchesWildcard != nil && !t.matchesWildcard(e)) {
				continue
			}
			found = true
			if !selected[i] {
				chosen, selected[i] = append(chosen, e), true
			}
		}
		if !found {
			return nil, &UnknownError{What: t.entityKind, Name: name, Known: t.knownNames(all, farm)}
		}
	}
	return chosen, nil
}

// knownNames returns the distinct entity names in farm, or in all farms if farm is empty.
func (t *codeTable[T]) knownNames(all []T, farm string) (names []string) {
	seen := make(map[string]bool, len(all))
	for i := range all {
		if n := t.nameOf(&all[i]); !seen[n] && (farm == "" || t.farmOf(&all[i]) == farm) {
			names, seen[n] = append(names, n), true
		}
	}
	return names
}

func (t *codeTable[T]) unknownFarmError(all []T, farm string) error {
	e := &UnknownError{What: "farm", Name: farm}
	seen := make(map[string]bool)
	for i := range all {
		if n := t.farmOf(&all[i]); !seen[n] {
			e.Known, seen[n] = append(e.Known, n), true
		}
	}
	return e
}

// matchWildcard reports whether name matches pattern, in which * matches any run of characters.
func matchWildcard(pattern, name string) bool {
	star, mark := -1, 0 // position of the last * in pattern, and the end of its match in name
	p, n := 0, 0
	for n < len(name) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, mark = p, n
			p++
		case p < len(pattern) && pattern[p] == name[n]:
			p++
			n++
		case star >= 0: // backtrack: let the * match one more byte
			mark++
			p, n = star+1, mark
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}
