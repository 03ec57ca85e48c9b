package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/hop"
	"backhand/proxy/internal/pool"
)

func TestDeadMemberThenLiveOne(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("dead", deadAddr, "web")
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
		l.agent("front", frontAddr, l.toWeb("order dead p"))
		got := l.send("POST /?a=1;b=2 HTTP/1.1\nHost: x\nTransfer-Encoding: chunked\nTrailer: X-Sum\n\n5\nhello\n0\nX-Sum: 42\n\n")
		if !strings.HasPrefix(got.body, "POST /?a=1;b=2\n") || !strings.Contains(got.body, "\nhello\n") || len(field(got.body, "X-Sum")) != 1 {
			t.Errorf("the second member sees:\n%s", got.body)
		}
		if strings.Contains(got.body, "Backhand-Hop") {
			t.Errorf("a physical sees the hop field that was meant for a node:\n%s", got.body)
		}
		if o := l.outcome(); o.Attempts != 2 || o.Member.Name != "p" || o.Err != nil {
			t.Errorf("outcome %+v", o)
		}
		dead := l.liveOf("web", "dead")
		if !dead.Unreachable(time.Now()) || dead.Failed() != 1 || dead.Outstanding() != 0 {
			t.Errorf("the dead member: unreachable %v, failed %d, outstanding %d", dead.Unreachable(time.Now()), dead.Failed(), dead.Outstanding())
		}
		if p := l.liveOf("web", "p"); p.Failed() != 0 || p.Outstanding() != 0 || p.Chosen() != 1 {
			t.Errorf("the live member: failed %d, outstanding %d, chosen %d", p.Failed(), p.Outstanding(), p.Chosen())
		}
		// It is put last now, so that a chain that takes them as they come does not ask it.
		l.handler["front"].SetSite(l.toWeb())
		if l.get("/"); l.outcome().Attempts != 1 {
			t.Error("the dead member was asked again within a second")
		}
	})
}

func TestConnectionsThatCannotBeMade(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for i, name := range []string{"d1", "d2", "d3", "d4"} {
			l.addNode(name, fmt.Sprintf("10.0.0.%d:80", 60+i), "web")
		}
		l.net.dark["10.0.0.63:80"] = true // d4
		l.addPhysical("tls", "p", "https://127.0.0.1:8443")
		l.serve("127.0.0.1:8443", named("no TLS")) // the handshake fails
		h := l.agent("front", frontAddr, &Site{})
		for _, tc := range []struct {
			what, farm string
			chain      []string
			status     int
			attempts   int
			took       time.Duration
			reason     string
		}{
			{"as many as there are", "web", []string{"order d1 d2 d3"}, 502, 3, 0, "connect"},
			{"no more than there are", "web", []string{"order d1"}, 502, 1, 0, "connect"},
			{"in time, and a while longer since there is nobody else", "web", []string{"order d4"}, 504, 1, time.Second + pool.PatientDial, "connect_timeout"},
			{"TLS counts as part of it", "tls", nil, 502, 1, 0, "connect"},
		} {
			h.SetSite(&Site{Routes: l.routes(Route{Farm: tc.farm, Chain: l.chain(tc.chain...)})})
			got := l.get("/")
			o := l.outcome()
			if got.StatusCode != tc.status || o.Attempts != tc.attempts || o.Took != tc.took || o.Reason != tc.reason {
				t.Errorf("%s: %d after %d attempts and %v, %q (%v)", tc.what, got.StatusCode, o.Attempts, o.Took, o.Reason, o.Err)
			}
			if strings.Contains(got.body, "10.0") || !strings.Contains(got.body, `"`+tc.farm+`"`) {
				t.Errorf("%s: the client reads %q", tc.what, got.body)
			}
		}
	})
}

// Connections that are refused take no time, and use up no tries while others wait; but where all are gone, not each request asks all.
func TestManyDeadMembers(t *testing.T) {
	const dead = 40
	inLab(t, func(t *testing.T, l *lab) {
		order := "order"
		for i := range dead {
			name := fmt.Sprintf("dead%d", i)
			l.addPhysical("web", name, fmt.Sprintf("http://10.0.1.%d:80", i+1))
			order += " " + name
		}
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", named("p"))
		h := l.agent("front", frontAddr, l.toWeb(order+" p"))
		if got, o := l.send(sized("POST", 3)), l.outcome(); got.StatusCode != 200 || o.Attempts != dead+1 || o.Took != 0 {
			t.Errorf("with one that is well behind %d dead ones: %d after %d attempts and %v (%v)", dead, got.StatusCode, o.Attempts, o.Took, o.Err)
		}
		time.Sleep(time.Minute)
		h.SetSite(l.toWeb(order))
		for _, want := range []int{dead, 3, 3} {
			if got, o := l.get("/"), l.outcome(); got.StatusCode != 502 || o.Attempts != want {
				t.Errorf("with dead ones alone: %d after %d attempts, want 502 after %d", got.StatusCode, o.Attempts, want)
			}
		}
	})
}

// After the network was parted, nodes take no requests from a front that they have not heard again. One that has heard it gets them,
// and for a second nobody else is asked in vain.
func TestNodesThatHaveNotHeardOfUs(t *testing.T) {
	const unsure = 20
	inLab(t, func(t *testing.T, l *lab) {
		asked := 0
		for i := range unsure {
			addr := fmt.Sprintf("10.0.0.%d:80", 10+i)
			l.addNode(fmt.Sprintf("unsure%d", i), addr, "web")
			l.serve(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				asked++
				w.Header().Set("Backhand-Refused", "hop")
				w.WriteHeader(421)
			}))
		}
		l.addNode("well", "10.0.0.50:80", "web")
		l.serve("10.0.0.50:80", named("well"))
		l.agent("front", frontAddr, l.toWeb())
		for range 10 {
			if got := l.send(sized("POST", 3)); got.body != "well" {
				t.Errorf("%d %q", got.StatusCode, got.body)
			}
		}
		if asked > unsure {
			t.Errorf("%d nodes were asked %d times within a second", unsure, asked)
		}
		live := l.liveOf("web", "unsure0")
		if !live.Unreachable(time.Now()) || !live.Declines() || live.Failed() != 0 || live.Unreachable(time.Now().Add(time.Second)) {
			t.Errorf("one that declined: put last %v, declines %v, failed %d", live.Unreachable(time.Now()), live.Declines(), live.Failed())
		}
	})
}

// Those that say nothing take a second each: together they may take as long as the tries would.
func TestManyDarkMembers(t *testing.T) {
	for _, tc := range []struct {
		dark, status int
		took         time.Duration
	}{
		{2, 200, 2 * time.Second},
		{3, 504, 3*time.Second + pool.PatientDial},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			order := "order refuses"
			l.addPhysical("web", "refuses", "http://10.0.1.99:80")
			for i := range tc.dark {
				name, addr := fmt.Sprintf("dark%d", i), fmt.Sprintf("10.0.1.%d:80", i+1)
				l.addPhysical("web", name, "http://"+addr)
				l.net.dark[addr] = true
				order += " " + name
			}
			l.addPhysical("web", "p", "http://127.0.0.1:8080")
			l.serve("127.0.0.1:8080", named("p"))
			l.agent("front", frontAddr, l.toWeb(order+" p"))
			if got, o := l.get("/"), l.outcome(); got.StatusCode != tc.status || o.Took != tc.took {
				t.Errorf("%d dark ones: %d after %v and %d attempts (%v)", tc.dark, got.StatusCode, o.Took, o.Attempts, o.Err)
			}
		})
	}
}

// That this host has nothing left to dial with says nothing of the members, nor of our own origin.
func TestConnectionsForWhichThereIsNothingLeft(t *testing.T) {
	for _, lack := range []error{syscall.EMFILE, syscall.ENFILE, syscall.EADDRNOTAVAIL, syscall.ENOBUFS, syscall.ENOMEM} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr, "own")
			l.addNode("one", "10.0.0.2:80", "web")
			l.addNode("two", "10.0.0.3:80", "web")
			own := origin("own", "127.0.0.1:8080")
			blamed := 0
			own.ConnectFailed = func() { blamed++ }
			h := l.agent("front", frontAddr, &Site{Origins: []*Origin{own}, Routes: l.routes(
				Route{Path: "/", Farm: "web", Chain: l.chain("order one two")},
				Route{Path: "/own", Farm: "own", Chain: l.chain("order front")},
			)})
			dials, each := 0, 1
			if lack == syscall.EMFILE {
				each = 2 // once more after idle connections were closed
			}
			h.members.Config.Dial = func(context.Context, netip.Addr, string) (net.Conn, error) {
				dials++
				return nil, &net.OpError{Op: "dial", Err: lack}
			}
			h.SetSite(&Site{Origins: []*Origin{own}, Routes: h.site.Load().Routes, Connect: time.Minute}) // dials anew
			for i, target := range []string{"/", "/own"} {
				got := l.get(target)
				if got.StatusCode != 503 || got.Header.Get("Retry-After") != "1" || !strings.Contains(got.body, "out of file descriptors") {
					t.Errorf("%v: %s: %d %q", lack, target, got.StatusCode, got.body)
				}
				if o := l.outcome(); o.Reason != "resources" || o.Attempts != 1 || dials != (i+1)*each || !errors.Is(o.Err, lack) {
					t.Errorf("%v: %s: %q after %d attempts and %d dials, %v", lack, target, o.Reason, o.Attempts, dials, o.Err)
				}
			}
			// The agent before us may know another member.
			hopField := "Backhand-Hop: " + string(hop.Info{Sender: idOf("one"), Farm: "own", Client: netip.MustParseAddr(clientAddr), Proto: "http"}.Append(nil))
			got := l.sendTo(frontAddr, "10.0.0.2", request("GET", "/own", hopField))
			if got.StatusCode != 503 || got.Header.Get("Backhand-Refused") != "busy" {
				t.Errorf("%v: on a hop: %d, refused %q", lack, got.StatusCode, got.Header.Get("Backhand-Refused"))
			}
			time.Sleep(time.Second)
			var m node.Service
			if own.Meter.Read(&m, time.Now()); m.Errors != 0 || m.InFlight != 0 || m.Served != 0 || m.Refusals != 1 || blamed != 0 {
				t.Errorf("%v: the meter says %+v, the origin was blamed %d times", lack, m, blamed)
			}
			for farm, name := range map[string]string{"web": "one", "own": "front"} {
				if live := l.liveOf(farm, name); live.Failed() != 0 || live.Outstanding() != 0 || live.Unreachable(time.Now()) {
					t.Errorf("%v: %s: failed %d, outstanding %d", lack, name, live.Failed(), live.Outstanding())
				}
			}
		})
	}
}
