package doctor

import (
	"fmt"
	"io"
	"net/netip"
	"strings"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// WriteText writes one line per check, followed by the verdict.
func (r *Report) WriteText(w io.Writer) error {
	var rows [][]string
	for _, c := range r.Checks {
		text := c.Text
		if c.Do != "" {
			text += ": " + c.Do
		}
		rows = append(rows, []string{fmt.Sprintf("%-7s", c.State), c.Check, text})
	}
	_, err := fmt.Fprintf(w, "%s\n%s\n", tabular.Align(rows), r.Verdict)
	return err
}

// formatList formats names as "a, b and c". Beyond five names, it only counts the rest.
func formatList(names []string) string {
	const limit = 5
	if len(names) > limit {
		return human.List(names, limit)
	}
	if n := len(names); n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// formatListFunc is like formatList but converts each value with text.
func formatListFunc[T any](values []T, text func(T) string) string {
	names := make([]string, len(values))
	for i, v := range values {
		names[i] = text(v)
	}
	return formatList(names)
}

// formatNode formats a node's name and address. The name is untrusted, so it is truncated.
func formatNode(name string, a netip.Addr) string {
	const limit = 40
	if r := []rune(name); len(r) > limit {
		name = string(r[:limit]) + "..."
	}
	if name == "" {
		return a.String()
	}
	return name + " (" + a.String() + ")"
}

func formatAddrs(all []netip.Addr) string { return formatListFunc(all, netip.Addr.String) }

// pluralizeWithWas returns "1 datagram was", "2 datagrams were" and so on.
func pluralizeWithWas(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun + " was"
	}
	return fmt.Sprintf("%d %ss were", n, noun)
}

func isOrAre(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

func formatAnswerPeer(a Answer) string { return formatNode(a.Name, a.Addr.Addr()) }

func doesOrDo(n int) string {
	if n == 1 {
		return "does"
	}
	return "do"
}

func receivesOrReceive(n int) string {
	if n == 1 {
		return "receives"
	}
	return "receive"
}

func resolvesOrResolve(n int) string {
	if n == 1 {
		return "resolves"
	}
	return "resolve"
}

func acceptsOrAccept(n int) string {
	if n == 1 {
		return "accepts"
	}
	return "accept"
}
