package doctor

import (
	"strings"
	"time"

	"backhand/gossip/text/human"
)

// checkConfig reports errors in the configuration file.
func (f *Facts) checkConfig() outcome {
	switch {
	case len(f.Mistakes) > 0:
		return fail(f.Mistakes[0], "%s has %s", f.File, human.Plural(len(f.Mistakes), "error"))
	case f.isStandalone():
		return notice("", "standalone agent: gossip.send, gossip.peers and gossip.memberlist are not set")
	}
	return pass("cluster %q, node %s at %v", f.Cluster, f.Name, f.Address)
}

// checkAgent checks that the local agent is running with the current configuration file.
func (f *Facts) checkAgent() outcome {
	a := f.Agent
	switch {
	case a == nil:
		return notice("", "sending test beats instead: %s", f.NoAgent)
	case a.Cluster != f.Cluster:
		return fail("restart the agent",
			"the agent is running in cluster %q, but the configuration file sets %q", a.Cluster,
			f.Cluster).partialIf(true)
	case a.ConfigHash != f.Hash:
		return notice("run backhand reload", "the running configuration differs from %s", f.File)
	}
	return pass("running for %v as %s, state %s", a.Uptime.Round(time.Second), a.Name, a.State)
}

// checkDuplicateID detects other hosts that use this host's node ID.
func (f *Facts) checkDuplicateID() outcome {
	if len(f.Clones) == 0 {
		return outcome{}
	}
	c := f.Clones[0]
	return fail("restart the agent on the copy; if it keeps its id, remove its node.state_dir first",
		"%s has this host's node id, so one disk is a copy of the other", c)
}

// checkSilentNodes reports nodes that the agent knows but no longer receives beats from.
func (f *Facts) checkSilentNodes() outcome {
	silent := f.silentNodes()
	if len(silent) == 0 || f.livePeerCount() == 0 {
		return outcome{} // checkPeers covers the case that all nodes are silent
	}
	return notice("", "%s", formatListFunc(silent, func(k Known) string {
		return formatNode(k.Name, k.Addr.Addr()) + " has been silent for " + k.Age.Round(time.Second).String()
	}))
}

// checkAgentFindings reports the local agent's findings, which cover a longer period.
func (f *Facts) checkAgentFindings() outcome {
	if f.Agent == nil || len(f.Agent.Findings) == 0 {
		return outcome{}
	}
	return notice("", "the agent reports: %s",
		strings.Join(f.Agent.Findings[:min(len(f.Agent.Findings), maxFindings)], "; "))
}

const maxFindings = 4

// silentNodes returns the nodes that stopped sending beats without announcing a shutdown.
func (f *Facts) silentNodes() (silent []Known) {
	if f.Agent == nil {
		return nil
	}
	for _, k := range f.Agent.Nodes {
		if !k.Left && k.isSilent() {
			silent = append(silent, k)
		}
	}
	return silent
}
