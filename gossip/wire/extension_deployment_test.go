package wire

import (
	"bytes"
	"testing"

	"backhand/gossip/node"
)

func TestDeploymentFitsIntoAnyBeat(t *testing.T) {
	for name, n := range map[string]*node.Node{"ordinary": sampleNode("web"), "full": largestNode()} {
		n.Deploys, n.Deployment = true, bytes.Repeat([]byte{7}, maxDeploymentSize)
		keys := mustKeyring(t, "web", Enforce, keyOf(1))
		var got []byte
		var beat Beat
		for _, b := range mustSeal(t, n, keys) {
			err := NewParser(webCluster).Parse(b, keys, &beat)
			if err != nil || len(b) > MaxDatagram || !beat.Node.Deploys {
				t.Fatalf("%s: %d bytes, Deploys is %v: %v", name, len(b), beat.Node.Deploys, err)
			}
			got = append(got, beat.Node.Deployment...)
		}
		if !bytes.Equal(got, n.Deployment) {
			t.Errorf("%s: got %v, want %v", name, got, n.Deployment)
		}
	}
}
