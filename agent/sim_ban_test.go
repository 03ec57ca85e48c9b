//go:build long

package agent

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/cluster/bans"
	"backhand/agent/internal/cluster/replicated"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

const obeyBans = `"ban", "unban"`

// The limits of package bans, and the prefix of a ban's value in its tables.
const (
	maxBans              = 20_000
	confirmedBanBurst    = 50
	confirmedBanInterval = 200 * time.Millisecond
	banValuePrefix       = "ban:"
)

// sendBans adds entries to the shared table of another host, but not to that of h.
func (h *simHost) sendBans(to *simHost, entries ...replicated.Record) error {
	peer := h.agent.nodeByID(to.agent.state.ID())
	return h.agent.channel.Call(h.cluster.ctx, peer, bans.SharedFile, replicated.Message{Records: entries}, nil)
}

// reloadWithBans reloads the agent with one route, the given value for node.obey, and additional
// trusted proxies.
func (h *simHost) reloadWithBans(obey, trusted string) {
	h.cluster.t.Helper()
	h.edits = []string{"'drain', 'undrain', 'ban', 'unban'", obey}
	h.reload(fmt.Sprintf("[proxy]\ntrusted_proxies = ['%v', %s]\n[[route]]\npath = '/'\nanswer = 204\n", h.addr, trusted))
}

// checkBanned returns an error unless each agent bans the client address (if want is true) or
// admits it (if want is false). It sends its requests as a trusted proxy would, on behalf of that
// address.
func checkBanned(client string, want bool, agents ...*simHost) error {
	for _, h := range agents {
		if code, _ := h.get("/", "X-Forwarded-For: "+client); (code == http.StatusForbidden) != want {
			return fmt.Errorf("%v: %s got the status %d", h, client, code)
		}
	}
	return nil
}

func wantBanned(client string, want bool, agents ...*simHost) {
	agents[0].cluster.t.Helper()
	agents[0].cluster.must(checkBanned(client, want, agents...))
}

// runBan runs a ban command and checks its report. want maps each host to a substring of the
// problem or exemption reported for it, or to "" for none.
func (h *simHost) runBan(cmd control.BanCommand, want map[string]string) control.BanReport {
	c := h.cluster
	c.t.Helper()
	cmd.User, cmd.For = "ann", cmp.Or(cmd.For, time.Hour)
	time.Sleep(confirmedBanInterval) // commands in a burst are not confirmed
	report, err := h.client().Ban(c.ctx, cmd)
	c.must(err)
	if len(report.Hosts) != len(want) || slices.ContainsFunc(report.Hosts, func(h control.BanHost) bool {
		text := h.Problem + h.Exempt
		return !strings.Contains(text, want[h.Name]) || (want[h.Name] == "" && text != "")
	}) {
		c.t.Fatalf("report %+v, want %v", report, want)
	}
	return report
}

func (c *simCluster) addBanPeers(keys bool, names ...string) []*simHost {
	c.unicast, c.noKeys = true, !keys
	all := c.addAgents("", names...)
	for _, h := range all {
		h.reloadWithBans(obeyBans, "")
	}
	return all
}

func TestBanReachesAllLoadBalancers(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		all := c.addBanPeers(true, "lb1", "lb2", "lb3")
		lb1, lb2, lb3 := all[0], all[1], all[2]
		applied := map[string]string{"lb1": "", "lb2": "", "lb3": ""}
		lb1.runBan(control.BanCommand{Address: "2001:db8::7", Reason: "secret reason"}, applied)
		wantBanned("2001:db8::8", true, all...)
		wantBanned("2001:db8:0:1::7", false, all...)
		for path, want := range map[string]string{"metrics": "backhand_bans 1", "": "<dt>Bans</dt><dd>1;", "view.json": "1 added"} {
			if _, body := lb2.get("/backhand/" + path); !strings.Contains(body, want) || strings.Contains(body, ":db8:") || strings.Contains(body, "secret reason") {
				c.t.Errorf("/backhand/%s lacks %q, or reveals the ban", path, want)
			}
		}

		// A host that receives a ban does not apply it to its own trusted proxies.
		lb3.reloadWithBans(obeyBans, `"203.0.113.9"`)
		lb1.runBan(control.BanCommand{Address: "203.0.113.0/24"}, map[string]string{"lb1": "", "lb2": "", "lb3": "a trusted proxy"})
		wantBanned("203.0.113.9", false, lb3)
		wantBanned("203.0.113.8", true, lb3)
		if r := lb2.runBan(control.BanCommand{Address: "203.0.113.8", Unban: true}, applied); r.Changed || fmt.Sprint(r.CoveredBy) != "[203.0.113.0/24]" {
			c.t.Errorf("an unban inside a network reports %+v", r)
		}

		// An unban must also lift a ban that only another host knows about, even if that ban has a
		// much higher version number.
		future := replicated.Entry{Key: "198.51.100.1", Value: banValuePrefix, Version: replicated.Version{Counter: 1 << 50, Node: node.ID{9}}}
		c.must(lb1.sendBans(lb2, future.Record(time.Now())))
		lb1.runBan(control.BanCommand{Address: "198.51.100.1", Unban: true}, applied)
		wantBanned("198.51.100.1", false, all...)

		// A host that was offline must learn of the changes that it missed, and must not undo them.
		lb3.stop()
		applied["lb3"] = "catches up"
		lb1.runBan(control.BanCommand{Address: "2001:db8::7", Unban: true}, applied)
		lb1.runBan(control.BanCommand{Address: "203.0.113.0/24", For: time.Second}, applied)
		lb1.runBan(control.BanCommand{Address: "198.51.100.2"}, applied)
		c.eventually(func() error { return checkBanned("203.0.113.8", false, lb1, lb2) })
		lb3.start()
		c.eventually(func() error {
			return errors.Join(checkBanned("2001:db8::8", false, all...), checkBanned("203.0.113.8", false, all...),
				checkBanned("198.51.100.2", true, all...))
		})
	})
}

func TestBansFollowObey(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		all := c.addBanPeers(true, "lb1", "lb2")
		lb1, lb2 := all[0], all[1]
		applied, ignored := map[string]string{"lb1": "", "lb2": ""}, map[string]string{"lb1": "", "lb2": "node.obey"}
		lb1.runBan(control.BanCommand{Address: "203.0.113.1"}, applied)
		lb2.runBan(control.BanCommand{Address: "203.0.113.2"}, applied)
		for _, obey := range []string{`"ban"`, `"unban"`, ""} {
			lb2.reloadWithBans(obey, "")
			lb1.runBan(control.BanCommand{Address: "203.0.113.2", Unban: true}, ignored)
			lb1.runBan(control.BanCommand{Address: "203.0.113.3"}, ignored)
			wantBanned("203.0.113.1", false, lb2)
			wantBanned("203.0.113.2", true, lb2)
			wantBanned("203.0.113.3", false, lb2)
			if warned := strings.Contains(fmt.Sprint(lb2.agent.View().Warnings), "only one of"); warned != (obey != "") {
				c.t.Errorf("obey = [%s] has a warning: %v", obey, warned)
			}
		}
		lb2.runBan(control.BanCommand{Address: "203.0.113.4"}, applied)
		wantBanned("203.0.113.4", true, all...)
		if list, err := lb2.client().Bans(c.ctx); err != nil || len(list) != 4 || list[0].Note == "" || list[1].Note != "" {
			c.t.Errorf("the list is %+v, error %v", list, err)
		}
		lb2.reloadWithBans(obeyBans, "")
		for i, want := range []bool{true, false, true, true} {
			wantBanned(fmt.Sprint("203.0.113.", i+1), want, all...)
		}

		// With the options that fail2ban uses, one host must neither shorten nor lift a ban that
		// another host made.
		lb2.runBan(control.BanCommand{Address: "203.0.113.1", For: time.Minute, KeepLonger: true, Reason: "jail"}, applied)
		lb2.runBan(control.BanCommand{Address: "203.0.113.1", Unban: true, Reason: "jail"}, applied)
		lb1.runBan(control.BanCommand{Address: "203.0.113.5", Reason: "jail"}, applied)
		lb2.runBan(control.BanCommand{Address: "203.0.113.5", Unban: true, Reason: "jail"}, applied)
		wantBanned("203.0.113.1", true, all...)
		wantBanned("203.0.113.5", true, all...)
		lb1.runBan(control.BanCommand{Address: "203.0.113.5", Unban: true, Reason: "jail"}, applied)
		wantBanned("203.0.113.5", false, all...)
	})
}

func TestBansWithoutKeysAreLocalAndPersist(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		all := c.addBanPeers(false, "lb1", "lb2")
		lb := all[0]
		lb.reloadWithBans("", `"2001:db8::1"`)
		for _, address := range []string{"203.0.113.1", "203.0.113.2", "2001:db8::7/128"} { // only the first is saved at once
			if r := lb.runBan(control.BanCommand{Address: address}, map[string]string{"lb1": "", "lb2": "keys are not enforced"}); !r.IsLocal {
				c.t.Errorf("got report %+v, want a local ban", r)
			}
		}
		for address, want := range map[string]string{"2001:db8::7": "write 2001:db8::7/128", "127.0.0.0/24": "localhost", "10.0.0.0/8": "too large"} {
			if _, err := lb.client().Ban(c.ctx, control.BanCommand{Address: address, Forever: true}); err == nil || !strings.Contains(err.Error(), want) {
				c.t.Errorf("%s: error %v, want %q", address, err, want)
			}
		}
		lb.stop()
		lb.start()
		c.eventually(func() error {
			return errors.Join(checkBanned("203.0.113.2", true, lb), checkBanned("2001:db8::7", true, lb))
		})
		wantBanned("203.0.113.2", false, all[1])
		if r, err := lb.client().Ban(c.ctx, control.BanCommand{Address: "2001:db8::7", Unban: true}); err != nil || !r.Changed {
			c.t.Errorf("the unban of a single IPv6 address reports %+v, %v", r, err)
		}
	})
}

//ci:slow
func TestBurstOfBansFillsTable(t *testing.T) {
	lab.Long(t)
	simulate(t, 1, func(c *simCluster) {
		all := c.addBanPeers(true, "lb1", "lb2", "lb3")
		lb1, late := all[0], all[2]
		late.stop()
		ban := func(i int, unban bool) (control.BanReport, error) {
			return lb1.agent.bans.Execute(c.ctx, control.BanCommand{Address: fmt.Sprintf("198.18.%d.%d", i>>8, i&255), For: time.Hour, Unban: unban})
		}
		const burst = 1000
		var earlier []replicated.Record
		for i := burst; i < maxBans; i++ {
			earlier = append(earlier, replicated.Record{
				Key: fmt.Sprintf("198.18.%d.%d", i>>8, i&255), Value: banValuePrefix, Counter: 1, Node: node.ID{9}.String(),
			})
		}
		c.must(errors.Join(all[1].sendBans(lb1, earlier...), lb1.sendBans(all[1], earlier...)))
		numConfirmed, began := 0, time.Now()
		for i := range burst {
			r, err := ban(i, false)
			if err != nil {
				c.t.Fatal(err)
			}
			if !r.IsBatched {
				numConfirmed++
			}
		}
		if limit := confirmedBanBurst + int(time.Since(began)/confirmedBanInterval); numConfirmed > limit {
			c.t.Errorf("%d commands were sent singly, want at most %d", numConfirmed, limit)
		}
		if _, err := ban(maxBans, false); err == nil || !strings.Contains(err.Error(), "limit of 20000 bans") {
			c.t.Errorf("a full table returned %v", err)
		}
		if lb1.findings("ban") == "" {
			c.t.Error("a full table has no finding")
		}
		_, unbanErr := ban(0, true)
		if _, err := ban(maxBans, false); err != nil || unbanErr != nil {
			c.t.Errorf("an unban did not make room: %v, %v", unbanErr, err)
		}
		late.start()
		for _, h := range all[1:] {
			c.waitFor(time.Minute, "all bans on "+h.name, func() bool { return h.agent.View().Bans == maxBans })
		}
		lb1.stop()
		if info, err := os.Stat(filepath.Join(lb1.machine().stateDir, bans.SharedFile)); err != nil || info.Size() > 250*maxBans {
			c.t.Errorf("the file is %+v, error %v", info, err)
		}
	})
}
