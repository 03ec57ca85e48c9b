package agent

import (
	"fmt"
	"strings"
	"testing"

	"backhand/agent/control"
)

func TestAnnounceOnlySetting(t *testing.T) {
	t.Parallel()
	o, f := startOrigin(t, "o1"), prepareAgent(t, "")
	text := fmt.Sprintf(`cluster = "test"
[node]
announce_only = true
name = "www1"
address = %q
state_dir = %q
[[serve]]
farm = "web"
origin = %q
[agent_check]
listen = %q
allow = ["127.0.0.1"]
`, o.Listener.Addr(), f.dir, o.URL, freePort(t))
	f.writeConfig(text)
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.run()
	f.eventually(func() error {
		s, err := f.handleCommand(t.Context(), control.Command{Do: "drain", Force: true})
		if err == nil && !(s.AnnounceOnly && s.Connections && s.Requests == 0) {
			err = fmt.Errorf("want an announcing node with no connections, got %+v", s)
		}
		return err
	})
	f.writeConfig(strings.Replace(text, "announce_only = true", "", 1) + "[[listen]]\naddress = '" + freePort(t) + "'\n")
	if err := f.Reload(); err == nil || !strings.Contains(err.Error(), "node.announce_only requires a restart") {
		t.Errorf("reload without the setting: %v", err)
	}
}
