package candidacy

import (
	"math/bits"

	"backhand/gossip/node"
)

func byLogWindow() Spec {
	return Spec{
		Name: "byLogWindow", Usage: "byLogWindow",
		Doc: "Keeps the first log2(n) of n candidates. It rounds down but keeps at least one: 1 " +
			"of 3, 2 of 4, 3 of 10. If byLoad, byCPU, byBusyChildren or byCost comes later in the " +
			"chain, it keeps at least two.\n\n" +
			"Use it after byRandom and before a step that sorts. Each request then compares a few " +
			"random members, so requests do not all go to the member that last reported the " +
			"lowest load.",
		Source: sourceWhitePaper, Example: "byLogWindow",
		Make: func(*Args) Step { return newLogWindow(1) },
	}
}

// newLogWindow returns a byLogWindow step that keeps at least minKept candidates.
func newLogWindow(minKept int) Step {
	window := func(n int) int { return min(n, max(minKept, bits.Len(uint(n))-1)) }
	return Step{
		Run:    func(_ *Request, in []*node.Member) []*node.Member { return in[:window(len(in))] },
		Window: window, Why: "not among the first log2(n)", isLogWindow: true,
	}
}
