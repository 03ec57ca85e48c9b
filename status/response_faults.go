package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

// Fault is a protocol error in a member's response.
type Fault struct {
	Farm, Member string
	Kind         string // one-word identifier
	Text         string // description
	Refused      bool   // the response was ambiguous and was rejected, rather than normalized
}

// FaultCount counts one kind of fault for one member.
type FaultCount struct {
	Farm    string    `json:"farm"`
	Member  string    `json:"member"`
	Kind    string    `json:"kind"`
	Text    string    `json:"text"`
	Refused bool      `json:"refused"`
	N       uint64    `json:"n"`
	Path    string    `json:"path"` // of the last affected request, redacted
	Last    time.Time `json:"last"`
}

// Member names and paths are untrusted. Beyond maxFaultCounters, members share overflowLabel.
const (
	maxFaultCounters = 512
	maxFaultPath     = 200 // bytes
)

// faultFindingTTL is how long a finding remains after a member's last fault.
const faultFindingTTL = time.Hour

// faultCollector counts malformed responses. Requests without faults never take its lock.
type faultCollector struct {
	now  func() time.Time
	desc *prometheus.Desc

	mu     sync.Mutex
	counts map[faultKey]*FaultCount
}

type faultKey struct {
	farm, member, kind string
	refused            bool
}

func newFaultCollector(now func() time.Time) *faultCollector {
	return &faultCollector{now: now, counts: map[faultKey]*FaultCount{}, desc: prometheus.NewDesc("backhand_answer_faults_total",
		"Malformed responses from members, by kind of fault. The result is mended if the response "+
			"was unambiguous and was normalized, or refused if it was rejected.",
		[]string{"farm", "member", "kind", "result"}, nil)}
}

func (c *faultCollector) observe(path string, faults []Fault) {
	now := c.now().Round(0)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range faults {
		key := faultKey{f.Farm, f.Member, f.Kind, f.Refused}
		n := c.counts[key]
		if n == nil && len(c.counts) >= maxFaultCounters {
			key = faultKey{overflowLabel, overflowLabel, overflowLabel, f.Refused}
			f.Text = "Too many members to list separately."
			n = c.counts[key]
		}
		if n == nil {
			key.farm = strings.Clone(key.farm)
			key.member = strings.Clone(key.member)
			key.kind = strings.Clone(key.kind)
			n = &FaultCount{Farm: human.Printable(key.farm), Member: human.Printable(key.member), Kind: human.Printable(key.kind), Text: f.Text, Refused: f.Refused}
			c.counts[key] = n
		}
		n.N++
		n.Last = now
		n.Path = human.Printable(strings.Clone(human.RedactPath(path[:min(len(path), maxFaultPath)])))
	}
}

// list returns the counts, sorted by farm and member.
func (c *faultCollector) list() []FaultCount {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]FaultCount, 0, len(c.counts))
	for _, n := range c.counts {
		all = append(all, *n)
	}
	slices.SortFunc(all, func(a, b FaultCount) int {
		return cmp.Or(strings.Compare(a.Farm, b.Farm), strings.Compare(a.Member, b.Member), strings.Compare(a.resultLabel(), b.resultLabel()),
			strings.Compare(a.Kind, b.Kind))
	})
	return all
}

func (n *FaultCount) resultLabel() string {
	if n.Refused {
		return "refused"
	}
	return "mended"
}

// Describe implements [prometheus.Collector].
func (c *faultCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

// Collect implements [prometheus.Collector].
func (c *faultCollector) Collect(ch chan<- prometheus.Metric) {
	e := metricEmitter{ch: ch, seen: map[seriesKey]bool{}}
	for _, n := range c.list() {
		e.counter(c.desc, n.N, n.Farm, n.Member, n.Kind, n.resultLabel())
	}
}

// maxFaultFindings limits per-member findings, since one faulty script may run on all members.
const maxFaultFindings = 8

// faultFindings turns recent faults into findings. all must be sorted as by faultCollector.list.
func faultFindings(all []FaultCount, now time.Time) (out []finding.Finding) {
	more := 0
	for i := 0; i < len(all); {
		first := all[i]
		kinds := []string{}
		path := ""
		last := time.Time{}
		for ; i < len(all) && all[i].Farm == first.Farm && all[i].Member == first.Member && all[i].Refused == first.Refused; i++ {
			if now.Sub(all[i].Last) > faultFindingTTL {
				continue
			}
			kinds = append(kinds, fmt.Sprintf("%s %d", all[i].Kind, all[i].N))
			if all[i].Last.After(last) {
				path, last = all[i].Path, all[i].Last
			}
		}
		switch {
		case len(kinds) == 0:
			continue
		case len(out) == maxFaultFindings:
			more++
			continue
		}
		format := "%s (farm %s) sends malformed responses (%s; last at %s); they are normalized, but " +
			"each one costs a new connection"
		if first.Refused {
			format = "%s (farm %s) sends ambiguous responses (%s; last at %s), so clients get 502"
		}
		const remedy = "fix the server or script that generates them"
		problem := fmt.Sprintf(format, first.Member, first.Farm, strings.Join(kinds, ", "), path)
		out = append(out, finding.Finding{Kind: finding.Answers.Name, Text: problem + "; " + remedy, Remedy: remedy})
	}
	if more > 0 {
		const remedy = "see view.json for the list"
		text := fmt.Sprintf("%d more members send malformed responses; %s", more, remedy)
		out = append(out, finding.Finding{Kind: finding.Answers.Name, Text: text, Remedy: remedy})
	}
	return out
}
