package doctor

import (
	"fmt"
	"io"
	"net/netip"
	"strings"
	"unicode/utf8"
)

// WriteText writes a line for each check, and the verdict.
func (r *Report) WriteText(w io.Writer) error {
	wide := 0
	for _, c := range r.Checks {
		wide = max(wide, utf8.RuneCountInString(c.Check))
	}
	for _, c := range r.Checks {
		line := fmt.Sprintf("%-7s  %-*s  %s", c.State, wide, c.Check, c.Text)
		if c.Do != "" {
			line += ": " + c.Do
		}
		if _, err := fmt.Fprintln(w, strings.TrimRight(line, " ")); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(w, "\n%s\n", r.Verdict)
	return err
}

// list writes names as people do: "a, b and c". Of more than a handful, how many more there are.
func list(names []string) string {
	const most = 5
	if n := len(names); n > most {
		return strings.Join(names[:most], ", ") + fmt.Sprintf(" and %d more", n-most)
	}
	if n := len(names); n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// each writes values as list does.
func each[T any](values []T, text func(T) string) string {
	names := make([]string, len(values))
	for i, v := range values {
		names[i] = text(v)
	}
	return list(names)
}

// count writes "1 peer", "2 peers".
func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// nameAt names a node for people. The name may be anything.
func nameAt(name string, a netip.Addr) string {
	const most = 40
	if r := []rune(name); len(r) > most {
		name = string(r[:most]) + "..."
	}
	if name == "" {
		return a.String()
	}
	return name + " (" + a.String() + ")"
}

func addrs(all []netip.Addr) string { return each(all, netip.Addr.String) }

// were writes "1 datagram was", "2 datagrams were".
func were(n uint64, what string) string {
	if n == 1 {
		return "1 " + what + " was"
	}
	return fmt.Sprintf("%d %ss were", n, what)
}

func is(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

func at(a Answer) string { return nameAt(a.Name, a.Addr.Addr()) }

func does(n int) string {
	if n == 1 {
		return "does"
	}
	return "do"
}

func hear(n int) string {
	if n == 1 {
		return "receives"
	}
	return "receive"
}

func hasAddress(n int) string {
	if n == 1 {
		return "resolves"
	}
	return "resolve"
}

func answers(n int) string {
	if n == 1 {
		return "accepts"
	}
	return "accept"
}
