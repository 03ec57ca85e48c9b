//go:build long

package agent

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
)

func TestCheckPortDecidesHealth(t *testing.T) {
	t.Parallel()
	for name, table := range map[string]string{
		"farm":   "[[farm]]\nname = 'web'\ncheck_interval = '100ms'\ncheck_timeout = '5s'\nmember = [{ name = 'm', url = %q }]\n",
		"origin": "[[serve]]\nfarm = 'web'\norigin = %q\n",
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *simCluster) {
				var isUp atomic.Bool
				h := c.addHost("www1")
				h.serve(func(http.ResponseWriter, *http.Request) {})
				h.serveAt("127.0.0.1:9000", func(w http.ResponseWriter, _ *http.Request) {
					w.WriteHeader(map[bool]int{true: 204, false: 503}[isUp.Load()])
				})
				h.settings = fmt.Sprintf(table, "http://127.0.0.1:8080") + "check = '/health'\ncheck_port = 9000\n" + routeToWeb
				h.start()
				h.wantStatus("/", 503)
				isUp.Store(true)
				h.wantStatus("/", 200)
			})
		})
	}
}
