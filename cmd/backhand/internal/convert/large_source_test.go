package convert

import (
	"fmt"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// The cost of a conversion must grow linearly with the size of the source. The test counts
// allocations, because timings are unreliable on a busy machine.
func TestConversionAllocatesLinearly(t *testing.T) {
	lab.Long(t)
	for name, parts := range map[string][3]string{
		"nginx servers": {"http { gzip on;", "upstream u@ { server 10.0.0.1; }\n" +
			"server { server_name s@.test; location /a/ { auth_request /x; } location / { proxy_pass http://u@; } }\n", "}"},
		"nginx locations": {"server {", "location /p@/ { proxy_pass http://10.0.0.1; }\n", "}"},
		"Apache paths":    {"Listen 80\n", "ProxyPass /p@/ http://s@.test/\nRedirect /r@ /new\n", ""},
		"HAProxy ACLs":    {"listen a\nmode http\nbind :80\nserver s 10.0.0.1:80\n", "acl h@ hdr(host) s@.test\nuse_backend a if h@\n", ""},
	} {
		count := func(n int) float64 {
			text := parts[0]
			for i := range n {
				text += strings.ReplaceAll(parts[1], "@", fmt.Sprint(i))
			}
			return testing.AllocsPerRun(1, func() {
				if _, err := convertText("f", text+parts[2]); err != nil {
					t.Fatal(err)
				}
			})
		}
		if small, large := count(10), count(80); large > 9*small {
			t.Errorf("%s: %v allocations for 10 and %v for 80", name, small, large)
		}
	}
}
