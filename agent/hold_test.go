package agent

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
)

// startHeldPOST sends a POST and returns once the agent is holding it until a member becomes
// available. The channel receives the response's status and body.
func startHeldPOST(t *testing.T, f *fixture, client *http.Client) <-chan string {
	result := make(chan string, 1)
	go func() {
		res, err := client.Post(f.url+"/", "text/plain", strings.NewReader("data"))
		if err != nil {
			result <- err.Error()
			return
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		result <- fmt.Sprint(res.StatusCode, " ", string(body))
	}()
	lab.Eventually(t, time.Minute, func() error {
		if _, text, _ := get(f.url + "/backhand/metrics"); !strings.Contains(text, "backhand_held_requests 1") {
			return errors.New("no request is held")
		}
		return nil
	})
	return result
}

// A drain must not wait for requests that are held until a member is available. Here the draining
// agent is the only member, so the drain and the request would wait for each other.
func TestDrainDoesNotWaitForHeldRequests(t *testing.T) {
	t.Parallel()
	const file = "{head}\n[[serve]]\nfarm = \"web\"\norigin = %q\n[[route]]\npath = \"/\"\nfarm = \"web\"\nhold = \"5m\"\n"
	f := startAgent(t, fmt.Sprintf(file, startOrigin(t, "a").URL), Options{})
	h2 := &http.Transport{Protocols: new(http.Protocols)}
	h2.Protocols.SetUnencryptedHTTP2(true)
	defer h2.CloseIdleConnections()
	for _, client := range []*http.Client{{Transport: &http.Transport{DisableKeepAlives: true}}, {Transport: h2}} {
		if _, err := f.client().Command(t.Context(), control.Command{Do: "drain", Force: true}); err != nil {
			t.Fatal(err)
		}
		f.waitForSnapshot()
		result := startHeldPOST(t, f, client)
		lab.Eventually(t, time.Minute, func() error {
			if s, err := f.client().Command(t.Context(), control.Command{}); err != nil || s.Requests > 0 {
				return fmt.Errorf("the drain waits for %d requests: %v", s.Requests, err)
			}
			return nil
		})
		if err := f.Undrain(); err != nil {
			t.Fatal(err)
		}
		if got := <-result; !strings.HasPrefix(got, "200 a") {
			t.Errorf("got %q", got)
		}
	}
	lab.Eventually(t, time.Minute, func() error {
		if _, text, _ := get(f.url + "/backhand/metrics"); !strings.Contains(text, `backhand_holds_total{result="released",route="/"} 2`) {
			return errors.New("the releases are not counted")
		}
		return nil
	})
}

func TestShutdownAnswersHeldRequests(t *testing.T) {
	t.Parallel()
	const file = "{head}\n[[farm]]\nname = \"web\"\nmember = [ { name = \"a\", url = \"http://%s\" } ]\n" +
		"[[route]]\npath = \"/\"\nfarm = \"web\"\nhold = \"5m\"\n"
	if os.Getenv("BACKHAND_TEST") != "all" {
		t.Skip("takes 5 s; set BACKHAND_TEST=all")
	}
	f := startAgent(t, fmt.Sprintf(file, freePort(t)), Options{})
	result := startHeldPOST(t, f, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}})
	f.stop()
	if got := <-result; !strings.HasPrefix(got, "502 ") && !strings.HasPrefix(got, "503 ") {
		t.Errorf("got %q, want an error response", got)
	}
}
