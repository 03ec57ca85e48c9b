package gossip

import (
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

// releasedHandover is the state that an agent of an earlier release passes to its successor during
// an upgrade. All later versions must be able to read it.
const releasedHandover = `{"Sequence":70,"Notes":3,"Unknown":1,"Nodes":[{"Ago":2000000000,"Node":{"ID":[2,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"Boot":5,
"Sequence":9,"Name":"www2","Addr":"10.58.4.2:80","From":"10.58.4.2","State":2,"Key":1,"Interval":1000000000,"Labels":[{"Key":"gpu"}],
"Services":[{"Farm":"web","Ready":true,"Slots":4}]}}]}`

func successorOf(t *testing.T, text []byte) (*Gossiper, error) {
	g, err := New(Config{Cluster: "web", ID: node.ID{1}, Boot: 1, Describe: func(time.Time) node.Node { return node.Node{} }})
	if err != nil {
		t.Fatal(err)
	}
	return g, g.TakeOver(text)
}

func TestHandOverPreservesPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := []byte(releasedHandover)
		for range 2 {
			g, err := successorOf(t, text)
			n := g.Find(node.ID{2}, time.Now())
			if err != nil || n == nil || n.Name != "www2" || n.State != node.Draining || n.Key != 1 || len(n.Labels) != 1 ||
				n.Age(time.Now()) != 2*time.Second || len(n.Services) != 1 || n.Services[0].Slots != 4 {
				t.Fatalf("got node %+v, error %v; want the node from the handover state", n, err)
			}
			var resume func()
			text, resume, err = g.HandOver()
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			resume()
			if _, sequence := g.Latest(); sequence != 76 {
				t.Errorf("got sequence %d, want 76: the old process may have sent six beats after 70", sequence)
			}
		}
	})
}
