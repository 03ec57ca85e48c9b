package agent

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/node"
)

func TestAgentsReachListenerWithStrictSNI(t *testing.T) {
	t.Parallel()
	for name, setting := range map[string]string{"agents.test": "server_name = 'agents.test'", "127.0.0.1": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ca, dir, addr := componenttest.NewCA(t), t.TempDir(), freePort(t)
			ca.Write(t, dir, "agent", 1, name)
			origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprint(w, "member")
			}))
			t.Cleanup(origin.Close)
			const gossip = "[gossip]\nlisten = %q\npeers = [%q]\naccept = ['127.0.0.1']\ninterval = '300ms'\n"
			a, b := freePort(t), freePort(t)
			run := func(name, address, rest string) *fixture {
				f := prepareAgent(t, "")
				f.writeConfig(fmt.Sprintf("cluster = 'test'\n[node]\nname = %q\naddress = %q\nstate_dir = %q\n"+
					"ca = '%s/ca.pem'\n%s\n[[listen]]\naddress = '{listen}'\n%s", name, address, f.dir, dir, setting, rest))
				if err := f.open(Options{}); err != nil {
					t.Fatal(err)
				}
				f.run()
				return f
			}
			run("member", "https://"+addr, tlsListenConfig(addr, dir, "agent")+"strict_sni = true\n"+
				fmt.Sprintf(gossip, a, b)+serveWeb(origin.URL))
			front := run("front", "{listen}", fmt.Sprintf(gossip, b, a)+"[[route]]\npath = '/'\nfarm = 'web'\n")
			front.eventually(func() error {
				if _, body := front.get("/"); body != "member" {
					return fmt.Errorf("a hop returns %q", body)
				}
				return nil
			})

			member := front.gossip.Matching(func(n *node.Node) bool { return n.Name == "member" })[0]
			conn, err := front.dialAgent(t.Context(), member) // as the channel does
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, _, err := roundTrip(t, conn, rawGET()); err != nil {
				t.Errorf("the channel's connection fails: %v", err)
			}

			err = tls.Client(dial(t, "tcp", addr), &tls.Config{ServerName: "other.test"}).Handshake()
			if !strings.Contains(fmt.Sprint(err), "unrecognized name") {
				t.Errorf("the handshake for an unknown name returns %v", err)
			}
		})
	}
}
