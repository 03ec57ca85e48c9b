package status

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// eventStatePool is the State of an event in which requests waited for the workers of a host.
const eventStatePool = "pool"

const (
	// A queue that returns within poolPause continues its event.
	poolPause = time.Minute
	// Below minFreeCPUs, more workers would only share them.
	minFreeCPUs = 0.2
)

// Pool says that requests wait at a socket of a host, because all its workers are busy.
type Pool struct {
	Socket  string `json:"socket"`
	Waiting int    `json:"waiting"`
	Workers int    `json:"workers,omitempty"` // 0 if unknown
	Text    string `json:"text"`              // with the state of the CPUs, and the advice
}

// describePool returns text such as "15 requests wait at php.sock, whose 5 workers are busy".
func describePool(p node.Pool, wait, are string) string {
	text := strconv.Itoa(p.Waiting) + " requests " + wait + " at " + human.Printable(p.Socket)
	switch {
	case p.Workers == 1:
		return text + ", whose only worker " + map[string]string{"are": "is", "were": "was"}[are] + " busy"
	case p.Workers > 1:
		return text + ", whose " + strconv.Itoa(p.Workers) + " workers " + are + " busy"
	}
	return text
}

// describeFreeCPUs returns text such as "90% free".
func describeFreeCPUs(free float64) string {
	if free < minFreeCPUs {
		return "full"
	}
	return FormatWholePercent(free) + " free"
}

// freeCPUs returns the share of a node's CPUs that has been idle in the last seconds. p may be nil.
func (p *hostHistory) freeCPUs(n *node.Node) float64 {
	const samples = 3
	if p == nil || p.cpu.count == 0 {
		return FiniteOrZero(n.Stats.CPUIdle)
	}
	return 1 - p.cpu.meanOfLast(samples)
}

// findPool returns the full pool of a member's host, or nil.
func (cs *clusterStatus) findPool(m *memberStatus) *Pool {
	if !m.hasHostMetrics() || m.member.Node.Stats.Use.Pool.Waiting == 0 {
		return nil
	}
	n := m.member.Node
	p, free := n.Stats.Use.Pool, cs.history.hosts[n.ID].freeCPUs(n)
	sharesFault := func(s node.Service) bool { return cs.findFarm(s.Farm).diagnosis.code == diagnosisShared }
	finishesNothing := func(s node.Service) bool {
		return slices.ContainsFunc(cs.findFarm(s.Farm).members, func(o *memberStatus) bool {
			active, _, _ := o.member.Counts()
			return o.member.Node == n && active > 0 && !o.history.hasJustCompleted(cs.now)
		})
	}
	setting, action := "the number of workers", "add workers"
	if strings.Contains(p.Socket, "php") || strings.Contains(p.Socket, "fpm") {
		setting, action = "pm.max_children", "raise pm.max_children"
	}
	advice := ". If the database is quick, " + action + "."
	switch {
	case free < minFreeCPUs:
		advice = ", so more workers would not help."
	case slices.ContainsFunc(n.Services, finishesNothing):
		advice = ". No request finishes, so check what the workers wait for, such as the database."
	case slices.ContainsFunc(n.Services, sharesFault):
		advice = ". Requests have not risen, so check the database first, and only then " + setting + "."
	}
	text := describePool(p, "wait", "are") + ". Its CPUs are " + describeFreeCPUs(free) + advice
	return &Pool{human.Printable(p.Socket), p.Waiting, p.Workers, text}
}

// describeFullPool returns a clause about the longest queue on the hosts of a diagnosis, or "".
func (cs *clusterStatus) describeFullPool(f *farmStatus, d diagnosis) string {
	var worst *node.Node
	for _, m := range f.members {
		n := m.member.Node
		isNamed := len(d.hosts) == 0 || slices.Contains(d.hosts, human.Printable(m.member.Name))
		if isNamed && m.hasHostMetrics() && n.Stats.Use.Pool.Waiting > cmp.Or(worst, new(node.Node)).Stats.Use.Pool.Waiting {
			worst = n
		}
	}
	if worst == nil {
		return ""
	}
	return "; on " + ShortenName(human.Printable(worst.Name)) + ", " + describePool(worst.Stats.Use.Pool, "wait", "are") +
		", and the CPUs are " + describeFreeCPUs(cs.history.hosts[worst.ID].freeCPUs(worst))
}

// poolHistory follows the queues of one host.
type poolHistory struct {
	period
	seconds, freeCPUs float64 // sums over the samples with a queue
	longest           node.Pool
	event             *Event // nil until they have lasted minLeadTime in all
}

// recordPool keeps an event for the times in which requests wait for a host's workers.
func (p *hostHistory) recordPool(events *eventLog, m *memberStatus, now time.Time) {
	h, n := &p.pool, m.member.Node
	pool := n.Stats.Use.Pool
	if pool.Waiting == 0 || !m.hasHostMetrics() {
		if h.event != nil && !h.isOpen(now) {
			events.setEnd(h.event, h.until)
		}
		return
	}
	if now.Sub(h.until) > poolPause || (h.event == nil && !h.isOpen(now)) {
		*h = poolHistory{since: now}
	}
	h.until, h.seconds, h.freeCPUs = now, h.seconds+sampleInterval.Seconds(), h.freeCPUs+FiniteOrZero(n.Stats.CPUIdle)
	if pool.Waiting > h.longest.Waiting {
		h.longest = pool
	}
	why := "up to " + describePool(h.longest, "waited", "were") + ", and its CPUs were " + describeFreeCPUs(h.freeCPUs/h.seconds)
	switch {
	case h.event == nil && h.seconds >= minLeadTime.Seconds():
		h.event = events.begin(Event{At: h.since, Member: n.Name, State: eventStatePool, Why: why}, now)
	case h.event != nil:
		events.setEnd(h.event, time.Time{})
		if int(h.seconds)%int(spellUpdateInterval.Seconds()) == 0 {
			events.explain(h.event, why, diagnosis{}, nil)
		}
	}
}
