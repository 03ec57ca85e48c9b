//go:build long

package agent

import (
	"strings"
	"testing"
	"time"
)

// wantCutOff edits the host's file. A strict reload must fail with the text and a plain one must
// warn with it, or for "", neither may object. The edit is then undone with a strict reload.
func (h *simHost) wantCutOff(text string, edits ...string) {
	c, settings, before := h.cluster, h.settings, h.agent.config.Load()
	c.t.Helper()
	h.edits, h.settings = edits, strings.NewReplacer(edits...).Replace(settings)
	h.writeConfig()
	warnings, err := h.client().Reload(c.ctx, false, true)
	if text != "" {
		c.wantError(err, text)
		if !isConfigError(err) || h.agent.config.Load() != before {
			c.t.Fatalf("%v: the configuration changed, or the error has the type %T", edits, err)
		}
		warnings, err = h.client().Reload(c.ctx, false, false)
	}
	c.must(err)
	if got := strings.Join(warnings, "\n"); !strings.Contains(got, text) || (text == "" && got != "") {
		c.t.Fatalf("%v: got the warnings %q, want %q", edits, got, text)
	}
	h.edits, h.settings = nil, settings
	h.writeConfig()
	_, err = h.client().Reload(c.ctx, false, true)
	c.must(err)
}

func TestStrictReloadTriesNewOrigin(t *testing.T) {
	for _, layout := range []siteLayout{
		{members: 2, symmetric: true, check: true},
		{fronts: 1, members: 1, announcing: true, check: true},
	} {
		simulate(t, 1, func(c *simCluster) {
			h := c.startSite(layout).members[0]
			origin, wrong := "http://"+h.app.addr, "http://127.0.0.1:81"
			h.wantCutOff("connection refused", origin, wrong)
			h.wantCutOff("404", "/health", "/?status=404")
			h.wantCutOff("no answer", "/health", "/?wait=5s")
			h.wantCutOff("", "/health", "/up")
			h.wantCutOff("", "/health", "/?status=429")
			h.app.set(deadRelease) // the regular check has not noticed yet
			h.wantCutOff("", origin, wrong)
		})
	}
}

func TestStrictReloadTriesNewStaticServers(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		_, farm := c.addStaticFarm("web", 2)
		lb := c.addAgents(routeToWeb+farm, "lb")[0]
		lb.wantCutOff("", ".0.1'", ".0.1:81'")
		lb.wantCutOff("connection refused", ".0.1'", ".0.1:81'", ".0.2'", ".0.2:81'")
	})
}

func TestStrictReloadKeepsNeededNodes(t *testing.T) {
	const all = "accept = ['10.0.0.0/24']"
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{fronts: 1, members: 2})
		_, farm := c.addStaticFarm("other", 1)
		c.addAgents("[[route]]\npath = '/'\nfarm = 'other'\n"+farm, "unrelated")
		lb, www1 := s.fronts[0], s.members[0]
		lb.wantCutOff("", all, "accept = ['10.0.0.0/30']")
		lb.wantCutOff("(www1 at 10.0.0.1)", all, "accept = ['10.0.0.2/31']")
		www1.wantCutOff("(lb1 at 10.0.0.3)", all, "accept = ['10.0.0.1/32', '10.0.0.2/32']")
		www1.crash()
		time.Sleep(10 * time.Second)
		lb.wantCutOff("", all, "accept = ['10.0.0.2/31']")
	})
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{members: 2, symmetric: true})
		s.members[0].wantCutOff("www2", all, "accept = ['10.0.0.1/32']")
	})
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{fronts: 1, members: 1, announcing: true})
		s.members[0].wantCutOff("", all, "accept = ['10.0.0.1/32']")
	})
}

func TestStrictReloadKeepsTheLastMember(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		s := c.startSite(siteLayout{fronts: 2, members: 2})
		www1, www2 := s.members[0], s.members[1]
		www1.wantCutOff("", "farm = 'web'", "farm = 'other'")
		time.Sleep(5 * time.Second)
		www1.reload(strings.Replace(www1.settings, "farm = 'web'", "farm = 'other'", 1))
		time.Sleep(1500 * time.Millisecond) // until its next beat is in a snapshot
		www2.wantCutOff("would leave the farm web", "farm = 'web'", "farm = 'other'")
	})
	simulate(t, 1, func(c *simCluster) { // a site is removed from the only host
		c.startSite(siteLayout{members: 1, symmetric: true}).members[0].wantCutOff("", "farm = 'web'", "farm = 'other'")
	})
}

func TestStrictReloadRefusesToHideRoutes(t *testing.T) {
	const cart, site = "[[route]]\npath = '/cart'\nchain = ['byRandom']\n", "[[route]]\nhost = 'shop.test'\n"
	simulate(t, 1, func(c *simCluster) {
		_, web := c.addStaticFarm("web", 1)
		_, wiki := c.addStaticFarm("wiki", 1)
		lb := c.addAgents(routeToWeb+cart+web+wiki, "lb")[0]
		lb.wantCutOff("hides the routes /cart", cart, cart+site+"farm = 'web'\n")
		lb.wantCutOff("", cart, cart+site+"farm = 'wiki'\n")
		lb.wantCutOff("", cart, cart+site+"answer = 503\n")
		lb.wantCutOff("", cart, cart+site+"farm = 'web'\n"+cart+"host = 'shop.test'\n")
	})
}

func TestStrictReloadTriesAgentTLS(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		front := c.addHost("front")
		front.settings = routeToWeb
		front.start()
		member := c.addWebAgent("www", "")
		front.wantStatus("/", 200)
		front.wantCutOff("", "[gossip]", "[gossip]\ntls = true")

		const want = "do not accept TLS (www)"
		member.agent.handler.SetAgentTLS(nil, nil) // as in release 1.4
		cfg := *front.agent.config.Load()
		cfg.Gossip.TLS = true
		if text, err := front.client().CutOff(c.ctx, &cfg); err != nil || !strings.Contains(text, want) {
			c.errorf("CutOff = %q, %v, want %q", text, err, want)
		}
		front.wantCutOff(want, "[gossip]", "[gossip]\ntls = true")
	})
}
