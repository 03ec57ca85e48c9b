package agent

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/wire"
	"backhand/status"
)

// Keys that come to one host alone, as the first ones or by another file of keys, take nothing from the site: they wait until the
// others have them, or until somebody who has read whom it concerns says so.
func TestKeysOfOneHostCutNobodyOff(t *testing.T) {
	t.Parallel()
	c := startKeyCluster(t)
	all, one, two := []int{0, 1, 2}, wire.NewKey(1), wire.NewKey(2)
	host := c.agents[1]
	finds := func(kind, want string) {
		c.t.Helper()
		c.eventually(func() error {
			found := host.findings(time.Now())
			if !slices.ContainsFunc(found, func(f status.Finding) bool { return f.Kind == kind && strings.Contains(f.Text, want) }) {
				return fmt.Errorf("no finding %s about %q: %+v", kind, want, found)
			}
			return nil
		})
	}
	const lost = "these keys would cut this agent off from other agents: www1, www3; " + wire.Steps
	c.step("the first key in the mode that keys have by themselves", func() {
		replaceFile(c.t, c.keyFile(1), keyText(one))
		c.write(1, "enforce")
		cfg, err := config.Load(host.file, candidacy.Builtin(), config.ForRun())
		if err != nil {
			c.t.Fatal(err)
		}
		if text, err := host.client().CutOff(c.t.Context(), cfg); err != nil || !strings.Contains(text, lost) {
			c.t.Errorf("who asks before is told %q, %v", text, err)
		}
		for name, reload := range map[string]func() error{
			"a signal":  host.Reload,
			"a command": func() error { return host.client().Reload(c.t.Context(), false) },
		} {
			if err := reload(); err == nil || !strings.Contains(err.Error(), lost) {
				c.t.Errorf("a reload by %s says %v", name, err)
			}
		}
		finds(noticeReload, lost)
		c.says("nobody has keys", all...)
	})
	c.step("step by step, as it says", func() {
		for _, mode := range []string{"receive-only", "permissive", "enforce"} {
			for i := range all {
				replaceFile(c.t, c.keyFile(i), keyText(one))
				c.mode(i, mode)
			}
			c.says(map[string]string{
				"receive-only": `all 3 nodes have key 1: you can set key_mode = "permissive"`, "permissive": `all 3 nodes encrypt: you can set key_mode = "enforce"`,
				"enforce": "all 3 nodes encrypt with key 1",
			}[mode], all...)
		}
	})
	c.step("a key file that seals with what the others lack, until they have it", func() {
		replaceFile(c.t, c.keyFile(1), keyText(one, two))
		finds(noticeKeys, lost)
		c.says("all 3 nodes encrypt with key 1", all...)
		coming := two
		coming.ReceiveOnly = true
		c.keys(0, one, coming)
		c.keys(2, one, coming)
		c.says("2 nodes still encrypt with key 1: www1, www3", all...)
	})
	c.end()
	c.step("somebody says that it shall be done", func() {
		c.write(1, "")
		if err := host.client().Reload(c.t.Context(), false); err == nil {
			c.t.Error("it is done without asking")
		}
		if err := host.client().Reload(c.t.Context(), true); err != nil || host.keys.ring.Load() != nil {
			c.t.Errorf("%v; the keys are %v", err, host.keys.ring.Load())
		}
	})
}
