//go:build long

package e2e

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// step calls do, and then compares the state of the cluster with the expected one. It waits only
// for beats: a loss of other state is a failure even if a peer would repair it later.
func (c *packagedCluster) step(name string, do func()) {
	c.t.Helper()
	c.t.Log(time.Now().Format(time.StampMilli), name)
	do()
	c.onAllHosts(c.checkStoredState)
	c.waitForMembers(status.Draining)
	for _, h := range c.balancers {
		c.checkBannedClients(h)
		if got := c.findCanaryClients(h); !slices.Equal(got, c.canaryClients) {
			c.t.Errorf("%s sends the clients %v to the canary, want %v", h.name, got, c.canaryClients)
		}
	}
	if got := c.ca.issued.Load(); got != c.orders {
		c.t.Errorf("the CA has issued %d certificates, want %d", got, c.orders)
	}
	if c.load != nil {
		c.waitForLoad()
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// waitOnAllHosts waits until check succeeds for every host.
func (c *packagedCluster) waitOnAllHosts(check func(*packagedHost) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	c.onAllHosts(func(h *packagedHost) error {
		return lab.Until(ctx, func() error { return check(h) })
	})
}

func (c *packagedCluster) ban(from *packagedHost, client int, duration string) {
	c.t.Helper()
	out := from.run("backhand ban --json --reason abuse --for " + duration + " " + clientAddress(client))
	var report control.BanReport
	c.must(json.Unmarshal([]byte(out), &report))
	c.bans[clientAddress(client)] = *report.Ban
	c.waitOnAllHosts(c.checkBans)
}

func (c *packagedCluster) unban(from *packagedHost, client int) {
	c.t.Helper()
	from.run("backhand unban " + clientAddress(client))
	delete(c.bans, clientAddress(client))
	c.waitOnAllHosts(c.checkBans)
}

// raiseCanary increases the canary's share, and records the clients that it then has.
func (c *packagedCluster) raiseCanary(from *packagedHost, share int) {
	c.t.Helper()
	c.shares, c.splitBy = fmt.Sprintf("canary=%d web=%d", share, 100-share), "root@"+from.name
	from.run("backhand split " + cmp.Or(from.route, c.lb1.route) + " " + c.shares)
	c.waitOnAllHosts(c.checkSplit)
	before := c.canaryClients
	c.canaryClients = c.findCanaryClients(c.lb1)
	if len(c.canaryClients) <= len(before) {
		c.t.Fatalf("with %s, the canary has the clients %v, want more than %v", c.shares, c.canaryClients, before)
	}
}

func (c *packagedCluster) deploy(h *packagedHost, release, flags string) {
	c.t.Helper()
	h.run("backhand deploy --timeout 2m --version " + release + " " + flags + " -- true")
	h.release = release
	c.waitOnAllHosts((*packagedHost).checkDeployment)
}

func (c *packagedCluster) failDeployment(h *packagedHost) {
	c.t.Helper()
	h.run("! backhand deploy --timeout 2m --force --grace 0s --version broken -- false")
	h.hasFailedDeploy = true
	c.waitOnAllHosts((*packagedHost).checkDeployment)
}

// checkDeployment checks that the host's agent knows its release, and reports a failed deployment.
func (h *packagedHost) checkDeployment() error {
	view, err := h.control().View(h.t.Context())
	if err != nil {
		return err
	}
	for _, r := range view.Rows {
		if r.Self && r.Labels["version"] != h.release {
			return fmt.Errorf("got the release %q, want %q", r.Labels["version"], h.release)
		}
	}
	isOwnFailure := func(f finding.Finding) bool { return strings.Contains(f.Text, " is out of service and stops") }
	if h.hasFailedDeploy && !slices.ContainsFunc(view.Findings, isOwnFailure) {
		return fmt.Errorf("the failed deployment is missing from the findings %+v", view.Findings)
	}
	return nil
}

func (c *packagedCluster) waitForNewCertificate() {
	c.t.Helper()
	c.certificate = c.ca.waitForCertificate(packagedSite, c.certificate, c.lb1.Host, c.lb2.Host)
	c.orders = c.ca.issued.Load()
}

// waitForMembers waits until the fronts list each host once, with its expected version. All
// must be up, except that www2 must have the given state.
func (c *packagedCluster) waitForMembers(www2 status.State) {
	c.t.Helper()
	var want []string
	for _, h := range c.hosts {
		state := status.Up
		if h == c.www2 {
			state = www2
		}
		want = append(want, fmt.Sprint(h.name, " ", h.version, " ", state))
	}
	slices.Sort(want)
	for _, h := range c.balancers {
		lab.Eventually(c.t, time.Minute, func() error {
			view, err := h.control().View(c.t.Context())
			var got []string
			for _, r := range view.Rows {
				if r.Farm != "wiki" { // see startReportedOutage
					got = append(got, fmt.Sprint(r.Name, " ", r.Version, " ", r.State))
				}
			}
			slices.Sort(got)
			if err == nil && !slices.Equal(got, want) {
				err = fmt.Errorf("%s sees %q, want %q", h.name, got, want)
			}
			return err
		})
	}
}

// checkStoredState checks the state that a host must have even without its peers.
func (c *packagedCluster) checkStoredState(h *packagedHost) error {
	return errors.Join(c.checkBans(h), c.checkSplit(h), c.checkCertificate(h), c.checkDrain(h),
		h.checkEvents(), h.checkStateOwner(), h.checkDeployment())
}

// checkStateOwner checks that the state directory still names the cluster that it belongs to.
func (h *packagedHost) checkStateOwner() error {
	got, err := os.ReadFile(h.stateDir() + "/cluster")
	h.cluster = cmp.Or(h.cluster, string(got))
	if err == nil && string(got) != h.cluster {
		err = fmt.Errorf("the state belongs to the cluster %q, want %q", got, h.cluster)
	}
	return err
}

func (c *packagedCluster) checkBans(h *packagedHost) error {
	if h == c.canary {
		return nil // an announcing host has no clients
	}
	got, err := h.control().Bans(c.t.Context())
	differs := func(b control.Ban) bool {
		// Hosts exchange the remaining time, so the end of a ban varies with the delay.
		want := c.bans[b.Network]
		return b.By != want.By || b.Reason != want.Reason || b.Expires.Sub(want.Expires).Abs() > 10*time.Second
	}
	if err == nil && (len(got) != len(c.bans) || slices.ContainsFunc(got, differs)) {
		err = fmt.Errorf("got the bans %v, want %v", got, c.bans)
	}
	return err
}

func (c *packagedCluster) checkSplit(h *packagedHost) error {
	if !slices.Contains(c.balancers, h) {
		return nil
	}
	got, err := h.control().Split(c.t.Context(), control.SplitCommand{Route: h.route})
	isApplied := func(n control.SplitNode) bool { return n.Name == h.name && n.Shares.String() == c.shares }
	if err == nil && (len(got) != 1 || got[0].By != c.splitBy || !slices.ContainsFunc(got[0].Nodes, isApplied)) {
		err = fmt.Errorf("got the split %+v, want %s by %s", got, c.shares, c.splitBy)
	}
	return err
}

func (c *packagedCluster) checkCertificate(h *packagedHost) error {
	if !slices.Contains(c.balancers, h) {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	conn, err := h.Dial(ctx, "tcp", "127.0.0.1:443")
	if err != nil {
		return err
	}
	defer conn.Close()
	client := tls.Client(conn, &tls.Config{ServerName: packagedSite, RootCAs: c.ca.roots})
	if err := client.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("no valid certificate: %w", err)
	}
	if got := client.ConnectionState().PeerCertificates[0]; !got.Equal(c.certificate) {
		return fmt.Errorf("got the certificate %x, want %x", got.SerialNumber, c.certificate.SerialNumber)
	}
	return nil
}

func (c *packagedCluster) checkDrain(h *packagedHost) error {
	if h != c.www2 {
		return nil
	}
	view, err := h.control().View(c.t.Context())
	reason := drainReason
	if h.hasFailedDeploy {
		reason = "deploy broken"
	}
	isDrained := func(r status.Row) bool {
		return r.Self && r.State == status.Draining && strings.Contains(r.Why, reason)
	}
	if err == nil && !slices.ContainsFunc(view.Rows, isDrained) {
		err = fmt.Errorf("not drained for %s: %+v", reason, view.Rows)
	}
	return err
}

// checkEvents checks that the host still lists all events of the previous check.
func (h *packagedHost) checkEvents() error {
	got, warnings, err := h.control().Events(h.t.Context(), time.Time{})
	if err != nil {
		return err
	}
	if len(got) == 0 || len(warnings) > 0 {
		return fmt.Errorf("got %d events and the warnings %q", len(got), warnings)
	}
	for _, want := range h.events {
		if !slices.ContainsFunc(got, func(e status.Event) bool {
			canChange := !want.Until.Equal(want.At) // an outage develops, unlike an action
			return e.ID == want.ID && e.At.Equal(want.At) && e.Member == want.Member &&
				(canChange || (e.State == want.State && e.Why == want.Why && e.Who == want.Who))
		}) {
			return fmt.Errorf("the event %+v is missing from %+v", want, got)
		}
	}
	h.events = got
	return nil
}
