package agent

import (
	"fmt"
	"strings"
	"testing"

	"backhand/gossip/node"
)

func TestFailedContactIsReportedAndVerified(t *testing.T) {
	addr := strings.TrimPrefix(startOrigin(t, "plain").URL, "http://")
	a := startAthenaAgent(t, fmt.Sprintf(`
[[farm]]
name = "web"
member = [{ name = "good", url = "http://%s" }, { name = "tls", url = "https://%[1]s" }]
[[route]]
path = "/"
farm = "web"
`, addr))
	for _, m := range a.snapshot.Load().Farm("web").Members {
		// The agent may have probed the member already.
		m.Live.SetContact(node.ContactUnverified)
		if err := a.verifyMember(t.Context(), m); err != nil { // it may need a server name
			t.Errorf("probing the unverified %s: %v", m.Name, err)
		}
		m.Live.SetContact(node.ContactFailed) // without a backoff, as if it had expired
		if err := a.verifyMember(t.Context(), m); (err == nil) != (m.Name == "good") {
			t.Errorf("probing the failed %s: %v", m.Name, err)
		}
	}
	a.eventually(func() error {
		_, metrics := a.get("/backhand/metrics")
		for _, want := range []string{
			`backhand_member_up{farm="web",id="",member="good"} 1`,
			`backhand_member_up{farm="web",id="",member="tls"} 0`,
		} {
			if !strings.Contains(metrics, want) {
				return fmt.Errorf("the metrics lack %s", want)
			}
		}
		return nil
	})
	a.waitForBody(serverStatusPath(`h=tls,f="%u %x"`), "down yes\n")
}
