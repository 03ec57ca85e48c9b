//go:build linux

package agenttest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// Site configures an [Origin]. The zero value serves /whoami.php on 127.0.0.1:8080.
type Site struct {
	// Addr is the listen address. Default: 127.0.0.1:8080, which only the local agent can reach.
	Addr netip.AddrPort
	// Label identifies the server in its responses. Default: the name of the lab host.
	Label string
	// Pages maps paths such as "slow/page.php" to file contents. Only Apache runs PHP.
	Pages map[string]string
	// Config is added verbatim to the server's configuration: at the top level for Apache, inside
	// server { } for nginx. An Apache Listen line replaces the default one.
	Config string
	// Workers limits Apache's processes (default 32) or nginx's connections (default 512).
	Workers int
}

// Origin is a web server on a lab host. It is stopped when the test ends.
type Origin struct {
	host           *lab.Host
	addr           netip.AddrPort
	command        []string
	gracefulSignal os.Signal // stops the server gracefully
	process        *lab.Process
}

// newOrigin writes the pages, and the configuration that conf renders for the site and directory.
func newOrigin(t testing.TB, h *lab.Host, s Site, name string, conf func(Site, string) string) (o *Origin, dir string) {
	t.Helper()
	if !s.Addr.IsValid() {
		s.Addr = netip.MustParseAddrPort("127.0.0.1:8080")
	}
	if s.Label == "" {
		s.Label = h.Name
	}
	// The workers' user cannot enter the parent of t.TempDir.
	dir, err := os.MkdirTemp("", "backhand-"+name+"-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	err = os.Chmod(dir, 0o755)
	write := func(path, text string) {
		path = filepath.Join(dir, path)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	write(name+".conf", conf(s, dir))
	write("pages/whoami.php", whoamiPHP)
	for path, text := range s.Pages {
		write(filepath.Join("pages", path), text)
	}
	if err != nil {
		t.Fatalf("write the pages of %s: %v", name, err)
	}
	return &Origin{host: h, addr: s.Addr}, dir
}

// URL returns the base URL as seen from the origin's own host, without a trailing slash.
func (o *Origin) URL() string { return "http://" + o.addr.String() }

// Start restarts the server after Stop and waits until it responds.
func (o *Origin) Start(t testing.TB) {
	t.Helper()
	p := o.host.Start(t, o.command[0], o.command[1:]...)
	o.process = p
	ctx, cancel := context.WithTimeoutCause(context.Background(), 20*time.Second, errors.New("waited 20 s"))
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	go func() {
		select {
		case <-p.Done():
			fail(errors.New("it ended"))
		case <-ctx.Done():
		}
	}()
	if err := lab.Until(ctx, o.checkReady); err != nil {
		t.Fatalf("%s does not answer: %v; it said:\n%s", o.command[0], err, p.Output())
	}
}

// Stop stops the server, aborting in-flight requests, and waits until its port is closed.
func (o *Origin) Stop(t testing.TB) {
	t.Helper()
	o.process.Stop(t)
}

// Finish stops the server gracefully, like apachectl graceful-stop or nginx -s quit: the port
// closes immediately and in-flight requests complete. It waits for the process to exit.
func (o *Origin) Finish(t testing.TB) {
	t.Helper()
	if err := o.process.Signal(o.gracefulSignal); err != nil {
		t.Fatalf("stop %s: %v", o.command[0], err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	err := o.process.Wait(ctx)
	if ctx.Err() != nil {
		t.Fatalf("%s does not stop: %v", o.command[0], err)
	}
}

// Output returns the error log since the last start and, for Apache, the access log.
func (o *Origin) Output() string { return o.process.Output() }

// checkReady requests /whoami.php from the origin's own host.
func (o *Origin) checkReady() error {
	client := &http.Client{
		Transport: &http.Transport{DialContext: o.host.Dial, DisableKeepAlives: true},
		Timeout:   5 * time.Second,
	}
	resp, err := client.Get(o.URL() + "/whoami.php")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}
