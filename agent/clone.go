package agent

import (
	"fmt"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster/transports"
	"backhand/agent/internal/deploy"
	"backhand/gossip"
)

// cloneNotice describes how an agent has started from a copy of another host's state_dir.
type cloneNotice struct {
	original gossip.PeerAddress
	text     string
}

// leaveIDToOriginal takes a new node ID if another host is running with the one in state_dir, as
// after this host was made from a disk image. It returns nil if the ID stays.
func (a *Agent) leaveIDToOriginal(cfg *config.Config) *cloneNotice {
	search := transports.Manager{Network: a.network, Dir: a.state, Log: a.log}
	o := search.FindOriginal(cfg)
	if o == nil {
		return nil
	}
	id, outcome := a.state.ID(), "kept its"
	if !o.IsCopy { // they describe the other host
		a.state.RemoveMemberState(stateChangeFile, deploy.StateFile)
		outcome = "dropped the stored"
	}
	a.state.ReplaceID()
	return &cloneNotice{
		original: gossip.PeerAddress{ID: id, Name: o.Name, Addr: o.From, Heard: time.Now()},
		text: fmt.Sprintf("%s at %v is running with the node id in state_dir, so one disk is a copy of the other; "+
			"this host took the new id %s, and %s drain and deployments", o.Name, o.From, a.state.ID().Short(), outcome),
	}
}

// reportClone says that the agent has taken a new ID, and introduces it to the original.
func (a *Agent) reportClone(c *cloneNotice) {
	a.log.Warn(c.text)
	a.events.AddOwn("cloned", c.text)
	a.gossip.AddPeerAddresses([]gossip.PeerAddress{c.original})
}
