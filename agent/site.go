package agent

import (
	"context"
	"crypto/tls"
	"io"
	"net/netip"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/part"
	"backhand/proxy"
	"backhand/status"
)

// routes is the part that tells the proxy what the file says.
type routes struct {
	part.Plain
	agent   *Agent
	clients []*tls.Config // by which members are dialled, see clientTLS
}

func (rs *routes) Prepare(old, cfg *config.Config) (part.Change, error) {
	a := rs.agent
	site, err := rs.site(cfg, a.origins.prepared)
	if err != nil {
		return part.Change{}, err
	}
	if old == nil {
		a.merge()
		a.handler = proxy.New(proxy.Config{
			Self: a.state.id, Snapshot: a.snapshot.Load, Node: a.node, Accept: a.keys.acceptsHop, LocalAddr: a.dialFrom,
			Proof: &proof{ring: &a.keys.ring, latest: a.latestBeat, node: a.node}, Done: a.done, Log: a.log,
			Names: a.names, Channel: a.channel, Challenge: a.certs.manager.Challenge,
		}, site)
		return part.Change{}, nil
	}
	if err := locksOut(old, cfg); err != nil {
		return part.Change{}, err
	}
	return part.Change{Commit: func(*part.Group) {
		a.changed()
		a.waitForMerge() // the new routes lead to farms that the snapshot knows
		a.handler.SetSite(site)
	}}, nil
}

// Run waits, at the end, for the requests that the listeners have cut off. They end at once, unless something holds them that should not.
func (rs *routes) Run(ctx context.Context) {
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := rs.agent.handler.Drain(ctx); err != nil {
		rs.agent.log.Error("aborted requests are still running", "err", err)
	}
}

// site makes what the proxy needs of a configuration.
func (rs *routes) site(cfg *config.Config, serves []*serve) (*proxy.Site, error) {
	site, err := frontSite(cfg)
	if err != nil {
		return nil, err
	}
	site.Agents, site.Physicals = proxy.Reach{TLS: rs.clientTLS(cfg.Node.Identity)}, map[string]proxy.Reach{}
	for _, f := range cfg.Farm {
		site.Physicals[f.Name] = rs.reach(f.Reach)
	}
	site.Status = status.NewHandler(status.Config{
		Prefix: cfg.Status.Path, Source: rs.agent.source, Metrics: rs.agent.metrics.Handler(), Explain: rs.agent.explainOnMap,
		Allow: func(addr netip.Addr) bool { return part.Allows(cfg.Status.Allow, addr) },
	})
	for _, s := range serves {
		site.Origins = append(site.Origins, rs.originOf(s))
	}
	rs.forgetClients(site)
	return site, nil
}

// reach returns how members are reached, as the proxy has it.
func (rs *routes) reach(r config.Reach) proxy.Reach {
	return proxy.Reach{
		TLS: rs.clientTLS(r.Identity), ProxyProtocol: r.SendProxy, Conns: r.Connections, Queue: r.Queue, Idle: r.Idle,
	}
}

// clientTLS returns how servers of that identity are dialled; nil is the default. While there is one of the same identity,
// that is returned: the proxy keeps connections as long as theirs stays.
func (rs *routes) clientTLS(id config.Identity) *tls.Config {
	fresh := newClientTLS(id)
	if fresh == nil {
		return nil
	}
	for _, c := range rs.clients {
		if c.ServerName == fresh.ServerName && c.RootCAs.Equal(fresh.RootCAs) {
			return c
		}
	}
	rs.clients = append(rs.clients, fresh)
	return fresh
}

func newClientTLS(id config.Identity) *tls.Config {
	if id.Roots == nil && id.ServerName == "" {
		return nil
	}
	return &tls.Config{RootCAs: id.Roots, ServerName: id.ServerName, MinVersion: tls.VersionTLS12}
}

// forgetClients drops those that a site does not use.
func (rs *routes) forgetClients(site *proxy.Site) {
	used := []*tls.Config{site.Agents.TLS}
	for _, r := range site.Physicals {
		used = append(used, r.TLS)
	}
	for _, o := range site.Origins {
		used = append(used, o.Reach.TLS)
	}
	rs.clients = slices.DeleteFunc(rs.clients, func(c *tls.Config) bool { return !slices.Contains(used, c) })
}

func proxyRoute(r config.Route) proxy.Route {
	if r.Farm == "" && r.InheritedFarms == nil {
		r.Chain = nil // the default chain must not replace the chain of the enclosing route
	}
	return proxy.Route{
		Name: r.Name, Listen: r.Listen, When: r.When, Redirect: r.Redirect, Answer: r.Answer, Rules: r.Rules,
		Host: r.Host, Path: r.Path, Files: r.Files, Farm: r.Farm, To: r.To, Chain: r.Chain, WhenEmpty: r.WhenEmpty,
		RetryOn: r.RetryOn, ErrorOn: r.ErrorOn, Hedge: r.Hedge, NoHedge: r.NoHedge,
	}
}

func closeAll[C io.Closer](all []C) {
	for _, c := range all {
		_ = c.Close()
	}
}

// originOf returns the origin as the proxy sees it.
func (rs *routes) originOf(s *serve) *proxy.Origin {
	return &proxy.Origin{
		Reach: rs.reach(s.cfg.Reach),
		Farm:  s.cfg.Farm, URL: s.cfg.Origin, Meter: s.meter, Default: s.cfg.Default,
		Ready: s.origin.Ready, ConnectFailed: s.origin.NoteConnectFailure,
	}
}
