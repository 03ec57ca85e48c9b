package config

import (
	"net/netip"
	"net/url"
	"slices"

	"backhand/gossip/node"
)

// Serve is a farm that this host itself serves, from the web server on it.
type Serve struct {
	Farm   string   // at most 32 bytes
	Origin *url.URL // http://, https:// or h2c://host:port, with the port always there; or a [node.SocketURL]
	Reach  Reach
	// Capacity is how many requests the origin runs at full speed at once, up to 1e6: about its CPUs, or more if it mostly
	// waits for others. Default: the CPUs, limits of the cgroup included.
	Capacity float64
	// LearnCapacity says that capacity is not configured, so Capacity is only the first guess.
	LearnCapacity bool
	// OverloadProtection makes the agent queue requests that an overloaded origin cannot take.
	// Default: true, unless Reach.Connections is set.
	OverloadProtection bool
	// Weight is by which its share of the requests is multiplied, above 0 and up to 1e6. Default 1.
	Weight float64
	// Workers is the limit of its processes or threads, which is no capacity: it is only shown, and used by byBusyChildren.
	Workers int
	// Check is a path that must answer with a status from 200 to 399. Default: a TCP connect.
	Check string
	// CheckHost is the Host that it is asked with. Default: that of Origin.
	CheckHost string
	// StatusURL is a mod_status (?auto), stub_status or php-fpm page that tells how many workers are busy.
	StatusURL *url.URL
	// Default marks the one that serves requests for which there is no route, where there are several.
	Default bool
}

func (p *parser) readServe(s *section) {
	v := Serve{Farm: p.readFarmName(s, "farm")}
	if slices.ContainsFunc(p.cfg.Serve, func(o Serve) bool { return v.Farm != "" && o.Farm == v.Farm }) {
		p.Errorf(s.LineOf("farm"), "serve.farm %q is served twice: remove one [[serve]]", v.Farm)
	}
	if v.Origin = readServerURL(s, "origin"); !s.Has("origin") {
		s.ReportMissing("origin", `"http://127.0.0.1:8080"`)
	}
	v.Capacity = s.PositiveFloat("capacity", p.env.CPUs, maxCapacity)
	v.Weight = s.PositiveFloat("weight", 1, maxCapacity)
	v.Workers = s.Integer("workers", 0, 1, maxWorkers)
	var ok bool
	if v.Check, ok = s.String("check", `"/health"`); ok && !isRequestTarget(v.Check) {
		p.Errorf(s.LineOf("check"),
			`serve.check is %q: use a path that begins with /, such as "/health"`, v.Check)
	}
	v.CheckHost = readCheckHost(s)
	v.StatusURL = readPageURL(s, "status_url", `"http://127.0.0.1:8080/server-status?auto"`)
	v.Default = s.Bool("default")
	v.Reach = p.readConnectionSettings(s, v.Origin)
	v.LearnCapacity = !s.Has("capacity")
	v.OverloadProtection = s.BoolOr("overload_protection", !s.Has("connections"))
	p.cfg.Serve = append(p.cfg.Serve, v)
	if len(p.cfg.Serve) == node.MaxFarms+1 {
		p.Errorf(s.Line(), "a host can serve at most %d farms: remove the others", node.MaxFarms)
	}
	if v.Default && slices.ContainsFunc(p.cfg.Serve[:len(p.cfg.Serve)-1], func(o Serve) bool { return o.Default }) {
		p.Errorf(s.LineOf("default"), "serve.default is set twice: set it in only one [[serve]]")
	}
	s.ReportUnknownKeys()
}

// servesFarm reports whether this host itself servesFarm the farm.
func (p *parser) servesFarm(farm string) bool {
	return slices.ContainsFunc(p.cfg.Serve, func(s Serve) bool { return s.Farm == farm })
}

// checkProxyLoops notes origins and members that are this agent itself, so that requests would go in a circle. An agent that
// only announces has no listeners.
func (p *parser) checkProxyLoops() {
	if p.announceOnly {
		return
	}
	for i, s := range p.cfg.Serve {
		if l := p.ownListenerFor(s.Origin); l != "" {
			p.Errorf(p.serveTables[i].LineOf("origin"), "serve.origin %v points to this agent, which "+
				"listens on %q: use the web server's address, and run the web server on another port",
				s.Origin, l)
		}
	}
	for i, f := range p.cfg.Farm {
		for j, m := range f.Member {
			if l := p.ownListenerFor(m.URL); l != "" {
				p.Errorf(p.memberTables[i][j].LineOf("url"), "farm.member.url %v points to this agent, "+
					"which listens on %q: use a [[serve]] for this host's web server", m.URL, l)
			}
		}
	}
}

// maxPlausibleCapacityPerCPU is how many requests a CPU has to run at full speed before that looks like a limit of processes instead.
const maxPlausibleCapacityPerCPU = 4

// warnCapacity is about origins of this host that are said to run more at full speed than it can.
func (p *parser) warnCapacity() {
	for i, s := range p.cfg.Serve {
		if s.Origin == nil || !(s.Capacity > maxPlausibleCapacityPerCPU*p.env.CPUs) {
			continue
		}
		if a, err := netip.ParseAddr(s.Origin.Hostname()); err == nil && !p.env.isLocalAddr(a.Unmap()) {
			continue // the CPUs of another host
		}
		p.Warnf(p.serveTables[i].LineOf("capacity"), "serve.capacity %v is more than %v times this host's "+
			"CPU count of %v: capacity is the number of concurrent requests that the origin "+
			"handles at full speed, not its number of workers; in simulation, a capacity of 150 "+
			"on 4 cores doubled the mean response time. Remove capacity and set workers = %.0f, "+
			"unless the origin mostly waits for other services", s.Capacity, maxPlausibleCapacityPerCPU, p.env.CPUs,
			s.Capacity)
	}
}
