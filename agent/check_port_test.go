package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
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
			t.Parallel()
			var isUp atomic.Bool
			management := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(map[bool]int{true: 204, false: 503}[isUp.Load()])
			}))
			t.Cleanup(management.Close)
			f := startAgent(t, fmt.Sprintf("{head}"+table+"check = '/health'\ncheck_port = %s\n[[route]]\npath = '/'\nfarm = 'web'\n",
				startOrigin(t, "app").URL, portOfAddr(management.Listener.Addr().String())), Options{})
			for _, want := range []int{503, 200} {
				isUp.Store(want == 200)
				f.eventually(func() error {
					if got, body := f.get("/"); got != want {
						return fmt.Errorf("got %d %s, want %d", got, body, want)
					}
					return nil
				})
			}
		})
	}
}
