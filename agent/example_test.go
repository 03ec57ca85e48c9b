package agent_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/candidacy"
)

// This example embeds an agent that proxies requests to a static server. The configuration has no
// [gossip] table, so the agent runs standalone and sends no beats.
func Example() {
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "app1 served", r.URL.Path)
	}))
	defer backend.Close()

	// The agent keeps its node ID and control socket in state_dir.
	stateDir, err := os.MkdirTemp("", "backhand")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(stateDir)

	// The agent normally opens its own ports. Passing it a listener lets the kernel pick one.
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}

	// To read the configuration from a file instead, use config.Load.
	text := fmt.Appendf(nil, `
cluster = "example"

[node]
name      = "front"
address   = %[1]q
state_dir = %[2]q

[[listen]]
address = %[1]q

[[farm]]
name   = "web"
member = [{ name = "app1", url = %[3]q }]

[[route]]
path = "/"
farm = "web"
`, ln.Addr(), stateDir, backend.URL)
	env, err := config.System()
	if err != nil {
		log.Fatal(err)
	}
	cfg, err := config.Parse("example.toml", text, env, candidacy.Builtin(), config.ForRun())
	if err != nil {
		log.Fatal(err)
	}

	// New opens everything that can fail. Run serves until its context is canceled.
	a, err := agent.New(cfg, agent.Options{
		Inherited: []net.Listener{ln},
		Log:       slog.New(slog.DiscardHandler),
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- a.Run(ctx) }()

	// The port is already open, so the request waits until the agent is serving.
	resp, err := http.Get("http://" + ln.Addr().String() + "/hello")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(resp.Status)
	if _, err := io.Copy(os.Stdout, resp.Body); err != nil {
		log.Fatal(err)
	}
	resp.Body.Close()

	// A snapshot is the agent's current view of the cluster.
	for _, m := range a.Snapshot().Farm("web").Members {
		fmt.Println("member:", m.Name)
	}

	// Run returns after in-flight requests have finished.
	stop()
	fmt.Println("stopped:", <-done)

	// Output:
	// 200 OK
	// app1 served /hello
	// member: app1
	// stopped: <nil>
}
