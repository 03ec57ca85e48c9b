package transports

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/agent/internal/process/hostnet"
	"backhand/gossip"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

func TestReloadKeepsUnchangedSockets(t *testing.T) {
	g, err := gossip.New(gossip.Config{Cluster: "test", ID: node.NewID(), Describe: func(time.Time) node.Node { return node.Node{} }})
	if err != nil {
		t.Fatal(err)
	}
	defer g.SetTransports(nil)
	m := &Manager{Network: hostnet.System, Gossip: g, Log: componenttest.DiscardLogger}
	reload := func(text string, wantErr error, wantActive int) {
		t.Helper()
		change, err := m.Prepare(new(config.Config), componenttest.LoadConfig(t, text))
		if err == nil {
			change.Commit(nil)
		}
		if !errors.Is(err, wantErr) || len(m.active) != wantActive {
			t.Fatalf("%s: got %v and the transports %v, want %v and %d", text, err, m.active, wantErr, wantActive)
		}
	}
	withNewPeer := func(listen string) string {
		return fmt.Sprintf("[gossip]\naccept = ['127.0.0.0/8']\nlisten = %q\npeers = ['127.0.0.1:%d']\n", listen, lab.Port(t))
	}
	busy, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()

	listen := fmt.Sprint("127.0.0.1:", lab.Port(t))
	reload(withNewPeer(listen), nil, 1)
	socket := m.active[0].Transport
	reload(withNewPeer(listen), nil, 1)
	reload(withNewPeer(listen)+fmt.Sprintf("send = ['239.255.0.1:%d,0']", lab.Port(t)), nil, 2)
	reload(withNewPeer(busy.LocalAddr().String()), syscall.EADDRINUSE, 2)
	if m.active[1].Transport != socket {
		t.Error("the socket for peers was reopened although its address stayed")
	}
	reload("", nil, 0)
}

// Release 1.10 wrote the message in a live upgrade; see agent/testdata/record.py.
func TestHandoverOfPreviousRelease(t *testing.T) {
	text, readErr := os.ReadFile("../../../testdata/release-1.10/upgrade/state.json")
	var message struct {
		Values struct{ Transports transportHandover }
	}
	decodeErr := json.Unmarshal(text, &message)
	again, err := json.Marshal(message.Values.Transports)
	if err := errors.Join(readErr, decodeErr, err); err != nil || !strings.Contains(string(text), `"transports":`+string(again)) {
		t.Errorf("the recording lacks %s: %v", again, err)
	}
}
