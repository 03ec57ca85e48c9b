package headers

import (
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
)

// A request that comes back to an agent that has handed it on would go round for ever. So each agent leaves its name in the
// request, in fields that others pass on, since not all pass on the same:
//
//	CDN-Loop        made for this (RFC 8586)
//	Forwarded: by=  written anew by the first agent; what is handed on over a hop is the front's
//	Via             to other agents, and to everybody if Site.Via wants it
//
// Via would be the field for it by RFC 9110, section 7.6.3. But nginx and IIS do not compress for whoever sends it, unless they
// are told to: so the web servers behind us get only what proxies before us have written there.

// Pseudonym is the name under which a node stands in these fields.
func Pseudonym(id node.ID) string { return "backhand-" + id.Short() }

// HasLoop reports whether a request went through that name before.
func HasLoop(s *h1.Section, name string) bool {
	if !s.Has(h1.CDNLoop) && !s.Has(h1.Via) && !s.Has(h1.Forwarded) {
		return false
	}
	for i := range s.Fields {
		switch f := &s.Fields[i]; f.ID {
		case h1.CDNLoop: // counts even if Connection names it: nobody may take it off (RFC 8586, section 2)
			if cdnLoopContains(UnsafeString(f.Value), name) {
				return true
			}
		case h1.Via: // if Connection names it, it was not meant for us; see fieldLines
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

// cdnLoopContains reports whether a line of CDN-Loop has an element of that name. Parameters may follow it.
func cdnLoopContains(line, name string) bool {
	for e := range strings.SplitSeq(line, ",") {
		id, _, _ := strings.Cut(e, ";")
		if strings.EqualFold(strings.Trim(id, " \t"), name) {
			return true
		}
	}
	return false
}

// forwardedByContains reports whether a line of Forwarded says that a request came in at that name.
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

// viaContains reports whether a line of Via has an element of that name.
func viaContains(line, name string) bool {
	for e := range viaElements(line) {
		if strings.EqualFold(receivedBy(e), name) {
			return true
		}
	}
	return false
}

// viaElements yields the elements of a line of Via: protocol, name, and perhaps a comment, in which commas part nothing.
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

// receivedBy returns the name in an element of Via, which stands behind the protocol.
func receivedBy(element string) string {
	n := 0
	for label := range strings.FieldsSeq(element) {
		if n++; n == 2 {
			return label
		}
	}
	return ""
}

// isPseudonym reports whether that is the name of an agent, of whichever cluster.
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

// AppendViaWithoutAgents appends a line of Via without the agents in it, if anybody is left.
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
