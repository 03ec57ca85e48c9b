package candidacy

import (
	"slices"

	"backhand/gossip/node"
	"backhand/gossip/text/regex"
)

// maxPatternLen limits a pattern, in bytes.
const maxPatternLen = 256

func byHostname() Spec {
	return Spec{
		Name: "byHostname", Usage: "byHostname REGEXP",
		Doc: "Keeps the members whose name matches a regular expression. REGEXP can match " +
			"anywhere in the name: `www`, `^www[0-9]+$`, `(sun|alpha)`. It is case-sensitive " +
			"unless it starts with `(?i)`, and at most 256 bytes long. The syntax is RE2, in " +
			"which common POSIX extended patterns work unchanged.",
		Source: sourceWhitePaper + "; " + sourceApacheBook, Example: "byHostname (sun|alpha)",
		Make: makeByHostname,
	}
}

func makeByHostname(a *Args) Step {
	pattern := a.Need("REGEXP")
	if len(pattern) > maxPatternLen {
		a.Fail("REGEXP is %d bytes long, want at most %d", len(pattern), maxPatternLen)
		return Step{}
	}
	re, err := regex.Compile(pattern)
	if err != nil {
		a.Fail("REGEXP is %q: %w", pattern, err)
		return Step{}
	}
	return Step{
		Run: func(_ *Request, in []*node.Member) []*node.Member {
			return slices.DeleteFunc(in, func(m *node.Member) bool { return !re.MatchString(m.Name) })
		},
		accepts: func(_ *Request, m *node.Member) bool { return re.MatchString(m.Name) },
		Why:     "does not match",
	}
}
