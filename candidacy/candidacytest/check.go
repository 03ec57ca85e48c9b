package candidacytest

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// Option relaxes the contract that [Check] enforces.
type Option func(*contract)

// MayAddSelf allows a step to add this node to the candidates, as addSelf does.
func MayAddSelf() Option { return func(p *contract) { p.mayAddSelf = true } }

// MayAddDraining allows a step to add draining members, as bySession does.
func MayAddDraining() Option { return func(p *contract) { p.mayAddDraining = true } }

type contract struct{ mayAddSelf, mayAddDraining bool }

// Check tests a step against the contract of [candidacy.Func] on random clusters. The result must
// be a subset of the input without duplicates, and deterministic for a given seed. The step must
// not modify the farm, or panic with one member, no members or nil Fields. Check also runs the step
// concurrently, so that -race detects shared state.
func Check(t *testing.T, step candidacy.Step, opts ...Option) {
	t.Helper()
	var p contract
	for _, o := range opts {
		o(&p)
	}
	rapid.Check(t, func(t *rapid.T) {
		if err := drawCase(t).check(step, p); err != nil {
			t.Fatal(err)
		}
	})
	t.Run("concurrent requests", func(t *testing.T) {
		f := Cluster("self www1 load=1\nwww2 load=2\nwww3 age=8s stat.queue=2\nwww4 state=draining\n" +
			"physical app1 stat.queue=1 label=gpu\nphysical app2 off forward_off=reports")
		for range 4 {
			t.Run("", func(t *testing.T) {
				t.Parallel()
				for range 20 {
					req := Request(f)
					step.Run(req, slices.Clone(f.Candidates))
				}
			})
		}
	})
}

// testCase is the input of a step: a cluster, a request and the candidates.
type testCase struct {
	cluster          string // in the syntax of Snapshot
	candidateIndexes []int  // into the farm's Candidates
	fields           candidacy.Fields
	seed             uint64
	noFarm           bool
}

// check runs the step and returns the first contract violation.
func (c testCase) check(step candidacy.Step, p contract) error {
	f := Cluster(c.cluster)
	before, in := copyFarm(f), c.candidates(f)
	first, req := c.run(step, f)
	if !requestUnchanged(req, c.request(f)) {
		return fmt.Errorf("the step changed the request in a field other than Redirect")
	}
	if step.Note != nil {
		for _, m := range f.Members {
			if n := step.Note(req, m); strings.ContainsAny(n, "\r\n") {
				return fmt.Errorf("the note %q is not one line", n)
			}
		}
	}
	if d := cmp.Diff(before, copyFarm(f), farmCopyCmpOption()); d != "" {
		return fmt.Errorf("the step modified its read-only input (-before +after):\n%s", d)
	}
	if err := p.checkResult(f, in, first); err != nil {
		return fmt.Errorf("%w\ncandidates: %s\nresult: %s\ncluster:\n%s", err, Names(in), Names(first), c.cluster)
	}
	second, again := c.run(step, f)
	if !slices.Equal(first, second) {
		return fmt.Errorf("same seed, different result: %s, then %s\ncluster:\n%s", Names(first), Names(second), c.cluster)
	}
	if a, b := redirectTargets(req, f), redirectTargets(again, f); a != b {
		return fmt.Errorf("same seed, different redirect: %s, then %s", a, b)
	}
	return c.checkShortcuts(step, f, first)
}

// checkShortcuts verifies that First, Ahead and OnlyFirst agree with result, the output of Run.
func (c testCase) checkShortcuts(step candidacy.Step, f *node.Farm, result []*node.Member) error {
	in := c.candidates(f)
	if step.First != nil {
		first := step.First(c.request(f), slices.Clone(in))
		if len(first) != len(result) || (len(first) > 0 && first[0] != result[0]) {
			return fmt.Errorf("step.First returned %s, but Run returned %s\ncluster:\n%s", Names(first), Names(result), c.cluster)
		}
	}
	if step.Ahead != candidacy.Never {
		again := step.Run(c.request(f), slices.Clone(result))
		left := slices.DeleteFunc(in, func(m *node.Member) bool { return !slices.Contains(result, m) })
		if !slices.Equal(again, result) || !slices.Equal(left, result) {
			return fmt.Errorf("step.Ahead is set, but the step is not an idempotent, order-preserving filter: %s, then %s", Names(result), Names(again))
		}
	}
	if step.OnlyFirst && !slices.Equal(result, c.candidates(f)) {
		return fmt.Errorf("OnlyFirst is set, but Run returned %s for candidates %s", Names(result), Names(c.candidates(f)))
	}
	return nil
}

// run runs the step as a chain would.
func (c testCase) run(step candidacy.Step, f *node.Farm) ([]*node.Member, *candidacy.Request) {
	req := c.request(f)
	return step.Run(req, c.candidates(f)), req
}

func (c testCase) request(f *node.Farm) *candidacy.Request {
	req := Request(f)
	req.Rand, req.Fields = Rand(c.seed), c.fields
	if c.noFarm {
		req.Farm = nil
	}
	return req
}

// requestUnchanged reports whether the request's read-only fields are unchanged.
func requestUnchanged(after, before *candidacy.Request) bool {
	return after.Method == before.Method && after.Host == before.Host && after.Path == before.Path &&
		after.Client == before.Client && after.Now.Equal(before.Now) && after.Farm == before.Farm
}

func (c testCase) candidates(f *node.Farm) []*node.Member {
	in := make([]*node.Member, len(c.candidateIndexes))
	for i, k := range c.candidateIndexes {
		in[i] = f.Candidates[k]
	}
	return in
}

// checkResult returns an error if out has nil, duplicate or disallowed members.
func (p contract) checkResult(f *node.Farm, in, out []*node.Member) error {
	for i, m := range out {
		switch {
		case m == nil:
			return fmt.Errorf("nil member in the result")
		case slices.Contains(out[:i], m):
			return fmt.Errorf("%s appears twice in the result", m.Name)
		case slices.Contains(in, m):
		case p.mayAddSelf && m == f.Self && m.Unfit() == "" && f.Standing.Fit():
		case p.mayAddDraining && slices.Contains(f.Draining, m):
		default:
			return fmt.Errorf("%s is in the result but was not a candidate", m.Name)
		}
	}
	return nil
}

// redirectTargets returns the redirect host of each member.
func redirectTargets(req *candidacy.Request, f *node.Farm) string {
	if !req.Redirect.On {
		return "none"
	}
	var hosts []string
	for _, m := range f.Members {
		hosts = append(hosts, req.Redirect.Host(req, m))
	}
	return strings.Join(hosts, " ")
}

// farmCopy is a deep copy of everything in a farm that a step can see.
type farmCopy struct {
	Farm    node.Farm
	Members []node.Member
	Nodes   []node.Node
	Apps    []node.Physical
	URLs    []string
	Live    []string
}

func copyFarm(f *node.Farm) farmCopy {
	p := farmCopy{Farm: *f}
	p.Farm.Members, p.Farm.Candidates = slices.Clone(f.Members), slices.Clone(f.Candidates)
	p.Farm.Draining, p.Farm.Prepared = slices.Clone(f.Draining), nil
	for _, m := range f.Members {
		p.Members = append(p.Members, *m)
		l := m.Live
		p.Live = append(p.Live, fmt.Sprintf("%d in flight, %d chosen, %d failed, %d refused, unreachable: %v",
			l.Outstanding(), l.Chosen(), l.Failed(), l.Refused(), l.Unreachable(Now())))
		if m.Node == nil {
			app := *m.Physical
			app.Labels, app.Stats = slices.Clone(app.Labels), slices.Clone(app.Stats)
			p.Apps, p.URLs = append(p.Apps, app), append(p.URLs, m.URL.String())
			continue
		}
		n := *m.Node
		n.Services, n.Labels = slices.Clone(n.Services), slices.Clone(n.Labels)
		for i := range n.Services {
			n.Services[i].Pushed = slices.Clone(n.Services[i].Pushed)
		}
		p.Nodes = append(p.Nodes, n)
	}
	return p
}

// farmCopyCmpOption compares member pointers by identity and everything else by value.
func farmCopyCmpOption() cmp.Option {
	return cmp.Options{
		cmpopts.EquateComparable(netip.Addr{}, netip.AddrPort{}, node.Member{}),
		cmp.Comparer(func(a, b *node.Member) bool { return a == b }),
		cmpopts.IgnoreUnexported(node.Farm{}),
	}
}
