package config

import (
	"strings"
	"time"

	"backhand/proxy/route"
)

const exampleAuthURL = `"http://auth/verify"`

// authTarget is the URL of a service whose farm is not resolved yet.
type authTarget struct {
	rewriteTarget
	auth *route.ForwardAuth
}

// readForwardAuth reads route.forward_auth. It returns nil if the route has none.
func (p *parser) readForwardAuth(parent *section) *route.ForwardAuth {
	v := parent.Get("forward_auth")
	if v == nil {
		return nil
	}
	if v.Raw != nil || v.IsList {
		parent.ReportWrongType("forward_auth", v, "a table, such as { url = "+exampleAuthURL+" }")
		return &route.ForwardAuth{}
	}
	s := parent.Section("forward_auth")
	defer s.ReportUnknownKeys()
	a := &route.ForwardAuth{
		Chain: p.readChain(s), RequestFields: p.readHeaderEdits(s, "request_headers"),
		Timeout: s.Duration("timeout", 10*time.Second, 100*time.Millisecond, time.Hour),
	}
	a.AllowAmbiguousPaths = s.Bool("allow_ambiguous_paths")
	a.Login, _ = s.String("login", `"/oauth2/start?rd={uri}"`)
	for _, it := range s.SplitStrings("copy_headers", `"Remote-User"`) {
		a.CopyHeaders = append(a.CopyHeaders, it.Text)
	}
	text, ok := s.String("url", exampleAuthURL)
	if !ok {
		if !s.Has("url") {
			s.ReportMissing("url", exampleAuthURL)
		}
		return a
	}
	target, err := parseRewriteTarget(text, true)
	if err != nil {
		p.Errorf(s.LineOf("url"), "%s is %q: %v", s.FullKey("url"), text, err)
		return a
	}
	target.table, target.key = s, "url"
	_, rest, _ := strings.Cut(text, "://")
	a.Host, _, _ = strings.Cut(rest, "/")
	a.Target = target.path
	if key, err := a.Check(); err != nil {
		p.Errorf(s.LineOf(key), "%s: %v", s.FullKey(key), err)
	}
	p.authTargets = append(p.authTargets, authTarget{target, a})
	return a
}

// resolveAuthTargets sets the farm of each service. All tables must have been read.
func (p *parser) resolveAuthTargets() {
	for _, t := range p.authTargets {
		t.auth.Farm = p.farmForTarget(&t.rewriteTarget)
		if farm := t.auth.Farm; farm != "" && !p.Broken && !p.mayHaveMembers(farm) {
			p.Warnf(t.table.LineOf("url"), "route.forward_auth.url names the farm %q, which has no "+
				"members, so every request is rejected: add a [[farm]] or a [[serve]], or add the "+
				"port if it is a host", farm)
		}
	}
}
