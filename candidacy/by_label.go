package candidacy

import (
	"fmt"
	"slices"
	"strings"

	"backhand/gossip/node"
)

func byLabel() Spec {
	return Spec{
		Name: "byLabel", Usage: "byLabel KEY[=VALUE]",
		Doc: "Keeps the members that have the label KEY. If VALUE is given, the label must have " +
			"that value. Both are case-sensitive. Set `labels` in `[node]` for a node, or in the " +
			"member's entry in `[[farm]]` for a static server.",
		Source: sourceBackhand, Example: "byLabel disk=ssd",
		Make: makeByLabel,
	}
}

func makeByLabel(a *Args) Step {
	text := a.Need("KEY")
	key, value, exact := strings.Cut(text, "=")
	if text != "" && (key == "" || len(key) > node.MaxLabel || len(value) > node.MaxLabel) {
		a.Fail("the label is %q, want KEY or KEY=VALUE, each at most %d bytes", text, node.MaxLabel)
	}
	accepts := func(_ *Request, m *node.Member) bool {
		v, ok := m.Label(key)
		return ok && (!exact || v == value)
	}
	return Step{
		Ahead: Once, accepts: accepts,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			return slices.DeleteFunc(in, func(m *node.Member) bool { return !accepts(req, m) })
		},
		Note: func(_ *Request, m *node.Member) string {
			if v, ok := m.Label(key); ok {
				return fmt.Sprintf("%s=%q", key, v)
			}
			return ""
		},
		Why: "missing label " + text,
	}
}
