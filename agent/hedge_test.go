package agent

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// A GET to a frozen server must also be sent to another member (hedged). Health checks do not catch
// this case, because a stopped process still accepts connections.
func TestGETToStoppedMemberIsHedged(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	const file = "{head}\n[[farm]]\nname = \"web\"\nmember = [ { name = \"a\", url = %q }, { name = \"b\", url = %q } ]\n" +
		"[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = [\"byAge\"]\n%s"
	stops := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "id=666" {
			<-r.Context().Done()
		}
	}))
	t.Cleanup(stops.Close)
	for more, want := range map[string]int{"hedge = true": 200, "[proxy]\nresponse_head = \"500ms\"\n": 504} {
		f := startAgent(t, fmt.Sprintf(file, stops.URL, startOrigin(t, "b").URL, more), Options{})
		for range 200 { // build up the hedging budget; a busy machine uses some of it
			_, _, _ = get(f.url + "/?id=1")
		}
		if status, text, err := get(f.url + "/?id=666"); status != want {
			t.Fatalf("with %q: %d %q, %v", more, status, text, err)
		}
		if want == 200 {
			lab.Eventually(t, 20*time.Second, func() error {
				_, text, _ := get(f.url + "/backhand/metrics")
				if !strings.Contains(text, "backhand_hedges_total{result=\"won\",route=\"/\"}") {
					return errors.New("the hedge is not counted")
				}
				return nil
			})
		}
	}
}
