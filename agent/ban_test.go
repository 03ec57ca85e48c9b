package agent

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/cluster/bans"
	"backhand/gossip/node"
)

func TestBansSpareNodesAndHugeNetworks(t *testing.T) {
	t.Parallel()
	proxied := freePort(t)
	f := prepareAgent(t, fmt.Sprintf("{head}[[listen]]\naddress = %q\nproxy_protocol = [\"127.0.0.1\", \"192.0.2.1\"]\n", proxied))
	huge := fmt.Appendf(nil, `{"format":1,"entries":[{"key":"198.0.0.0/8","value":"ban:","counter":1,"node":%q}]}`, node.ID{9})
	if err := errors.Join(os.Mkdir(f.dir, 0o700), os.WriteFile(f.dir+"/"+bans.LocalFile, huge, 0o600), f.open(Options{})); err != nil {
		t.Fatal(err)
	}
	f.run()
	statusFor := func(client string) string {
		c, err := net.Dial("tcp", proxied)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprintf(c, "PROXY TCP4 %s 192.0.2.1 1234 80\r\nGET / HTTP/1.0\r\n\r\n", client)
		response, _ := io.ReadAll(io.LimitReader(c, 12))
		return strings.TrimPrefix(string(response), "HTTP/1.1 ")
	}
	r, err := f.client().Ban(t.Context(), control.BanCommand{Address: "203.0.113.0/24", For: time.Hour})
	if err != nil || len(r.Hosts) != 1 || r.Hosts[0].Problem+r.Hosts[0].Exempt != "" {
		t.Fatalf("report %+v, error %v", r, err)
	}
	if text, err := os.ReadFile(f.dir + "/" + bans.LocalFile); !bytes.Contains(text, []byte("198.0.0.0/8")) {
		t.Fatalf("the table lacks the huge network: %s, %v", text, err)
	}
	if banned, other := statusFor("203.0.113.7"), statusFor("198.51.100.1"); banned != "403" || other != "404" {
		t.Errorf("the banned client got %s and another got %s, want 403 and 404", banned, other)
	}

	// Move the agent's own address into the banned network. That address must then be exempt from
	// the ban.
	f.reloadMu.Lock()
	original := f.config.Load()
	moved := *original
	moved.Node.Address = netip.MustParseAddrPort("203.0.113.7:80")
	f.config.Store(&moved)
	f.bans.Repair(nil)
	if got := statusFor("203.0.113.7"); got != "404" {
		t.Errorf("a node got status %s, want 404", got)
	}
	for address, want := range map[string]string{"203.0.0.0/16": "the node www1", "192.0.2.1": "a trusted proxy"} {
		if _, err := f.client().Ban(t.Context(), control.BanCommand{Address: address, Forever: true}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %q", address, err, want)
		}
	}
	f.config.Store(original)
	f.reloadMu.Unlock()
}
