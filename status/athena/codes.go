package athena

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"backhand/gossip/node"
)

// role is what a code is for, beside being shown.
type role uint8

const (
	shows     role = iota // it can be read only
	selects               // it names whom a request concerns
	also                  // it is another name for that
	within                // it names the farm that they are in
	formats               // it says how the reply is written; it has no value of its own
	state                 // on, off or drain, can be written
	health                // up or down, can be written
	reason                // why, is written with one of those
	statistic             // it stands for the pushed statistic of its name
)

// code is a field of a farm, a physical or the engine: one letter, or its long name, stands for it in formats, and as a key.
type code[T any] struct {
	letter byte
	name   string
	role   role
	means  string // with "(mod_athena)" at its end if it is attested there; else it is our own
	value  func(v *T, now time.Time) any
}

// table is all codes of a kind of entity.
type table[T any] struct {
	what  string // "farm", "physical" or "engine"
	codes []code[T]
	name  func(*T) string
	farm  func(*T) string      // that it is in; nil: it is in none
	stats func(*T) []node.Stat // pushed; nil: it has none
	wild  func(*T) bool        // an update whose name holds a * concerns it; nil: always
}

// find returns the code of a letter or a long name. Every other name that a statistic may have is a statistic's. Nil: there
// is no such code.
func (t *table[T]) find(key string) *code[T] {
	for i := range t.codes {
		if c := &t.codes[i]; key == c.name || len(key) == 1 && key[0] == c.letter {
			return c
		}
	}
	if t.stats == nil || len(key) == 1 || !node.ValidStatName(key) {
		return nil // letters are kept for codes
	}
	return &code[T]{name: key, role: statistic, value: func(v *T, _ time.Time) any { return pushed(t.stats(v), key) }}
}

// pushed returns the value of a statistic, or nil.
func pushed(stats []node.Stat, name string) any {
	for i := range stats {
		if stats[i].Name == name {
			return stats[i].Value
		}
	}
	return nil
}

// noCode returns what to say of a key that find does not know.
func (t *table[T]) noCode(key string) string {
	var all []string
	for i := range t.codes {
		all = append(all, t.codes[i].keys())
	}
	statistics := ""
	if t.stats != nil {
		statistics = fmt.Sprintf(", or a statistic name: 2 to %d letters, digits, dots, hyphens and "+
			"underscores, starting with a letter",
			node.MaxStatName)
	}
	return fmt.Sprintf("unknown %s code %s: use one of %s%s", t.what, quote(key), strings.Join(all, ", "), statistics)
}

// keys returns the letter and the name, as h/name.
func (c *code[T]) keys() string { return string(rune(c.letter)) + "/" + c.name }

// appendLine writes all fields of an entity as k=v, its statistics last.
func (t *table[T]) appendLine(dst []byte, v *T, now time.Time) []byte {
	start := len(dst)
	for i := range t.codes {
		c := &t.codes[i]
		if c.listed() {
			if len(dst) > start {
				dst = append(dst, ' ')
			}
			dst = appendPair(dst, c.name, c.value(v, now))
		}
	}
	if t.stats != nil && len(t.stats(v)) > 0 {
		dst = appendStats(append(dst, ' '), t.stats(v), ' ')
	}
	return append(dst, '\n')
}

// listed reports whether the code has a place of its own where all fields of an entity are listed: statistics are there as
// what they are.
func (c *code[T]) listed() bool {
	return c.role != also && c.role != formats && c.role != statistic && c.name != allStats
}

// allStats is the name of the code for all statistics at once.
const allStats = "stats"

// object returns all fields of an entity for JSON.
func (t *table[T]) object(v *T, now time.Time) map[string]any {
	all := make(map[string]any, len(t.codes))
	for i := range t.codes {
		if c := &t.codes[i]; c.listed() || c.name == allStats {
			all[c.name] = jsonValue(c.value(v, now))
		}
	}
	return all
}

// help returns the table as text: letter, name, what can be done with it and what it means.
func (t *table[T]) help() string {
	var b strings.Builder
	for i := range t.codes {
		c := &t.codes[i]
		fmt.Fprintf(&b, "%c  %-12s %-8s %s\n", c.letter, c.name, c.uses(), c.means)
	}
	return b.String()
}

// uses says what can be done with a code.
func (c *code[T]) uses() string {
	switch c.role {
	case selects, also, within:
		return "selects"
	case formats:
		return "formats"
	case state, health, reason, statistic:
		return "written"
	}
	return "read"
}

// The words for whether an entity is in service. That a physical drains is our own.
const (
	onWord    = "on"
	offWord   = "off"
	drainWord = "drain"
)

func onOff(s *node.Standing) string {
	switch {
	case s.Off:
		return offWord
	case s.Drain:
		return drainWord
	}
	return onWord
}

func upDown(down bool) string {
	if down {
		return "down"
	}
	return "up"
}

// known returns a figure, or nil if it is 0, which stands for one that is not known.
func known(v float64) any {
	if v == 0 {
		return nil
	}
	return v
}

// physTable returns the codes of physicals. Of mod_athena's own table only h, f and %c are attested, and not what c means:
// its other letters take their places here once they are known.
func physTable() *table[Phys] {
	return &table[Phys]{
		what:  "physical",
		name:  func(p *Phys) string { return p.Name },
		farm:  func(p *Phys) string { return p.Farm },
		stats: func(p *Phys) []node.Stat { return p.Stats },
		wild:  func(p *Phys) bool { return !p.Node },
		codes: []code[Phys]{
			{'h', "name", selects, "its name; * stands for any characters (mod_athena)", func(p *Phys, _ time.Time) any { return p.Name }},
			{'f', "format", formats, "how the reply is written, or json (mod_athena)", nil},
			{'g', "farm", within, "the farm that it is in", func(p *Phys, _ time.Time) any { return p.Farm }},
			{'a', "url", shows, "its address", func(p *Phys, _ time.Time) any { return p.URL }},
			{'k', "kind", shows, "physical, or node if it runs an agent", func(p *Phys, _ time.Time) any { return kind(p.Node) }},
			{'o', "state", state, "on, off or drain", func(p *Phys, _ time.Time) any { return onOff(&p.Standing) }},
			{'u', "health", health, "up or down", func(p *Phys, _ time.Time) any { return upDown(p.Standing.Down) }},
			{'i', "updates", shows, "in or out: statistics come as expected, or do not", physUpdates},
			{'x', "fit", shows, "whether it may be chosen: yes or no", func(p *Phys, _ time.Time) any { return p.Fit }},
			{'r', "why", reason, "the reason for its state or health, or why it is not fit", physWhy},
			{'t', "since", shows, "for how many seconds its state and health have been so", physSince},
			{'C', "capacity", shows, "requests that it runs at full speed at once", physCapacity},
			{'W', "weight", shows, "by which its capacity is multiplied", func(p *Phys, _ time.Time) any { return cmp.Or(p.Weight, 1) }},
			{'L', "labels", shows, "its labels, with commas between them", physLabels},
			{'n', "chosen", shows, "how often this agent chose it", func(p *Phys, _ time.Time) any { return p.Chosen }},
			{'q', "under_way", shows, "requests that this agent has under way there", physUnder},
			{'A', "age", shows, "seconds since statistics came last", func(p *Phys, now time.Time) any { return since(p.Updated, now) }},
			{'e', "expect", shows, "seconds within which statistics are expected; 0: at any time", physExpect},
			{'S', allStats, shows, "all its statistics, with commas between them", func(p *Phys, _ time.Time) any { return p.Stats }},
			physStat('c', "cpu", "statistic: use of the CPUs (mod_athena has the letter, the meaning is ours)"),
			physStat('l', "load1", "statistic: load average of the last minute"),
			physStat('m', "mem_used", "statistic: part of the memory that is used"),
			physStat('d', "db", "statistic: open database connections"),
			physStat('j', "threads", "statistic: threads, of a JVM for instance"),
		},
	}
}

// physStat is a letter for a statistic that is often pushed. Every other one has its long name only.
func physStat(letter byte, name, means string) code[Phys] {
	return code[Phys]{letter, name, statistic, means, func(p *Phys, _ time.Time) any { return pushed(p.Stats, name) }}
}

func kind(isNode bool) string {
	if isNode {
		return "node"
	}
	return "physical"
}

func inOut(out bool) string {
	if out {
		return "out"
	}
	return "in"
}

func physUpdates(p *Phys, _ time.Time) any { return inOut(p.Standing.Out) }

func physCapacity(p *Phys, _ time.Time) any { return known(p.Capacity) }

func physUnder(p *Phys, _ time.Time) any { return int(p.Under) }

func physExpect(p *Phys, _ time.Time) any { return seconds(p.Expect) }

func physWhy(p *Phys, _ time.Time) any { return cmp.Or(p.Standing.Why, p.Why) }

func physSince(p *Phys, now time.Time) any { return since(p.Standing.Since, now) }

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

// farmTable returns the codes of farms. Nothing of mod_athena's table is attested but that there was one, and f.
func farmTable() *table[Farm] {
	return &table[Farm]{
		what: "farm",
		name: func(f *Farm) string { return f.Name },
		codes: []code[Farm]{
			{'h', "name", selects, "its name; * stands for any characters", func(f *Farm, _ time.Time) any { return f.Name }},
			{'g', "farm", also, "the same", func(f *Farm, _ time.Time) any { return f.Name }},
			{'f', "format", formats, "how the reply is written, or json (mod_athena)", nil},
			{'o', "state", state, "on or off", func(f *Farm, _ time.Time) any { return onOff(&f.Standing) }},
			{'u', "health", health, "up or down", func(f *Farm, _ time.Time) any { return upDown(f.Standing.Down) }},
			{'r', "why", reason, "the reason for its state or health", func(f *Farm, _ time.Time) any { return f.Standing.Why }},
			{'t', "since", shows, "for how many seconds its state and health have been so", farmSince},
			{'m', "members", shows, "how many members it has", func(f *Farm, _ time.Time) any { return f.Members }},
			{'x', "fit", shows, "how many of them may be chosen", func(f *Farm, _ time.Time) any { return f.Candidates }},
			{'M', "names", shows, "their names, with commas between them", func(f *Farm, _ time.Time) any { return f.Names }},
			{'s', "chain", shows, "the steps by which queries choose, with commas between them", farmChain},
			{'n', "chosen", shows, "how often this agent chose a member of it", func(f *Farm, _ time.Time) any { return f.Chosen }},
			{'O', "forward_off", shows, "where requests go while it is off", farmForwardOff},
			{'D', "forward_down", shows, "where requests go while it is down, or nobody is fit", farmForwardDown},
		},
	}
}

func farmSince(f *Farm, now time.Time) any { return since(f.Standing.Since, now) }

func farmChain(f *Farm, _ time.Time) any { return f.Chain }

func farmForwardOff(f *Farm, _ time.Time) any { return forward(f.Forwards.Off) }

func farmForwardDown(f *Farm, _ time.Time) any { return forward(f.Forwards.Down) }

func forward(f node.Forward) string {
	if f.URL != nil {
		return f.URL.Redacted()
	}
	return f.Farm
}

// engineTable returns the codes of the engine itself.
func engineTable() *table[Self] {
	return &table[Self]{
		what: "engine",
		name: func(s *Self) string { return s.Name },
		codes: []code[Self]{
			{'h', "name", selects, "the agent's name", func(s *Self, _ time.Time) any { return s.Name }},
			{'f', "format", formats, "how the reply is written, or json (mod_athena)", nil},
			{'i', "id", shows, "the node's id", func(s *Self, _ time.Time) any { return s.ID }},
			{'v', "version", shows, "the agent's version", func(s *Self, _ time.Time) any { return s.Version }},
			{'t', "uptime", shows, "seconds since it was started", func(s *Self, now time.Time) any { return since(s.Started, now) }},
			{'F', "farms", shows, "how many farms it knows", func(s *Self, _ time.Time) any { return s.Farms }},
			{'P', "physicals", shows, "how many physicals it knows", func(s *Self, _ time.Time) any { return s.Physicals }},
			{'N', "nodes", shows, "how many nodes it knows", func(s *Self, _ time.Time) any { return s.Nodes }},
			{'q', "queries", shows, "how often a member was asked for", func(s *Self, _ time.Time) any { return s.Queries }},
			{'U', "taken", shows, "updates that were taken", func(s *Self, _ time.Time) any { return s.Updates }},
			{'X', "mirrored", shows, "farms and physicals of which another engine told", func(s *Self, _ time.Time) any { return s.Mirrored }},
			{'M', "mirrors", shows, "engines to which it is mirrored, and how that goes", func(s *Self, _ time.Time) any { return s.Mirrors }},
			{'R', "refused", shows, "requests over HTTP that were refused", func(s *Self, _ time.Time) any { return s.Refused }},
		},
	}
}
