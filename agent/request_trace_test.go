package agent

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy"
)

func TestTraceNamesTheMemberThatServedARequest(t *testing.T) {
	t.Parallel()
	f := startAgent(t, fmt.Sprintf(`{head}
[[farm]]
name = "web"
member = [{ name = "a", url = %q }, { name = "b", url = %q }]
[[route]]
path = "/"
farm = "web"
`, startOrigin(t, "a").URL, startOrigin(t, "b").URL), Options{})
	for i := range 8 {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, f.url, nil)
		req.Header.Set("User-Agent", fmt.Sprint(tracedAgentPrefix, i))
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		var member string
		_, _ = fmt.Fscan(res.Body, &member)
		res.Body.Close()
		f.eventually(func() error {
			got, err := f.client().Trace(t.Context(), req.UserAgent())
			if !strings.HasPrefix(got.What, "route /, farm web, member "+member+" (") || got.Problem != "" {
				return fmt.Errorf("served by %s, but the trace is %+v, %v", member, got, err)
			}
			return nil
		})
	}
}

func TestOrdinaryRequestsAreNotTraced(t *testing.T) {
	var traces requestTraces
	o := &proxy.Outcome{UserAgent: "curl/8"}
	if n := testing.AllocsPerRun(10, func() { traces.record(o) }); n != 0 || traces.find(o.UserAgent).What != "" {
		t.Errorf("%v allocations, trace %+v", n, traces.find(o.UserAgent))
	}
}

func TestTraceNamesTheAddressOfAReplica(t *testing.T) {
	m := &node.Member{
		Name: "app", URL: &url.URL{Scheme: "http", Host: "app.test:80"},
		Physical: &node.Physical{Replica: node.Replica{Addr: "192.0.2.7:80"}},
	}
	if got := describeOutcome(&proxy.Outcome{Member: m}).What; !strings.HasSuffix(got, "member app (192.0.2.7:80)") {
		t.Errorf("got %q", got)
	}
}
