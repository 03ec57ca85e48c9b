package headers

import (
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
)

// To detect loops, each agent adds its pseudonym to several headers, since proxies differ in which
// ones they forward:
//
//	CDN-Loop        always (RFC 8586)
//	Forwarded: by=  by the first agent only
//	Via             to other agents, and to web servers if Site.Via is set
//
// RFC 9110, section 7.6.3, prescribes Via, but by default nginx and IIS do not compress responses
// to requests that have it. So web servers get only the Via entries of other proxies.

// Pseudonym returns a node's name in the loop detection headers.
func Pseudonym(id node.ID) string { return "backhand-" + id.Short() }

// HasLoop reports whether the request has already passed the node with this pseudonym.
func HasLoop(s *h1.Section, name string) bool {
	if !s.Has(h1.CDNLoop) && !s.Has(h1.Via) && !s.Has(h1.Forwarded) {
		return false
	}
	for i := range s.Fields {
		switch f := &s.Fields[i]; f.ID {
		case h1.CDNLoop: // even if Connection lists it (RFC 8586, section 2)
			if cdnLoopContains(UnsafeString(f.Value), name) {
				return true
			}
		case h1.Via: // ignored if Connection lists it, see Values
			if !f.Named && viaContains(UnsafeString(f.Value), name) {
				return true
			}
		case h1.Forwarded:
			if !f.Named && forwardedByContains(UnsafeString(f.Value), name) {
				return true
			}
		}
	}
	return false
}

// cdnLoopContains reports whether a CDN-Loop value has the name, with or without parameters.
func cdnLoopContains(line, name string) bool {
	for e := range strings.SplitSeq(line, ",") {
		id, _, _ := strings.Cut(e, ";")
		if strings.EqualFold(strings.Trim(id, " \t"), name) {
			return true
		}
	}
	return false
}

// forwardedByContains reports whether a Forwarded value has the name in a "by" parameter.
func forwardedByContains(line, name string) bool {
	for {
		i := strings.Index(line, "by=")
		if i < 0 {
			return false
		}
		line = line[i+len("by="):]
		rest, ok := strings.CutPrefix(strings.TrimPrefix(line, `"`), "_")
		if rest, is := strings.CutPrefix(rest, name); ok && is && (rest == "" || strings.IndexByte(`";, `, rest[0]) >= 0) {
			return true
		}
	}
}

// viaContains reports whether a Via value has the name.
func viaContains(line, name string) bool {
	for e := range viaElements(line) {
		if strings.EqualFold(receivedBy(e), name) {
			return true
		}
	}
	return false
}

// viaElements splits a Via value at the commas outside comments.
func viaElements(line string) func(yield func(string) bool) {
	return func(yield func(string) bool) {
		depth, start := 0, 0
		for i := 0; i < len(line); i++ {
			switch line[i] {
			case '\\':
				if depth > 0 {
					i++
				}
			case '(':
				depth++
			case ')':
				depth = max(0, depth-1)
			case ',':
				if depth > 0 {
					continue
				}
				if !yield(line[start:i]) {
					return
				}
				start = i + 1
			}
		}
		yield(line[start:])
	}
}

// receivedBy returns the name in a Via element, which follows the protocol.
func receivedBy(element string) string {
	n := 0
	for label := range strings.FieldsSeq(element) {
		if n++; n == 2 {
			return label
		}
	}
	return ""
}

// isPseudonym reports whether name belongs to an agent of any cluster.
func isPseudonym(name string) bool {
	const prefix = "backhand-"
	if len(name) != len(prefix)+8 || !strings.EqualFold(name[:len(prefix)], prefix) {
		return false
	}
	for i := len(prefix); i < len(name); i++ {
		if strings.IndexByte("0123456789abcdefABCDEF", name[i]) < 0 {
			return false
		}
	}
	return true
}

// AppendViaWithoutAgents appends a Via header without the agents' entries, unless none is left.
func AppendViaWithoutAgents(b []byte, f *h1.Field) []byte {
	from, left := len(b), 0
	b = append(append(b, f.Name...), ": "...)
	for e := range viaElements(UnsafeString(f.Value)) {
		if e = strings.Trim(e, " \t"); e == "" || isPseudonym(receivedBy(e)) {
			continue
		}
		if left++; left > 1 {
			b = append(b, ", "...)
		}
		b = append(b, e...)
	}
	if left == 0 {
		return b[:from]
	}
	return append(b, "\r\n"...)
}
