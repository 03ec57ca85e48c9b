package config

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"backhand/agent/config/internal/document"
	"backhand/gossip/node"
)

// Physical is a server without an agent. What is said of it over HTTP is kept by its name: in all the farms that list a server
// of that name it is one.
type Physical struct {
	Name string
	// URL is http://, https:// or h2c://host:port, with the port always there, and perhaps a path without slash at its end, which
	// stands before the path of each request. Or a [node.SocketURL].
	URL *url.URL
	// Capacity is how many requests it runs at full speed at once, up to 1e6. Default 0: not known, which counts as 1, alike
	// for all.
	Capacity float64
	// Weight is by which Capacity is multiplied, above 0 and up to 1e6. Default 1.
	Weight float64
	// Labels are what byLabel chooses by, as those of a node: "gpu" or "rack=7" in the file.
	Labels       []node.Label
	ExpectUpdate time.Duration // default: the farm's
	// Forwards is where a request goes that insists on this member, as by a cookie, while it takes none. Default: the chain
	// picks another member.
	Forwards node.Forwards
}

func (p *parser) readMember(s *section, f *Farm) {
	m := Physical{Name: p.readFarmName(s, "name")}
	if slices.ContainsFunc(f.Member, func(o Physical) bool { return m.Name != "" && o.Name == m.Name }) {
		p.Errorf(s.LineOf("name"),
			"farm.member.name %q appears twice in the farm: give each member its own name", m.Name)
	}
	if m.URL = readServerURLWithPath(s, "url"); !s.Has("url") {
		s.ReportMissing("url", `"http://10.58.4.21:8080"`)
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

// readLabelList reads the labels of a server: "gpu", or "rack=7" for one with a value.
func (p *parser) readLabelList(s *section) (labels []node.Label) {
	const key = "labels"
	for _, it := range s.Strings(key, `"gpu" or "rack=7"`) {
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
	if len(labels) > node.MaxLabels {
		p.Errorf(s.LineOf(key), "%s has %d labels: the maximum is %d", s.FullKey(key), len(labels),
			node.MaxLabels)
	}
	slices.SortFunc(labels, func(a, b node.Label) int { return strings.Compare(a.Key, b.Key) })
	return labels
}
