package candidacy_test

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"slices"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// generatedFarm is a random farm of equal members. A test chooses their responses and active
// requests, and observes the decisions of a chain.
type generatedFarm struct {
	*node.Farm
	rng   *rand.Rand
	parts node.Parts
	chain *candidacy.Chain
	size  int
	usual time.Duration // the response time of a healthy member
	gap   time.Duration // between requests
}

// reply is a member's response to one request.
type reply struct {
	status int
	took   time.Duration
	pinned bool
}

// forGeneratedFarms checks a property on farms of proxying, announcing and static members.
func forGeneratedFarms(t *testing.T, check func(*testing.T, *generatedFarm)) {
	farms := uint64(12)
	if os.Getenv("BACKHAND_TEST") == "all" {
		farms = 100
	}
	for seed := range farms {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { check(t, generateFarm(seed)) })
	}
}

func drawOne[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

func generateFarm(seed uint64) *generatedFarm {
	rng := rand.New(rand.NewPCG(seed, 1))
	f := &generatedFarm{
		rng: rng, size: drawOne(rng, 2, 2, 3, 4, 5, 6, 9),
		parts: node.Parts{Taken: candidacytest.Now(), Live: node.NewLiveSet()},
		chain: candidacytest.Chain(candidacy.Builtin(), "auto"),
		usual: time.Duration(50+rng.IntN(950)) * time.Millisecond,
		gap:   time.Duration(10+rng.IntN(90)) * time.Millisecond,
	}
	nodes, direct := drawOne(rng, 0, f.size, f.size, 1+rng.IntN(f.size)), rng.IntN(3) == 0
	service := node.Service{
		Farm: "web", Ready: true, Slots: drawOne(rng, 1., 2, 4, 8, 32),
		Learned: true,
	}
	for i := range f.size {
		name := fmt.Sprint("m", i)
		if i < nodes {
			f.parts.Nodes = append(f.parts.Nodes, &node.Node{
				ID: node.ID{byte(i + 1)}, Name: name, State: node.Up, AnnounceOnly: direct,
				Heard: f.parts.Taken, Interval: time.Hour, Services: []node.Service{service},
			})
		} else {
			f.parts.Physicals = append(f.parts.Physicals, node.Physical{Farm: "web", Name: name, URL: &url.URL{Host: name}})
		}
	}
	f.takeSnapshot()
	return f
}

func (f *generatedFarm) takeSnapshot() { f.Farm = node.NewSnapshot(f.parts).Farm("web") }

// chooseMember returns the index of the member for a request.
func (f *generatedFarm) chooseMember(path string) int {
	req := &candidacy.Request{Method: "GET", Path: path, Now: f.parts.Taken, Rand: f.rng, Farm: f.Farm}
	return slices.Index(f.Members, f.chain.Select(req, f.chain.AppendCandidates(nil, req, nil))[0])
}

// sendRequest records a request to a member and its reply.
func (f *generatedFarm) sendRequest(member int, path string, r reply) {
	s := node.Sample{Class: node.ClassOf("GET", "", path), Status: r.status, Took: r.took, Pinned: r.pinned}
	if r.status >= 500 {
		s.Result = node.Failed
	} else if r.status >= 300 {
		s.Result = node.Rejected
	}
	live := f.Members[member].Live
	live.StartClass(s.Class)
	live.Record(f.parts.Taken, s)
	live.End()
	f.parts.Taken = f.parts.Taken.Add(f.gap)
	if f.rng.IntN(4) == 0 {
		f.takeSnapshot()
	}
}

// balanceRounds lets the chain distribute so many requests per member, and returns each member's
// requests relative to an equal share.
func (f *generatedFarm) balanceRounds(rounds int, respond func(member int) reply) []float64 {
	shares := make([]float64, f.size)
	for range rounds * f.size {
		i := f.chooseMember("/")
		f.sendRequest(i, "/", respond(i))
		shares[i] += 1 / float64(rounds)
	}
	f.takeSnapshot()
	return shares
}

// replyAfter returns a success that takes factor times as long as usual.
func (f *generatedFarm) replyAfter(factor float64) reply {
	return reply{status: 200, took: time.Duration(factor * float64(f.usual))}
}

func (f *generatedFarm) respondNormally(int) reply { return f.replyAfter(1) }

// respondOddly makes the first n members give the reply, and the others respond normally.
func (f *generatedFarm) respondOddly(n int, odd reply) func(int) reply {
	return func(member int) reply {
		if member < n {
			return odd
		}
		return f.replyAfter(1)
	}
}

func (f *generatedFarm) setActive(member, n int) {
	live := f.Members[member].Live
	for live.Active() < int64(n) {
		live.StartClass(node.ClassOf("GET", "", "/large.pdf")) // does not affect the turns for pages
	}
	for live.Active() > int64(n) {
		live.End()
	}
}

// drawActive gives each member a random number of active requests below limit, and returns them.
func (f *generatedFarm) drawActive(limit int) []int {
	active := make([]int, f.size)
	for i := range active {
		active[i] = f.rng.IntN(limit)
		f.setActive(i, active[i])
	}
	return active
}

func (f *generatedFarm) countMembers(matches func(*node.Member) bool) int {
	return f.size - len(slices.DeleteFunc(slices.Clone(f.Members), matches))
}

func isDemoted(m *node.Member) bool { return !m.Demoted.IsZero() }

func homePenalty(m *node.Member) node.Penalty { return m.Penalty(node.ClassOf("GET", "", "/")) }
