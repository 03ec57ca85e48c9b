package config

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"time"

	"backhand/gossip/node"
)

// Serve configures a farm that this host serves from its local web server, the origin.
type Serve struct {
	Farm   string   // at most 32 bytes
	Origin *url.URL // http, https or h2c URL with an explicit port, or a [node.SocketURL]
	Conns  ConnSettings
	// Capacity is the number of concurrent requests that the origin handles at full speed, up to
	// 1e6: about its CPU count, or more if it mostly waits. Default: the CPUs within cgroup limits.
	Capacity float64
	// LearnCapacity says that capacity is not configured, so Capacity is only the first guess.
	LearnCapacity bool
	// OverloadProtection makes the agent queue requests that an overloaded origin cannot take.
	// Default: true, unless ConnSettings.Connections is set.
	OverloadProtection bool
	// OverloadQueue limits the wait of such a request. It is ConnSettings.Queue if that is set, or else 0.
	OverloadQueue time.Duration
	// Weight multiplies its share of requests. It is above 0 and at most 1e6. Default: 1.
	Weight float64
	// Workers is its process or thread limit, used only for display and by byBusyChildren.
	Workers int
	// Check is the health check path, which must return 200 to 399. Default: a TCP connect.
	Check string
	// CheckHost is the Host header of the health check. Default: the host of Origin or, if that is
	// refused, the route's.
	CheckHost string
	// CheckPort is the port of the health check. Default: the port of Origin.
	CheckPort int
	// CheckTimeout limits one health check. Default: one second.
	CheckTimeout time.Duration
	// CheckInterval is the time between health checks while they pass and no request fails.
	// Default: 0, for the interval of the beats.
	CheckInterval time.Duration
	// CheckMaintenance says that a 503 from Check on all members is the application's maintenance
	// mode, so that they still get requests. That always holds for the check "/".
	CheckMaintenance bool
	// StatusURL is a mod_status (?auto), stub_status or php-fpm page that reports busy workers.
	StatusURL *url.URL
	// Default selects this origin, among several, for requests that match no route.
	Default bool
}

func (p *parser) readServe(s *section) {
	v := Serve{Farm: p.readFarmName(s, "farm")}
	if i := slices.IndexFunc(p.cfg.Serve, func(o Serve) bool { return o.Farm == v.Farm }); i >= 0 && v.Farm != "" {
		p.ReportDuplicate(s.LineOf("farm"), p.serveTables[i].LineOf("farm"),
			"serve.farm %q is served twice: remove one [[serve]]", v.Farm)
	}
	v.Origin = readServerURL(s, "origin")
	if !s.Has("origin") {
		s.ReportMissing("origin", `"http://127.0.0.1:8080"`)
	}
	v.Capacity = s.PositiveFloat("capacity", p.env.CPUs, maxCapacity)
	v.Weight = s.PositiveFloat("weight", 1, maxCapacity)
	v.Workers = s.Integer("workers", 0, 1, maxWorkers)
	var ok bool
	v.Check, ok = s.String("check", `"/health"`)
	if ok && !isRequestTarget(v.Check) {
		p.Errorf(s.LineOf("check"),
			`serve.check is %q: use a path that begins with /, such as "/health"`, v.Check)
	}
	v.CheckHost = readCheckHost(s)
	v.CheckPort = readCheckPort(s, v.Origin)
	v.CheckTimeout = s.Duration("check_timeout", time.Second, time.Second, time.Minute)
	v.CheckInterval = s.Duration("check_interval", 0, time.Second, time.Hour)
	p.readCheckPages(s, v.Farm)
	v.CheckMaintenance = s.Bool("check_maintenance")
	v.StatusURL = readPageURL(s, "status_url", `"http://127.0.0.1:8080/server-status?auto"`)
	v.Default = s.Bool("default")
	v.Conns = p.readConnectionSettings(s, v.Origin)
	v.LearnCapacity = !s.Has("capacity")
	v.OverloadProtection = s.BoolOr("overload_protection", !s.Has("connections"))
	if s.Has("queue") {
		v.OverloadQueue = v.Conns.Queue
	}
	p.cfg.Serve = append(p.cfg.Serve, v)
	if len(p.cfg.Serve) == node.MaxFarms+1 {
		p.Errorf(s.Line(), "a host can serve at most %d farms: remove the others", node.MaxFarms)
	}
	if i := slices.IndexFunc(p.cfg.Serve, func(o Serve) bool { return o.Default }); v.Default && i < len(p.cfg.Serve)-1 {
		p.ReportDuplicate(s.LineOf("default"), p.serveTables[i].LineOf("default"),
			"serve.default is set twice: set it in only one [[serve]]")
	}
	s.ReportUnknownKeys()
}

// maxCheckPages bounds the work that one failed request can cause.
const maxCheckPages = 10

func (p *parser) readCheckPages(s *section, farm string) {
	var pages []string
	s.SetDefault("check_pages", []string{"/"})
	for _, item := range s.Strings("check_pages", `"/"`) {
		if _, err := url.ParseRequestURI(item.Text); err != nil || !isRequestTarget(item.Text) {
			p.Errorf(item.Line, `serve.check_pages has %q: use a path that begins with /, such as "/blog/"`, item.Text)
		} else if !slices.Contains(pages, item.Text) {
			pages = append(pages, item.Text)
		}
	}
	if len(pages) > maxCheckPages {
		p.Errorf(s.LineOf("check_pages"), "serve.check_pages has %d pages: keep at most %d, one of each kind",
			len(pages), maxCheckPages)
	}
	if !s.Has("check_pages") {
		pages = []string{"/"}
	}
	if p.cfg.CheckPages == nil {
		p.cfg.CheckPages = map[string][]string{}
	}
	p.cfg.CheckPages[farm] = pages
}

// servesFarm reports whether this host has a [[serve]] for the farm.
func (p *parser) servesFarm(farm string) bool {
	return slices.ContainsFunc(p.cfg.Serve, func(s Serve) bool { return s.Farm == farm })
}

// checkProxyLoops reports origins and members that point to this agent's own listeners. An agent
// that only announces has none.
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

// warnAnnouncedOrigins warns if an announcing host has several web servers. One of them then gets
// the requests of all farms, and its 200 in place of an authentication service admits every client.
func (p *parser) warnAnnouncedOrigins() {
	if !p.announceOnly || len(p.Errors()) > 0 {
		return
	}
	all, address := p.cfg.Serve, p.cfg.Node.Address
	isAnnounced := func(s Serve) bool { return s.Origin.Port() == strconv.Itoa(int(address.Port())) }
	served := max(0, slices.IndexFunc(all, isAnnounced))
	for i, s := range all {
		if other := all[served]; s.Origin.Port() != other.Origin.Port() {
			p.warnAccess(p.serveTables[i].LineOf("origin"), fmt.Sprintf("serve.origin %v gets no requests, "+
				"because an announcing host has only one address, so the server of farm %q answers for farm %q too",
				s.Origin, other.Farm, s.Farm),
				"list this server in a [[farm]] on the fronts instead, or run a full agent on this host")
		}
	}
}

// Above maxPlausibleCapacityPerCPU, a capacity is probably a worker limit given by mistake.
const maxPlausibleCapacityPerCPU = 4

// warnCapacity warns about local origins whose capacity is implausible for this host's CPUs.
func (p *parser) warnCapacity() {
	for i, s := range p.cfg.Serve {
		if s.Origin == nil || !(s.Capacity > maxPlausibleCapacityPerCPU*p.env.CPUs) {
			continue
		}
		if a, err := netip.ParseAddr(s.Origin.Hostname()); err == nil && !p.env.isLocalAddr(a.Unmap()) {
			continue // the origin is on another host
		}
		p.Warnf(p.serveTables[i].LineOf("capacity"), "serve.capacity %v is more than %v times this host's "+
			"CPU count of %v: capacity is the number of concurrent requests that the origin "+
			"handles at full speed, not its number of workers; in simulation, a capacity of 150 "+
			"on 4 cores doubled the mean response time. Remove capacity and set workers = %.0f, "+
			"unless the origin mostly waits for other services", s.Capacity, maxPlausibleCapacityPerCPU, p.env.CPUs,
			s.Capacity)
	}
}
