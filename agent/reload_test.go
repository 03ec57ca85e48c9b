package agent

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"backhand/agent/config"
	"backhand/gossip/gossiptest/lab"
)

// Reloads switch a route between two farms. No request may see the new route without its farm.
func TestReloadToAnotherFarmFailsNoRequest(t *testing.T) {
	lab.Long(t)
	const file = "{head}\n[[farm]]\nname = %q\nmember = [ { name = \"a\", url = %q } ]\n[[route]]\npath = \"/\"\nfarm = %q\n"
	files := []string{
		fmt.Sprintf(file, "one", startOrigin(t, "o1").URL, "one"), fmt.Sprintf(file, "two", startOrigin(t, "o2").URL, "two"),
	}
	f := startAgent(t, files[0], Options{})
	// A request whose body is still being sent during a reload must go to the farm that the old
	// route named.
	body, w := io.Pipe()
	late := make(chan string)
	go func() {
		res, err := http.Post(f.url+"/late", "text/plain", body)
		if err != nil {
			late <- err.Error()
			return
		}
		defer res.Body.Close()
		text, _ := io.ReadAll(res.Body)
		late <- fmt.Sprint(res.StatusCode, " ", string(text))
	}()
	_, _ = io.WriteString(w, "a")

	var wg sync.WaitGroup
	stop := make(chan struct{})
	for range 4 {
		wg.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				if status, text, err := get(f.url + "/"); err != nil || status != 200 {
					t.Errorf("request %d: %d %q, %v", n, status, text, err)
					return
				}
			}
		})
	}
	for i := range 10 {
		if err := f.reload(files[(i+1)%2]); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	wg.Wait()
	_ = w.Close()
	if got := <-late; !strings.HasPrefix(got, "200 ") {
		t.Errorf("the request from before the reload got %q, want 200", got)
	}
}

func TestPanicFailsReloadAndKeepsConfiguration(t *testing.T) {
	const file = "{head}\n[[serve]]\nfarm = 'web'\norigin = %q\n"
	for name, load := range map[string]func() (*config.Config, error){
		"while loading":  func() (*config.Config, error) { panic("test") },
		"while checking": func() (*config.Config, error) { return nil, nil },
	} {
		t.Run(name, func(t *testing.T) {
			f := prepareAgent(t, fmt.Sprintf(file, startOrigin(t, "o1").URL))
			if err := f.open(Options{}); err != nil {
				t.Fatal(err)
			}
			var broken atomic.Bool
			loadFile := f.opt.Load
			f.opt.Load = func() (*config.Config, error) {
				if broken.Load() {
					return load()
				}
				return loadFile()
			}
			f.run()
			old := f.config.Load()
			broken.Store(true)
			for _, reload := range []func() error{f.Reload, f.ReloadAnyway} {
				if err := reload(); err == nil || !strings.Contains(err.Error(), "panic") {
					t.Errorf("got %v, want an error about the panic", err)
				}
			}
			if status, _, err := get(f.url + "/"); status != 200 || f.config.Load() != old {
				t.Errorf("got status %d, %v; want 200 from the old configuration", status, err)
			}
			if log := f.log.String(); !strings.Contains(log, "reload_test.go") {
				t.Errorf("the log has no stack trace:\n%s", log)
			}
			broken.Store(false)
			if err := f.Reload(); err != nil {
				t.Errorf("the next reload: %v", err)
			}
		})
	}
}
