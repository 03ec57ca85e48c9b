package athena

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"backhand/gossip/node"
)

// codeRole says how a field code can be used in a request, besides being displayed.
type codeRole uint8

const (
	roleReadOnly   codeRole = iota
	roleName                // selects entities by name
	roleNameAlias           // an alias of the roleName code
	roleFarmFilter          // restricts the selection to one farm
	roleFormat              // sets the response format; has no value itself
	roleState               // writable: on, off or drain
	roleHealth              // writable: up or down
	roleReason              // writable together with state or health
	roleStatistic           // writable: the pushed statistic with the code's name
)

// fieldCode describes a field of a farm, a physical or the engine. Formats and argument keys refer
// to it by letter or by name.
type fieldCode[T any] struct {
	letter      byte
	name        string
	role        codeRole
	description string // mentions mod_athena if the code is documented there
	value       func(v *T, now time.Time) any
}

// codeTable lists the field codes of one kind of entity.
type codeTable[T any] struct {
	entityKind      string // "farm", "physical" or "engine"
	codes           []fieldCode[T]
	nameOf          func(*T) string
	farmOf          func(*T) string      // nil if the entity is not part of a farm
	statsOf         func(*T) []node.Stat // nil if the entity has no pushed statistics
	matchesWildcard func(*T) bool        // whether wildcard updates apply; nil means always
}

// findCode returns the code with the given letter or name, or nil. Any other valid statistic name
// yields a code for that statistic.
func (t *codeTable[T]) findCode(key string) *fieldCode[T] {
	for i := range t.codes {
		if c := &t.codes[i]; key == c.name || (len(key) == 1 && key[0] == c.letter) {
			return c
		}
	}
	if t.statsOf == nil || len(key) == 1 || !node.ValidStatName(key) {
		return nil // single letters are reserved for codes
	}
	return &fieldCode[T]{name: key, role: roleStatistic, value: func(v *T, _ time.Time) any { return statValue(t.statsOf(v), key) }}
}

// statValue returns the value of the named statistic, or nil.
func statValue(stats []node.Stat, name string) any {
	for i := range stats {
		if stats[i].Name == name {
			return stats[i].Value
		}
	}
	return nil
}

func (t *codeTable[T]) unknownCodeMessage(key string) string {
	var all []string
	for i := range t.codes {
		all = append(all, t.codes[i].letterAndName())
	}
	statistics := ""
	if t.statsOf != nil {
		statistics = fmt.Sprintf(", or a statistic name: 2 to %d letters, digits, dots, hyphens and "+
			"underscores, starting with a letter",
			node.MaxStatName)
	}
	return fmt.Sprintf("unknown %s code %s: use one of %s%s", t.entityKind, quoteTruncated(key), strings.Join(all, ", "), statistics)
}

// letterAndName returns both keys of the code, as in "h/name".
func (c *fieldCode[T]) letterAndName() string { return string(rune(c.letter)) + "/" + c.name }

// appendLine appends all fields of an entity as key=value pairs, with statistics last.
func (t *codeTable[T]) appendLine(dst []byte, v *T, now time.Time) []byte {
	start := len(dst)
	for i := range t.codes {
		c := &t.codes[i]
		if c.isListed() {
			if len(dst) > start {
				dst = append(dst, ' ')
			}
			dst = appendPair(dst, c.name, c.value(v, now))
		}
	}
	if t.statsOf != nil && len(t.statsOf(v)) > 0 {
		dst = appendStats(append(dst, ' '), t.statsOf(v), ' ')
	}
	return append(dst, '\n')
}

// isListed reports whether a listing of all fields includes the code. Statistics are separate.
func (c *fieldCode[T]) isListed() bool {
	return c.role != roleNameAlias && c.role != roleFormat && c.role != roleStatistic && c.name != allStatsCode
}

// allStatsCode is the name of the code that stands for all statistics.
const allStatsCode = "stats"

// jsonObject returns all fields of an entity for JSON encoding.
func (t *codeTable[T]) jsonObject(v *T, now time.Time) map[string]any {
	all := make(map[string]any, len(t.codes))
	for i := range t.codes {
		if c := &t.codes[i]; c.isListed() || c.name == allStatsCode {
			all[c.name] = jsonValue(c.value(v, now))
		}
	}
	return all
}

// helpText returns one line per code: letter, name, usage and description.
func (t *codeTable[T]) helpText() string {
	var b strings.Builder
	for i := range t.codes {
		c := &t.codes[i]
		fmt.Fprintf(&b, "%c  %-12s %-8s %s\n", c.letter, c.name, c.usageLabel(), c.description)
	}
	return b.String()
}

func (c *fieldCode[T]) usageLabel() string {
	switch c.role {
	case roleName, roleNameAlias, roleFarmFilter:
		return "selects"
	case roleFormat:
		return "formats"
	case roleState, roleHealth, roleReason, roleStatistic:
		return "written"
	}
	return "read"
}

// Values of the state field. mod_athena has no drain state.
const (
	stateOn    = "on"
	stateOff   = "off"
	stateDrain = "drain"
)

func formatOnOff(s *node.Standing) string {
	switch {
	case s.Off:
		return stateOff
	case s.Drain:
		return stateDrain
	}
	return stateOn
}

func formatUpDown(down bool) string {
	if down {
		return "down"
	}
	return "up"
}

// nilIfZero maps 0, which means unknown, to nil.
func nilIfZero(v float64) any {
	if v == 0 {
		return nil
	}
	return v
}

// newPhysTable returns the codes for physicals. The surviving mod_athena documentation shows only
// h, f and %c, and does not define c. Its other letters should take precedence if they become
// known.
func newPhysTable() *codeTable[Phys] {
	return &codeTable[Phys]{
		entityKind:      "physical",
		nameOf:          func(p *Phys) string { return p.Name },
		farmOf:          func(p *Phys) string { return p.Farm },
		statsOf:         func(p *Phys) []node.Stat { return p.Stats },
		matchesWildcard: func(p *Phys) bool { return !p.Node },
		codes: []fieldCode[Phys]{
			{'h', "name", roleName, "name; * matches any characters (mod_athena)", func(p *Phys, _ time.Time) any { return p.Name }},
			{'f', "format", roleFormat, "response format, or json (mod_athena)", nil},
			{'g', "farm", roleFarmFilter, "farm that it belongs to", func(p *Phys, _ time.Time) any { return p.Farm }},
			{'a', "url", roleReadOnly, "address", func(p *Phys, _ time.Time) any { return p.URL }},
			{'k', "kind", roleReadOnly, "physical, or node if it runs an agent", func(p *Phys, _ time.Time) any { return memberKind(p.Node) }},
			{'o', "state", roleState, "on, off or drain", func(p *Phys, _ time.Time) any { return formatOnOff(&p.Standing) }},
			{'u', "health", roleHealth, "up or down", func(p *Phys, _ time.Time) any { return formatUpDown(p.Standing.Down) }},
			{'i', "updates", roleReadOnly, "in, or out if pushed statistics are overdue", physInOut},
			{'x', "fit", roleReadOnly, "eligible for requests: yes or no", func(p *Phys, _ time.Time) any { return p.Fit }},
			{'r', "why", roleReason, "reason for its state or health, or for being ineligible", physReason},
			{'t', "since", roleReadOnly, "seconds since its state or health last changed", physSecondsInState},
			{'C', "capacity", roleReadOnly, "concurrent requests that it handles at full speed", physCapacity},
			{'W', "weight", roleReadOnly, "multiplier for its capacity", func(p *Phys, _ time.Time) any { return cmp.Or(p.Weight, 1) }},
			{'L', "labels", roleReadOnly, "labels, comma-separated", physLabels},
			{'n', "chosen", roleReadOnly, "times that this agent chose it", func(p *Phys, _ time.Time) any { return p.Chosen }},
			{'q', "under_way", roleReadOnly, "requests in flight from this agent", physInFlight},
			{'A', "age", roleReadOnly, "seconds since statistics were last pushed", func(p *Phys, now time.Time) any { return secondsSince(p.Updated, now) }},
			{'e', "expect", roleReadOnly, "maximum seconds between pushes; 0 means no limit", physExpectedInterval},
			{'S', allStatsCode, roleReadOnly, "all statistics, comma-separated", func(p *Phys, _ time.Time) any { return p.Stats }},
			physStatCode('c', "cpu", "statistic: CPU usage (the letter is mod_athena's, the meaning is backhand's)"),
			physStatCode('l', "load1", "statistic: 1-minute load average"),
			physStatCode('m', "mem_used", "statistic: fraction of memory in use"),
			physStatCode('d', "db", "statistic: open database connections"),
			physStatCode('j', "threads", "statistic: threads, for example of a JVM"),
		},
	}
}

// physStatCode assigns a letter to a common statistic. Other statistics have only their name.
func physStatCode(letter byte, name, description string) fieldCode[Phys] {
	return fieldCode[Phys]{letter, name, roleStatistic, description, func(p *Phys, _ time.Time) any { return statValue(p.Stats, name) }}
}

func memberKind(isNode bool) string {
	if isNode {
		return "node"
	}
	return "physical"
}

func formatInOut(out bool) string {
	if out {
		return "out"
	}
	return "in"
}

func physInOut(p *Phys, _ time.Time) any { return formatInOut(p.Standing.Out) }

func physCapacity(p *Phys, _ time.Time) any { return nilIfZero(p.Capacity) }

func physInFlight(p *Phys, _ time.Time) any { return int(p.Under) }

func physExpectedInterval(p *Phys, _ time.Time) any { return roundedSeconds(p.Expect) }

func physReason(p *Phys, _ time.Time) any { return cmp.Or(p.Standing.Why, p.Why) }

func physSecondsInState(p *Phys, now time.Time) any { return secondsSince(p.Standing.Since, now) }

func physLabels(p *Phys, _ time.Time) any {
	all := make([]string, 0, len(p.Labels))
	for _, l := range p.Labels {
		if l.Value != "" {
			all = append(all, l.Key+"="+l.Value)
		} else {
			all = append(all, l.Key)
		}
	}
	return all
}

// newFarmTable returns the codes for farms. Only f is known to match mod_athena.
func newFarmTable() *codeTable[Farm] {
	return &codeTable[Farm]{
		entityKind: "farm",
		nameOf:     func(f *Farm) string { return f.Name },
		codes: []fieldCode[Farm]{
			{'h', "name", roleName, "name; * matches any characters", func(f *Farm, _ time.Time) any { return f.Name }},
			{'g', "farm", roleNameAlias, "alias of name", func(f *Farm, _ time.Time) any { return f.Name }},
			{'f', "format", roleFormat, "response format, or json (mod_athena)", nil},
			{'o', "state", roleState, "on or off", func(f *Farm, _ time.Time) any { return formatOnOff(&f.Standing) }},
			{'u', "health", roleHealth, "up or down", func(f *Farm, _ time.Time) any { return formatUpDown(f.Standing.Down) }},
			{'r', "why", roleReason, "reason for its state or health", func(f *Farm, _ time.Time) any { return f.Standing.Why }},
			{'t', "since", roleReadOnly, "seconds since its state or health last changed", farmSecondsInState},
			{'m', "members", roleReadOnly, "number of members", func(f *Farm, _ time.Time) any { return f.Members }},
			{'x', "fit", roleReadOnly, "number of eligible members", func(f *Farm, _ time.Time) any { return f.Candidates }},
			{'M', "names", roleReadOnly, "member names, comma-separated", func(f *Farm, _ time.Time) any { return f.Names }},
			{'s', "chain", roleReadOnly, "steps of the chain for balance queries, comma-separated", farmChain},
			{'n', "chosen", roleReadOnly, "times that this agent chose one of its members", func(f *Farm, _ time.Time) any { return f.Chosen }},
			{'O', "forward_off", roleReadOnly, "fallback while it is off", farmForwardOff},
			{'D', "forward_down", roleReadOnly, "fallback while it is down or has no eligible member", farmForwardDown},
		},
	}
}

func farmSecondsInState(f *Farm, now time.Time) any { return secondsSince(f.Standing.Since, now) }

func farmChain(f *Farm, _ time.Time) any { return f.Chain }

func farmForwardOff(f *Farm, _ time.Time) any { return formatForward(f.Forwards.Off) }

func farmForwardDown(f *Farm, _ time.Time) any { return formatForward(f.Forwards.Down) }

func formatForward(f node.Forward) string {
	if f.URL != nil {
		return f.URL.Redacted()
	}
	return f.Farm
}

func newEngineTable() *codeTable[Self] {
	return &codeTable[Self]{
		entityKind: "engine",
		nameOf:     func(s *Self) string { return s.Name },
		codes: []fieldCode[Self]{
			{'h', "name", roleName, "agent name", func(s *Self, _ time.Time) any { return s.Name }},
			{'f', "format", roleFormat, "response format, or json (mod_athena)", nil},
			{'i', "id", roleReadOnly, "node id", func(s *Self, _ time.Time) any { return s.ID }},
			{'v', "version", roleReadOnly, "agent version", func(s *Self, _ time.Time) any { return s.Version }},
			{'t', "uptime", roleReadOnly, "seconds since the agent started", func(s *Self, now time.Time) any { return secondsSince(s.Started, now) }},
			{'F', "farms", roleReadOnly, "number of known farms", func(s *Self, _ time.Time) any { return s.Farms }},
			{'P', "physicals", roleReadOnly, "number of known physicals", func(s *Self, _ time.Time) any { return s.Physicals }},
			{'N', "nodes", roleReadOnly, "number of known nodes", func(s *Self, _ time.Time) any { return s.Nodes }},
			{'q', "queries", roleReadOnly, "number of balance queries, counted per farm", func(s *Self, _ time.Time) any { return s.Queries }},
			{'U', "taken", roleReadOnly, "number of accepted updates", func(s *Self, _ time.Time) any { return s.Updates }},
			{'X', "mirrored", roleReadOnly, "farm and physical entries received by mirroring", func(s *Self, _ time.Time) any { return s.Mirrored }},
			{'M', "mirrors", roleReadOnly, "mirror targets and their status", func(s *Self, _ time.Time) any { return s.Mirrors }},
			{'R', "refused", roleReadOnly, "number of rejected HTTP requests", func(s *Self, _ time.Time) any { return s.Refused }},
		},
	}
}
