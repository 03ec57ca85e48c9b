package agent

import (
	"fmt"
	"sync"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// gossipPorts maps each running *testing.T to the port of its multicast group.
var gossipPorts sync.Map

// multicastGroup returns the gossip.send destination that all agents of a test share. Its port is
// reserved, so they receive no beats from other tests or from a running demo.
func multicastGroup(t *testing.T) string {
	port, ok := gossipPorts.Load(t)
	if !ok {
		port, _ = gossipPorts.LoadOrStore(t, lab.Port(t))
		t.Cleanup(func() { gossipPorts.Delete(t) })
	}
	return fmt.Sprintf("239.255.221.20:%d,0", port)
}
