package candidacy

import (
	"math/bits"

	"backhand/gossip/node"
)

func byLogWindow() Spec {
	return Spec{
		Name: "byLogWindow", Usage: "byLogWindow",
		Doc: "Keeps the first log2(n) of n candidates. It rounds down but keeps at least one: 1 " +
			"of 3, 2 of 4, 3 of 10. Use it after byRandom and before a step that sorts. Each " +
			"request then compares a few random members, so requests do not all go to the member " +
			"that last reported the lowest load.",
		Source: sourceWhitePaper, Example: "byLogWindow",
		Make: func(*Args) Step {
			return Step{Run: keepLogWindow, Window: logWindow, Why: "not among the first log2(n)"}
		},
	}
}

func keepLogWindow(_ *Request, in []*node.Member) []*node.Member { return in[:logWindow(len(in))] }

// logWindow returns how many of n candidates byLogWindow keeps.
func logWindow(n int) int {
	if n == 0 {
		return 0
	}
	return max(1, bits.Len(uint(n))-1)
}
