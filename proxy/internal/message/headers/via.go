package headers

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"iter"
	"math/bits"
	"slices"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
)

// To detect loops, each agent adds its pseudonym to several headers, since proxies differ in which
// ones they forward:
//
//	CDN-Loop        always (RFC 8586), with the Pass
//	Forwarded: by=  by the first agent only
//	Via             to other agents, and to web servers if Settings.Via is set
//
// RFC 9110, section 7.6.3, prescribes Via, but by default nginx and IIS do not compress responses
// to requests that have it. So web servers get only the Via entries of other proxies.

// Pseudonym returns a node's name in the loop detection headers.
func Pseudonym(id node.ID) string { return pseudonymPrefix + id.Short() }

const pseudonymPrefix = "backhand-"

// HasPassedAgent reports whether any agent has forwarded the request.
func HasPassedAgent(s *h1.Section) bool {
	return slices.ContainsFunc(s.Fields, func(f h1.Field) bool {
		return (f.ID == h1.CDNLoop || f.ID == h1.Via) && strings.Contains(UnsafeString(f.Value), pseudonymPrefix)
	})
}

// MaxPasses is how often one request may pass through an agent.
const MaxPasses = 8

// A Pass identifies the listener on which an agent received a request and the farm to which it
// sent it. It is a hash, so that members learn neither.
type Pass [8]byte

const passParameter = "pass="

var passSeed = maphash.MakeSeed() // only this process reads its passes

// NewPass returns the pass from a listener to a farm.
func NewPass(listener, farm string) (p Pass) {
	sum := maphash.String(passSeed, listener) ^ bits.RotateLeft64(maphash.String(passSeed, farm), 32)
	binary.LittleEndian.PutUint64(p[:], sum&0x0f0f0f0f0f0f0f0f+0x6161616161616161) // letters from a to p
	return p
}

// AppendCDNLoop appends a CDN-Loop header with the entries of s and one for this pass. They share a
// line, because a proxy that forwards only one line of a header would hide earlier passes.
func AppendCDNLoop(b []byte, s *h1.Section, name string, p Pass) []byte {
	b = append(b, "CDN-Loop: "...)
	for i := 0; s.Has(h1.CDNLoop) && i < len(s.Fields); i++ {
		if f := &s.Fields[i]; f.ID == h1.CDNLoop && len(f.Value) > 0 {
			b = append(append(b, f.Value...), ", "...)
		}
	}
	b = append(append(b, name...), "; "+passParameter...)
	return append(append(b, p[:]...), "\r\n"...)
}

// HasPass reports whether the request has already made this pass through the named node.
func HasPass(s *h1.Section, name string, p Pass) bool {
	for earlier := range passes(s, name) {
		if strings.EqualFold(earlier, string(p[:])) {
			return true
		}
	}
	return false
}

// HasLoop reports whether the request must not pass the named node again, whatever its farm: it has
// made MaxPasses, or it has been there and CDN-Loop does not say on which pass.
func HasLoop(s *h1.Section, name string) bool {
	if (!s.Has(h1.CDNLoop) && !s.Has(h1.Via) && !s.Has(h1.Forwarded)) || !MayHavePassed(s, name) {
		return false
	}
	n := 0
	for p := range passes(s, name) {
		n++
		if p == "" || n == MaxPasses {
			return true
		}
	}
	return n == 0 && slices.ContainsFunc(s.Fields, func(f h1.Field) bool {
		return !f.Named && ((f.ID == h1.Via && viaContains(UnsafeString(f.Value), name)) ||
			(f.ID == h1.Forwarded && forwardedByContains(UnsafeString(f.Value), name)))
	})
}

// MayHavePassed reports whether the name may occur in a loop detection header. It spares parsing
// the entries of other agents, which every hop has.
func MayHavePassed(s *h1.Section, name string) bool {
	_, id, _ := strings.Cut(name, "-")
	if id == "" {
		return true
	}
	for i := range s.Fields {
		f := &s.Fields[i]
		if f.ID != h1.CDNLoop && f.ID != h1.Via && f.ID != h1.Forwarded {
			continue
		}
		for rest := f.Value; ; {
			dash := bytes.IndexByte(rest, '-')
			rest = rest[dash+1:]
			if dash < 0 || len(rest) < len(id) {
				break
			}
			if EqualFold(rest[:len(id)], id) {
				return true
			}
		}
	}
	return false
}

// passes yields the pass of each CDN-Loop entry with the name, or "" for an entry without one. The
// header counts even if Connection lists it (RFC 8586, section 2).
func passes(s *h1.Section, name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range s.Fields {
			if s.Fields[i].ID != h1.CDNLoop {
				continue
			}
			for entry := range strings.SplitSeq(UnsafeString(s.Fields[i].Value), ",") {
				id, parameters, _ := strings.Cut(entry, ";")
				_, p, _ := strings.Cut(parameters, passParameter)
				p, _, _ = strings.Cut(p, ";")
				if strings.EqualFold(strings.Trim(id, " \t"), name) && !yield(strings.Trim(p, " \t\"")) {
					return
				}
			}
		}
	}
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
		n++
		if n == 2 {
			return label
		}
	}
	return ""
}

// isPseudonym reports whether name belongs to an agent of any cluster.
func isPseudonym(name string) bool {
	const prefix = pseudonymPrefix
	if len(name) != len(prefix)+8 || (name[:len(prefix)] != prefix && !strings.EqualFold(name[:len(prefix)], prefix)) {
		return false
	}
	for i := len(prefix); i < len(name); i++ {
		if c := name[i]; c-'0' > 9 && (c|0x20)-'a' > 5 {
			return false
		}
	}
	return true
}

// AppendViaWithoutAgents appends a Via header without the agents' entries, unless none is left.
func AppendViaWithoutAgents(b []byte, f *h1.Field) []byte {
	if v := UnsafeString(f.Value); strings.HasPrefix(v, "1.1 ") && isPseudonym(v[len("1.1 "):]) {
		return b // the usual value after a hop
	}
	from, left := len(b), 0
	b = append(append(b, f.Name...), ": "...)
	for e := range viaElements(UnsafeString(f.Value)) {
		e = strings.Trim(e, " \t")
		if e == "" || isPseudonym(receivedBy(e)) {
			continue
		}
		left++
		if left > 1 {
			b = append(b, ", "...)
		}
		b = append(b, e...)
	}
	if left == 0 {
		return b[:from]
	}
	return append(b, "\r\n"...)
}
