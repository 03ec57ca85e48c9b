package agent

import (
	"context"
	"net/http"
	"time"

	"backhand/agent/control"
	"backhand/gossip/node"
)

// After an upgrade, only the new process receives beats. Requests that the old one holds must still
// see their members return, so it copies the new process's nodes for as long as it holds any.

// agedNode is a node with the age of its last beat. Its JSON keys are part of the protocol.
type agedNode struct {
	Node *node.Node    `json:"Node"`
	Age  time.Duration `json:"Age"`
}

// agedNodes returns the nodes that have an agent, including this one.
func (a *Agent) agedNodes() []agedNode {
	var all []agedNode
	for _, n := range a.snapshot.Load().Nodes {
		if !n.Untrusted {
			all = append(all, agedNode{n, time.Since(n.Heard)})
		}
	}
	return all
}

// copySuccessorNodes makes further snapshots use the nodes of the new process. After an error, the
// previous nodes apply.
func (a *Agent) copySuccessorNodes(ctx context.Context, successor *control.Client) {
	var all []agedNode
	if successor.Call(ctx, http.MethodGet, "/nodes", nil, &all) != nil {
		return
	}
	var nodes []*node.Node
	for _, n := range all {
		if n.Node != nil {
			n.Node.Heard = time.Now().Add(-n.Age)
			nodes = append(nodes, n.Node)
		}
	}
	a.successorNodes.Store(&nodes)
	a.requestSnapshot()
}
