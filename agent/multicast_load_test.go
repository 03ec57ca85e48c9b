package agent

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

// jobSampler measures an idle host, or one whose CPUs a batch job takes.
type jobSampler struct{ hasJob atomic.Bool }

func (s *jobSampler) Sample(time.Time) (node.Stats, error) {
	if s.hasJob.Load() {
		return node.Stats{CPUs: 2, Load1: 4, Use: node.HostUse{Cores: 2, CPU: 1, Unit: "backup.service"}}, nil
	}
	return node.Stats{CPUs: 2, CPUIdle: 1, Use: node.HostUse{Cores: 2}}, nil
}

// startSampledAgent starts an agent on 127.0.0.host that knows no other host by its address.
func startSampledAgent(t *testing.T, host int, name, settings string, s *jobSampler) *fixture {
	f := prepareAgent(t, "")
	f.url = fmt.Sprintf("http://127.0.0.%d:%s", host, portOfAddr(freePort(t)))
	f.writeConfig(fmt.Sprintf(`cluster = "test"
[node]
name = %q
address = "{listen}"
state_dir = %q
[gossip]
send = ["{multicast}"]
accept = ["127.0.0.0/8"]
interval = "200ms"
[[listen]]
address = "{listen}"
%s`, name, f.dir, settings))
	if err := f.open(Options{Sampler: s}); err != nil {
		t.Fatal(err)
	}
	f.run()
	return f
}

// This is the main job, from end to end: members multicast their load, a front's chains act on it,
// and the map shows it. The multicast is real, on lo with TTL 0. The test is not parallel, because
// other tests in the same process would delay its beats.
func TestChainsAndMapFollowTheMulticastLoad(t *testing.T) {
	samplers := map[string]*jobSampler{"www1": {}, "www2": {}}
	for i, name := range []string{"www1", "www2"} {
		serve := fmt.Sprintf("[[serve]]\nfarm = 'web'\norigin = %q\n", startOrigin(t, name).URL)
		startSampledAgent(t, 2+i, name, serve, samplers[name])
	}
	front := startSampledAgent(t, 1, "front1", `
[[route]]
path = "/"
farm = "web"
[[route]]
path = "/classic"
farm = "web"
chain = ["removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"]
`, &jobSampler{})

	// expectMembers waits until exactly these members serve 30 requests in a row, on each path.
	expectMembers := func(want ...string) {
		t.Helper()
		for _, path := range []string{"/", "/classic"} {
			front.eventually(func() error {
				served := map[string]int{}
				for range 30 {
					_, body := front.get(path)
					served[strings.TrimSuffix(body, " 127.0.0.1")]++
				}
				if len(served) != len(want) || served[want[0]] == 0 || served[want[len(want)-1]] == 0 {
					return fmt.Errorf("%s was served by %v, want %v", path, served, want)
				}
				return nil
			})
		}
	}
	expectMembers("www1", "www2")

	samplers["www2"].hasJob.Store(true)
	expectMembers("www1")
	front.eventually(func() error {
		_, page := front.get("/backhand/")
		for _, want := range []string{"front1", "www1", "www2", "backup.service"} {
			if !strings.Contains(page, want) {
				return fmt.Errorf("the map lacks %s:\n%s", want, page)
			}
		}
		return nil
	})

	samplers["www2"].hasJob.Store(false)
	expectMembers("www1", "www2")
}

func (*jobSampler) Distortion() sampler.Distortion { return sampler.Distortion{} }
