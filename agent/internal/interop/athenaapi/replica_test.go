package athenaapi

import (
	"net/url"
	"slices"
	"testing"

	"backhand/gossip/node"
)

func TestReplicasAppearUnderTheirConfiguredName(t *testing.T) {
	u := &url.URL{Scheme: "https", Host: "app.test:443", Path: "/x"}
	f := node.NewSnapshot(node.Parts{Live: node.NewLiveSet(), Physicals: []node.Physical{
		{Farm: "web", Name: "app", URL: u, Replica: node.Replica{Addr: "10.0.0.1:443"}},
		{Farm: "web", Name: "app", URL: u, Replica: node.Replica{Addr: "[fd00::1]:443"}},
		{Farm: "web", Name: "srv", URL: u, Replica: node.Replica{Addr: "pod.test.:8443"}},
	}}).Farm("web")
	if got := memberNames(f.Members); !slices.Equal(got, []string{"app", "srv"}) {
		t.Errorf("the names are %q", got)
	}
	for i, want := range []string{u.String(), u.String(), "https://pod.test:8443/x"} {
		if got := memberURL(f.Members[i]); got != want {
			t.Errorf("the URL of %s is %s, want %s", f.Members[i].Key, got, want)
		}
	}
}
