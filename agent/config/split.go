package config

import (
	"strings"

	"backhand/proxy/route"
)

// maxSplitLabelLen limits the name of a route with a split, which agents send to each other.
const maxSplitLabelLen = 255

const exampleSplit = "{ web = 95, canary = 5 }"

// readSplit reads route.split and, with it, a route.to that is only a path.
func (p *parser) readSplit(s *section, r *Route) {
	s.Get("farm")
	if s.Has("farm") {
		p.Errorf(s.LineOf("farm"),
			"route.farm and route.split are both set: remove farm, because split names the farms")
	}
	if text, ok := s.String("to", `"/app/"`); ok && !strings.HasPrefix(text, "/") {
		p.Errorf(s.LineOf("to"), `route.to is %q, but route.split names the farms: `+
			`use only a path, such as "/app/"`, text)
	} else if ok {
		target, err := parseRewriteTarget("http://farm"+text, r.usesCaptures(text))
		r.To = target.path
		if err != nil {
			p.Errorf(s.LineOf("to"), "route.to is %q: %v", text, err)
		}
	}
	r.Split = p.readShares(s)
	if r.Split != nil {
		r.Farm = r.Split.Farms()[0]
	}
	if n := len(r.label()); n > maxSplitLabelLen-len(" when#1000000") {
		p.Errorf(s.LineOf("split"), "the default name of this route has %d bytes, which is too long "+
			`for 'backhand split': add a name, such as name = "shop"`, n)
	}
}

// readShares returns the table route.split, or nil after recording an error.
func (p *parser) readShares(s *section) route.Split {
	v := s.Get("split")
	if v == nil {
		return nil
	}
	if v.Raw != nil || v.IsList {
		s.ReportWrongType("split", v, "a table of farms and percentages, such as "+exampleSplit)
		return nil
	}
	table := s.Section("split")
	shares := route.Split{}
	isValid := true
	for _, farm := range table.Keys() {
		shares[farm] = table.Integer(farm, -1, 0, 100)
		if !isFarmName(farm) {
			p.Errorf(table.LineOf(farm), "route.split has the farm %q: "+
				"use only letters, digits, dots, hyphens and underscores", farm)
		}
		isValid = isValid && shares[farm] >= 0 && isFarmName(farm)
	}
	if !isValid {
		return nil
	}
	if err := shares.Check(); err != nil {
		p.Errorf(s.LineOf("split"), "route.split: %v, such as %s", err, exampleSplit)
		return nil
	}
	return shares
}

// Farms returns the route's farm or all farms of its split. It omits InheritedFarms.
func (r Route) Farms() []string {
	if r.Split == nil && r.Farm != "" {
		return []string{r.Farm}
	}
	return r.Split.Farms()
}
