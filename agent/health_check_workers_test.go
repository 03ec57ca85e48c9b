package agent

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// Health checks must succeed against a server with a single worker, which an idle keep-alive
// connection would occupy for an hour.
func TestHealthChecksGetAWorker(t *testing.T) {
	lab.Long(t) // checks in real time
	for name, table := range map[string]string{
		"origin": "[[serve]]\nfarm = 'web'\norigin = 'http://%s'\n",
		"static": "[[farm]]\nname = 'web'\nmember = [{ name = 'a', url = 'http://%s' }]\ncheck_interval = '100ms'\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ln := listenOn(t, "tcp", "127.0.0.1:0")
			var served, checkedAfterwards atomic.Bool
			go func() {
				for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
					r := bufio.NewReader(c)
					for req, err := http.ReadRequest(r); err == nil; req, err = http.ReadRequest(r) {
						if req.URL.Path != "/health" {
							served.Store(true)
						} else if served.Load() {
							checkedAfterwards.Store(true)
						}
						_, _ = io.WriteString(c, "HTTP/1.1 204 No Content\r\n\r\n")
					}
					_ = c.Close()
				}
			}()
			f := startAgent(t, "{head}[gossip]\ninterval = '100ms'\n"+fmt.Sprintf(table, ln.Addr())+
				"check = '/health'\nidle = '1h'\n[[route]]\npath = '/'\nfarm = 'web'\n", Options{})
			lab.Eventually(t, time.Minute, func() error {
				if !served.Load() {
					f.get("/")
				}
				if !checkedAfterwards.Load() {
					return errors.New("no health check has reached the server since the request")
				}
				return nil
			})
		})
	}
}
