package doctor

import (
	"strings"
	"time"
)

// configuration is about the file as a whole.
func (f *Facts) configuration() finding {
	switch {
	case len(f.Mistakes) > 0:
		return fail(f.Mistakes[0], "%s has %s", f.File, count(len(f.Mistakes), "error"))
	case f.alone():
		return note("", "standalone agent: gossip.send, gossip.peers and gossip.memberlist are not set")
	}
	return ok("cluster %q, node %s at %v", f.Cluster, f.Name, f.Address)
}

// agent is about whether the agent of this host runs.
func (f *Facts) agent() finding {
	a := f.Agent
	switch {
	case a == nil:
		return note("", "sending test beats instead: %s", f.NoAgent)
	case a.Cluster != f.Cluster:
		return fail("restart the agent",
			"the agent is running in cluster %q, but the configuration file sets %q", a.Cluster,
			f.Cluster).within(true)
	case a.ConfigHash != f.Hash:
		return note("run backhand reload", "the running configuration differs from %s", f.File)
	}
	return ok("running for %v as %s, state %s", a.Uptime.Round(time.Second), a.Name, a.State)
}

// identity is about other hosts that pass for this one.
func (f *Facts) identity() finding {
	if len(f.Clones) == 0 {
		return finding{}
	}
	c := f.Clones[0]
	return fail("remove node.state_dir on one of the two hosts and restart its agent",
		"%s has this host's node id, so one disk is a copy of the other", c)
}

// silent is about nodes that the agent knew and does not hear any more.
func (f *Facts) silent() finding {
	gone := f.silentNodes()
	if len(gone) == 0 || f.others() == 0 {
		return finding{} // or all are: see peers
	}
	return note("", "%s", each(gone, func(k Known) string {
		return nameAt(k.Name, k.Addr.Addr()) + " has been silent for " + k.Age.Round(time.Second).String()
	}))
}

// findings is what the agent of this host has found out by itself, over a longer time than the doctor has.
func (f *Facts) findings() finding {
	if f.Agent == nil || len(f.Agent.Findings) == 0 {
		return finding{}
	}
	return note("", "the agent reports: %s",
		strings.Join(f.Agent.Findings[:min(len(f.Agent.Findings), maxFindings)], "; "))
}

const maxFindings = 4

// silentNodes returns the nodes that should be heard and are not.
func (f *Facts) silentNodes() (gone []Known) {
	if f.Agent == nil {
		return nil
	}
	for _, k := range f.Agent.Nodes {
		if !k.Left && k.silent() {
			gone = append(gone, k)
		}
	}
	return gone
}
