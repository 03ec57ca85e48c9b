package config

import (
	"fmt"
	"strings"
)

// Summary describes the configuration in one line, such as `cluster "web": node www1 at
// 10.58.4.2:80 serves web; 1 route; beats go to 239.255.221.20:4445,1; listens on :80`.
func (c *Config) Summary() string { return c.Hide(c.summary()) }

func (c *Config) summary() string {
	s := fmt.Sprintf("cluster %q: node %s", c.Cluster, c.Node.Name)
	if c.Node.Address.IsValid() {
		s += " at " + c.Node.Address.String()
	}
	if len(c.Serve) == 0 {
		s += ", without a local web server"
	}
	for i, v := range c.Serve {
		s += []string{" serves ", ", "}[min(i, 1)] + v.Farm
	}
	switch {
	case c.Node.AnnounceOnly:
		s += "; only announces"
	case len(c.Route) == 1:
		s += "; 1 route"
	default:
		s += fmt.Sprintf("; %d routes", len(c.Route))
	}
	if c.Gossip.Alone() {
		return s + "; standalone, without gossip" + c.listenerSummary() + c.integrationSummary()
	}
	var to []string
	for _, d := range c.Gossip.Send {
		to = append(to, d.String())
	}
	if n := len(c.Gossip.Peers); n == 1 {
		to = append(to, c.Gossip.Peers[0].String())
	} else if n > 1 {
		to = append(to, fmt.Sprintf("%d peers", n))
	}
	if m := c.Gossip.Memberlist; m != nil {
		to = append(to, "the nodes that memberlist discovers from "+m.Advertise.String())
	}
	return s + "; beats go to " + strings.Join(to, " and ") + c.listenerSummary() + c.integrationSummary()
}

func (c *Config) listenerSummary() string {
	if len(c.Listen) == 0 || c.Node.AnnounceOnly {
		return ""
	}
	all := make([]string, len(c.Listen))
	for i, l := range c.Listen {
		all[i] = l.String()
	}
	text := "; listens on " + strings.Join(all, " and ")
	if c.refusesClientsByDefault {
		text += ", only for fronts unless you add clients = true to [[listen]]"
	}
	return text
}

// String returns the address followed by notable options, such as ":443 (TLS, no peers)".
func (l Listen) String() string {
	var notes []string
	if l.TLS() {
		notes = append(notes, "TLS")
	}
	if l.HTTP3 {
		notes = append(notes, "HTTP/3")
	}
	if len(l.ProxyProtocol) > 0 {
		notes = append(notes, "PROXY")
	}
	if !l.Peers {
		notes = append(notes, "no peers")
	}
	if notes == nil {
		return l.Address
	}
	return l.Address + " (" + strings.Join(notes, ", ") + ")"
}

// integrationSummary describes the Apache, HAProxy, Athena API and mirror settings.
func (c *Config) integrationSummary() (text string) {
	if c.Heartbeat.Listens() {
		text += "; receives Apache heartbeats on " + c.Heartbeat.Listen.Addr.String()
	}
	if c.Heartbeat.Sends() {
		text += "; sends Apache heartbeats to " + c.Heartbeat.Send.Addr.String()
	}
	if c.AgentCheck.Listen != "" {
		text += "; HAProxy agent check on " + c.AgentCheck.Listen
	}
	if c.Athena.On() {
		text += "; Athena API on " + strings.Join(c.Athena.Listen, " and ") + c.Athena.Path
	}
	for i := range c.Mirror {
		text += []string{"; mirrors to ", " and "}[min(i, 1)] + c.Mirror[i].To.String()
	}
	return text
}
