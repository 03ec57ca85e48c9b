package candidacytest

import (
	"fmt"
	"strings"

	"pgregory.net/rapid"
)

// largeClusterFactor is how often members are repeated in the occasional large cluster. More kinds
// of member would reveal nothing new, but a larger number can.
const largeClusterFactor = 15

// drawCase generates a cluster, a request and the candidates that earlier steps left.
func drawCase(t *rapid.T) testCase {
	c := testCase{
		cluster: drawCluster(t),
		seed:    rapid.Uint64().Draw(t, "seed"),
		noFarm:  rapid.IntRange(0, 9).Draw(t, "farm") == 0,
	}
	n := len(Cluster(c.cluster).Candidates)
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	left := rapid.IntRange(0, n).Draw(t, "left")
	c.candidateIndexes = rapid.Permutation(all).Draw(t, "order")[:left]
	if rapid.Bool().Draw(t, "fields") {
		c.fields = drawSessionFields(t)
	}
	return c
}

// drawCluster generates a cluster of any size, with some members silent, down or draining.
func drawCluster(t *rapid.T) string {
	kinds := make([]string, rapid.IntRange(0, 9).Draw(t, "members"))
	for i := range kinds {
		kinds[i] = drawMember(t)
	}
	times := 1
	if rapid.IntRange(0, 29).Draw(t, "many") == 0 {
		times = largeClusterFactor
	}
	self := rapid.IntRange(0, len(kinds)).Draw(t, "self") // may be out of range: no self
	var b strings.Builder
	for i := range times * len(kinds) {
		prefix, attrs, _ := strings.Cut(kinds[i%len(kinds)], "/")
		if i == self {
			prefix = "self www"
			attrs, _, _ = strings.Cut(attrs, physicalOnlyMarker)
		}
		fmt.Fprintf(&b, "%s%d%s\n", prefix, i, attrs)
	}
	b.WriteString(rapid.SampledFrom([]string{
		"", "", "", "", "", "", "", "farm web off\n", "farm web down=flood forward_down=reports\n", "farm web forward_off=http://sorry/\n",
	}).Draw(t, "farm's own"))
	return b.String()
}

// drawMember generates a member's line, with a slash in place of its number.
func drawMember(t *rapid.T) string {
	prefix := rapid.SampledFrom([]string{"www", "db", "a.b.c", "physical app"}).Draw(t, "what")
	load, idle := rapid.IntRange(0, 3).Draw(t, "load"), rapid.IntRange(0, 100).Draw(t, "idle")
	busy, age := rapid.IntRange(0, 3).Draw(t, "busy"), rapid.IntRange(0, 9000).Draw(t, "age")
	text := fmt.Sprintf("%s/ load=%d idle=%d%% inflight=%d age=%dms", prefix, load, idle, busy, age) +
		rapid.SampledFrom([]string{
			"", "", "", " state=draining", " down=refused", " unreachable=true", " outstanding=2", " workers=9 busy=4",
			" addr=[2001:db8::1]:8080", " zone=a labels=gpu,disk=ssd", " since=3s", " mem=80% speed=50 predicted=2",
			" slots=4 mu=10 arrivals=30 heard=5@2 outstanding=3", " errors=1 latency=20ms", " stat.queue=3", " stat.queue=0 stat.a-b=1e9",
		}).Draw(t, "and")
	if !strings.HasPrefix(prefix, "physical") {
		return text
	}
	return text + physicalOnlyMarker + rapid.SampledFrom([]string{
		"", "", "", "", " off", " off=disks down out standing=3m", " down=fire", " out updated=9s", " out", " weight=0.5", " weight=3 capacity=4",
		" off forward_off=http://sorry/a?b forward_down=reports", " out forward_down=reports",
	}).Draw(t, "and as a physical")
}

// physicalOnlyMarker precedes the attributes valid only for physicals. It has no effect itself.
const physicalOnlyMarker = " updated=1s"

// drawSessionFields generates a cookie and a query that may or may not identify a member.
func drawSessionFields(t *rapid.T) Fields {
	value := rapid.OneOf(
		rapid.Custom(func(t *rapid.T) string { return fmt.Sprintf("0a00%04xrest", rapid.IntRange(0, 12).Draw(t, "octets")) }),
		rapid.Just("20010db8000000000000000000000001"),
		rapid.StringMatching(`[0-9a-g]{0,40}`),
	)
	return Fields{
		Cookie: []string{"PHPSESSID=" + value.Draw(t, "cookie")},
		Args:   "PHPSESSID=" + value.Draw(t, "argument"),
	}
}
