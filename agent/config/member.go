package config

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/document"
)

// Physical is a backend server without an agent. Its state and statistics are stored by name, so
// all farms that list the same name share them.
type Physical struct {
	Name string // default: derived from URL
	// URL is a [node.SocketURL] or an http, https or h2c URL with an explicit port, or without
	// one if its host is the name of SRV records. Its optional path has no trailing slash and is
	// prepended to each request path.
	URL *url.URL
	// Capacity is the number of concurrent requests that it handles at full speed, up to 1e6.
	// Default: 0, unknown, which counts as 1.
	Capacity float64
	// Weight multiplies Capacity. It is above 0 and at most 1e6. Default: 1.
	Weight float64
	// Labels are matched by byLabel, like a node's. They are written as "gpu" or "rack=7".
	Labels       []node.Label
	ExpectUpdate time.Duration // default: the farm's
	// Forwards are the fallbacks for requests pinned to this member, such as by a cookie, while it
	// is off or down. Default: the chain picks another member.
	Forwards node.Forwards
}

// maxMembers limits the static members of a farm.
const maxMembers = 10_000

func (p *parser) readMember(s *section, f *Farm) {
	var m Physical
	if s.Get("name") != nil {
		m.Name = p.readFarmName(s, "name")
	}
	m.URL = readServerURLWithPath(s, "url")
	if !s.Has("url") {
		s.ReportMissing("url", `"http://10.58.4.21:8080"`)
	}
	if m.URL != nil && isServiceName(m.URL.Hostname()) {
		text, _ := s.String("url", exampleServerURL)
		if !strings.Contains(text, m.URL.Host) { // the port is the default, not from the file
			m.URL.Host = m.URL.Hostname()
		}
	}
	if !s.Has("name") && m.URL != nil {
		m.Name = deriveMemberName(m.URL)
	}
	switch {
	case m.Name == "" || !slices.ContainsFunc(f.Member, func(o Physical) bool { return o.Name == m.Name }):
	case s.Has("name"):
		p.Errorf(s.LineOf("name"),
			"farm.member.name %q appears twice in the farm: give each member its own name", m.Name)
	default:
		p.Errorf(s.LineOf("url"), "farm.member %v appears twice in the farm: remove one, "+
			`or name it with { name = "app02", url = "..." }`, m.URL)
	}
	m.Capacity = s.PositiveFloat("capacity", 0, maxCapacity)
	m.Weight = s.PositiveFloat("weight", 1, maxCapacity)
	m.Labels = p.readLabelList(s)
	m.ExpectUpdate = p.readExpectUpdate(s, f.ExpectUpdate)
	m.Forwards = p.readFallbacks(s)
	if to := m.Forwards; f.Name != "" && (to.Off.Farm == f.Name || to.Down.Farm == f.Name) {
		p.Errorf(s.Line(), "farm.member %q has its own farm %q as a fallback: "+
			"remove that setting; by default the chain already picks another member", m.Name, f.Name)
	}
	f.Member = append(f.Member, m)
	s.ReportUnknownKeys()
}

// deriveMemberName returns HOST-PORT, shortened and followed by a hash if that is not a valid name
// or omits a path. State is stored by name, so the result for a URL must never change.
func deriveMemberName(u *url.URL) string {
	address := strings.ToLower(u.Host)
	name := strings.Replace(address, ":", "-", 1)
	if file, isSocket := node.SocketPath(node.HostPort(u)); isSocket {
		address, name = file, path.Base(file)
	} else if isFarmName(name) && u.Path == "" {
		return name
	}
	sum := sha256.Sum256([]byte(address + " " + u.Path))
	suffix := "-" + hex.EncodeToString(sum[:4])
	name = strings.Join(strings.FieldsFunc(name, func(r rune) bool { return !isAlnumOr(string(r), "._") }), "-")
	return strings.TrimPrefix(name[:min(len(name), node.MaxFarm-len(suffix))]+suffix, "-")
}

// isServiceName reports whether host has the form of an SRV name: _service._tcp.domain.
func isServiceName(host string) bool {
	labels := strings.SplitN(host, ".", 3)
	return len(labels) == 3 && strings.HasPrefix(host, "_") && strings.EqualFold(labels[1], "_tcp") &&
		labels[2] != ""
}

// readLabelList reads a member's labels, each of the form "gpu" or "rack=7".
func (p *parser) readLabelList(s *section) (labels []node.Label) {
	const key = "labels"
	items := s.Strings(key, `"gpu" or "rack=7"`)
	if len(items) > node.MaxLabels {
		p.Errorf(s.LineOf(key), "%s has %d labels: the maximum is %d", s.FullKey(key), len(items),
			node.MaxLabels)
		items = items[:node.MaxLabels]
	}
	for _, it := range items {
		name, value, _ := strings.Cut(it.Text, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if strings.ContainsAny(value, ",;") || document.InQuotes(value) {
			p.Warnf(it.Line, "%s has a single label %s with the value %q: use a separate string for "+
				`each label, without inner quotes, as in ["rack=7", "gpu"]`, s.FullKey(key), name, value)
		}
		isDuplicate := slices.ContainsFunc(labels, func(l node.Label) bool { return l.Key == name })
		switch {
		case name == "" || len(name) > node.MaxLabel:
			p.Errorf(it.Line, "%s has %q, whose name has %d bytes: "+
				"use name or name=value, with a name of 1 to %d bytes", s.FullKey(key), it.Text,
				len(name), node.MaxLabel)
		case strings.Contains(name, ":"):
			p.Errorf(it.Line, "%s has %q: use %q", s.FullKey(key), it.Text,
				strings.NewReplacer(":", "=", " ", "").Replace(it.Text))
		case !isAlnumOr(name, "._-"):
			p.Errorf(it.Line,
				"%s has the label name %q: use only letters, digits, dots, hyphens and underscores",
				s.FullKey(key), name)
		case len(value) > node.MaxLabel:
			p.Errorf(it.Line, "%s has a value of %d bytes for %q: the maximum is %d", s.FullKey(key),
				len(value), name, node.MaxLabel)
		case !isPrintableWord(value):
			p.Errorf(it.Line, "%s has the value %q: "+
				"remove spaces and control characters, so that a chain can refer to it", s.FullKey(key),
				value)
		case isDuplicate:
			p.Errorf(it.Line, "%s has %q twice: remove one", s.FullKey(key), name)
		default:
			labels = append(labels, node.Label{Key: name, Value: value})
		}
	}
	slices.SortFunc(labels, func(a, b node.Label) int { return strings.Compare(a.Key, b.Key) })
	return labels
}
