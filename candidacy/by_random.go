package candidacy

import "backhand/gossip/node"

func byRandom() Spec {
	return Spec{
		Name: "byRandom", Usage: "byRandom",
		Doc:    "Shuffles the candidates. Every order is equally likely, regardless of weights.",
		Source: sourceWhitePaper, Example: "byRandom",
		Make: func(*Args) Step {
			return Step{Shuffles: true, balances: true, Run: func(req *Request, in []*node.Member) []*node.Member {
				return shuffle(req, in, len(in))
			}}
		},
	}
}

// shuffle fills the first n positions of in with uniformly random candidates.
func shuffle(req *Request, in []*node.Member, n int) []*node.Member {
	for i := range min(n, len(in)-1) {
		j := i + req.Rand.IntN(len(in)-i)
		in[i], in[j] = in[j], in[i]
	}
	return in
}
