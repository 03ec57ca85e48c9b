package config

import (
	"net/netip"
)

// AgentCheck configures the listener that reports this host's load to HAProxy's agent-check.
type AgentCheck struct {
	// Listen is host:port; an empty host means all addresses. Default: disabled.
	Listen string
	// Farm is the locally served farm to report on. Default: the farm of the only [[serve]].
	Farm string
	// Allow lists the networks that may connect. Default: gossip.accept.
	Allow []netip.Prefix
}

func (p *parser) readAgentCheck(s *section) {
	c := &p.cfg.AgentCheck
	const example = `"10.58.4.1:4447"`
	text, ok := s.String("listen", example)
	c.Farm = p.readFarmOrSoleServed(s)
	c.Allow = p.readNetworks(s, "allow")
	s.ReportUnknownKeys()
	switch {
	case !s.Exists():
		return
	case !ok && !s.Has("listen"):
		s.ReportMissing("listen", example)
	case ok:
		p.setAgentCheckListen(s, text)
	}
	p.agentCheckTable = s
	if c.Farm != "" && !p.servesFarm(c.Farm) {
		p.Errorf(s.LineOf("farm"), "agent_check.farm %q is not served by this host, "+
			"so there is no load to report: add a [[serve]], or remove [agent_check]", c.Farm)
	}
	switch {
	case s.IsEmptyList("allow"):
		p.Errorf(s.LineOf("allow"), "agent_check.allow is empty, so no client is allowed: "+
			`set it to HAProxy's address, as in allow = ["10.58.4.9"]`)
	case s.Has("allow"):
	case p.gossipTable.Has("accept") && !p.gossipTable.IsEmptyList("accept"):
		c.Allow = p.cfg.Gossip.Accept
	default:
		p.Errorf(s.Line(), "agent_check has no allow and there is no gossip.accept, "+
			`so no client is allowed: add HAProxy's address, as in allow = ["10.58.4.9"]`)
	}
}

// setAgentCheckListen validates and stores agent_check.listen.
func (p *parser) setAgentCheckListen(s *section, text string) {
	line := s.LineOf("listen")
	l, address, ok := p.parseListenAddress("agent_check.listen", line, text)
	if !ok {
		return
	}
	for _, o := range p.listeners {
		if o.port == l.port && (o.acceptsAddr(l.host) || l.acceptsAddr(o.host)) && !p.announceOnly {
			p.Errorf(line,
				"agent_check.listen %q conflicts with [[listen]] %q: give each its own port", text,
				o.text)
			return
		}
	}
	p.cfg.AgentCheck.Listen = address
}

// reportsLoadExternally reports whether this host reports its load to HAProxy or Apache.
func (p *parser) reportsLoadExternally() bool {
	return p.agentCheckTable != nil || (p.heartbeatTable != nil && p.heartbeatTable.Has("send"))
}
