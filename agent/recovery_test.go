package agent

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/process/listeners"
	"backhand/agent/internal/process/statedir"
	"backhand/candidacy"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/wire"
	"backhand/proxy"
)

// The agent must recreate its Unix sockets if they are deleted. Programs that clean up temporary
// files may delete sockets that are still in use.
func TestRemovedSocketsAreRecreated(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	path := filepath.Join(t.TempDir(), "http.sock")
	f := startAgent(t, serveConfig(o, "[[listen]]\naddress = \"unix:"+path+"\"\n"), Options{})
	control := filepath.Join(f.dir, control.Socket)
	for _, again := range []struct {
		name string
		wait func()
	}{
		{"with a reload", func() {
			if err := f.Reload(); err != nil {
				t.Fatal(err)
			}
		}},
		{"without a reload", func() {}},
	} {
		for _, file := range []string{path, control} {
			if err := os.Remove(file); err != nil {
				t.Fatalf("%s: %v", again.name, err)
			}
		}
		again.wait()
		f.eventually(func() error {
			if _, err := f.client().View(t.Context()); err != nil {
				return err
			}
			conn, err := net.Dial("unix", path)
			if err == nil {
				_ = conn.Close()
			}
			return err
		})
		if _, body, err := roundTrip(t, dial(t, "unix", path), rawGET()); err != nil || !strings.HasPrefix(body, "o1") {
			t.Errorf("%s: got %q, %v", again.name, body, err)
		}
	}
}

// A listener whose port is in use does not stop the agent from serving on the others. It opens once
// the port is free.
func TestListenerThatOpensLater(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	addr := other.Addr().String()
	f := startAgent(t, serveConfig(o, fmt.Sprintf("[[listen]]\naddress = %q\n", addr)), Options{})
	if status, body := f.get("/"); status != 200 {
		t.Errorf("on the other address: got %d %q, want 200", status, body)
	}
	if found := f.findingsExceptPauses(); len(found) != 1 || found[0].Kind != finding.Listen.Name || !strings.Contains(found[0].Text, addr) {
		t.Errorf("findings: %+v", found)
	}
	other.Close()
	f.eventually(func() error {
		_, _, err := get("http://" + addr + "/")
		return err
	})
	if found := f.findingsExceptPauses(); len(found) != 0 {
		t.Errorf("findings remain after the listener opened: %+v", found)
	}
}

// A host that was drained for maintenance stays drained after a restart.
func TestDrainOutlivesARestart(t *testing.T) {
	t.Parallel()
	f := startAgent(t, "{head}", Options{})
	if err := f.Drain(); err != nil {
		t.Fatal(err)
	}
	again := func() *fixture {
		t.Helper()
		f.stop()
		if err := f.waitForExit(); err != nil {
			t.Fatal(err)
		}
		next := *f
		next.done = make(chan error, 1)
		if err := next.open(Options{}); err != nil {
			t.Fatal(err)
		}
		next.run()
		return &next
	}
	f = again()
	if f.State() != node.Draining {
		t.Errorf("after a restart the state is %v, want draining", f.State())
	}
	f.eventually(func() error {
		if !strings.Contains(f.logText(), "this node is still draining after the restart") {
			return fmt.Errorf("the log does not mention the drain:\n%s", f.logText())
		}
		return nil
	})
	if err := f.Undrain(); err != nil {
		t.Fatal(err)
	}
	f = again()
	if f.State() != node.Up {
		t.Errorf("after another restart the state is %v, want up", f.State())
	}
}

// A failure of one port affects neither the requests on other ports nor the agent.
func TestBrokenPortIsReopened(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	listen, engine := freePort(t), freePort(t)
	f := startAgent(t, serveConfig(o, fmt.Sprintf("[[listen]]\naddress = %q\n[athena]\nlisten = %q\n", listen, engine)), Options{})
	f.reloadMu.Lock()
	for _, p := range append(f.ports.ForTable(listeners.Listen), f.ports.ForTable(listeners.Athena)...) {
		if p.Address() != strings.TrimPrefix(f.url, "http://") {
			_ = p.Socket().Close() // without the agent's knowledge
		}
	}
	f.reloadMu.Unlock()
	for _, url := range []string{"http://" + listen + "/", "http://" + engine + "/athena/status/engine"} {
		f.eventually(func() error {
			status, body, err := get(url)
			if err == nil && status != 200 {
				err = fmt.Errorf("%d %s", status, body)
			}
			return err
		})
	}
	if status, body := f.get("/"); status != 200 {
		t.Errorf("on the unaffected port: got %d %q, want 200", status, body)
	}
}

func TestFeaturesStayDisabledUntilTheirFilesExist(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	const secret = "0123456789abcdef0123456789abcdef"
	var told atomic.Bool
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "got ", r.Header.Get("Cookie")) })
	plain, secure := httptest.NewServer(echo), httptest.NewTLSServer(echo)
	spare := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { told.Store(true) }))
	for _, s := range []*httptest.Server{plain, secure, spare} {
		t.Cleanup(s.Close)
	}
	dir, engine := t.TempDir(), freePort(t)
	files := map[string]string{
		"keys": wire.NewKey(1).Line(), "cookie": secret, "tokens": "deploy " + secret + " all", "token": secret,
		"ca": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})),
	}
	f := startAgent(t, strings.ReplaceAll(fmt.Sprintf(`{head}
[gossip]
peers = [%q]
listen = "{listen}"
accept = ["127.0.0.0/8"]
keys = "DIR/keys"
[cookie]
key_file = "DIR/cookie"
[athena]
listen = %q
token_file = "DIR/tokens"
[[mirror]]
to = "%s/athena"
token_file = "DIR/token"
[[serve]]
farm = "web"
origin = %q
[[serve]]
farm = "secure"
origin = %q
ca = "DIR/ca"
[[route]]
path = "/"
farm = "web"
[[route]]
path = "/secure"
farm = "secure"
`, freePort(t), engine, spare.URL, plain.URL, secure.URL), "DIR", dir), Options{})
	signed, err := proxy.NewCookie("athena", []byte(secret)).Sign(
		proxy.Instruction{Do: proxy.Move, Target: "web", Expires: time.Now().Add(time.Hour)}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	allAre := func(open bool) (err error) {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, f.url, nil)
		req.Header.Set("Cookie", "a=b; athena="+signed)
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		if !strings.HasPrefix(string(body), "got a=b") {
			return fmt.Errorf("the site returned %q, want \"got a=b\"", body)
		}
		conn, refused := net.Dial("tcp", engine)
		if refused == nil {
			conn.Close()
		}
		code, _ := f.get("/secure")
		cfg := f.config.Load()
		for what, is := range map[string]bool{
			"beats": !cfg.Gossip.Alone(), "hops": f.keys.acceptsHop(netip.MustParseAddr("127.0.0.1")),
			"shared addresses": f.client().Call(t.Context(), http.MethodPost, "/addresses", struct{}{}, nil) == nil,
			"cookie":           strings.Contains(string(body), signed), "engine": refused == nil, "mirror": told.Load(),
			"TLS": code == http.StatusOK, "roots": !x509.NewCertPool().Equal(cfg.Serve[1].Conns.Identity.Roots),
			"according to the findings": len(missingResourceFindings(cfg, time.Now())) == 0,
		} {
			if is != open {
				err = errors.Join(err, fmt.Errorf("%s: enabled = %v", what, is))
			}
		}
		return err
	}

	if err := f.Reload(); err != nil {
		t.Errorf("a reload that disables nothing failed: %v", err)
	}
	if done, err := f.client().MirrorNow(t.Context()); err != nil || !strings.Contains(done[0].Error, "token_file") {
		t.Errorf("manual mirroring: got %v, %v, want an error about token_file", done, err)
	}
	if err := allAre(false); err != nil {
		t.Error(err)
	}
	closed := f.config.Load()
	for _, x := range missingResourceFindings(closed, time.Now()) {
		if x.Kind != finding.Closed.Name || !strings.Contains(x.Text, "correct the path") {
			t.Errorf("unexpected finding %+v", x)
		}
	}
	if _, err := config.Load(f.file, candidacy.Builtin()); strings.Count(fmt.Sprint(err), "cannot be read") != len(files) {
		t.Errorf("config.Load: got %v, want an error for each file", err)
	}

	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f.eventually(func() error { return allAre(true) })

	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	upgrade := f.validateOffer(&upgradeOffer{Cluster: closed.Cluster, StateDir: f.dir, Absent: closed.Absent})
	for what, err := range map[string]error{"reload": f.ReloadAnyway(), "upgrade": upgrade} {
		if strings.Count(fmt.Sprint(err), "cannot be read") != len(files) {
			t.Errorf("%s without the files: got %v, want an error for each file", what, err)
		}
	}
	f.eventually(func() error { return allAre(true) })
}

func TestRemovedStateDirIsRecreated(t *testing.T) {
	t.Parallel()
	f, log := startAgent(t, serveConfig(startOrigin(t, "o1"), ""), Options{}), slog.New(slog.DiscardHandler)
	if err := errors.Join(f.Drain(), os.Rename(f.dir, f.dir+".gone"), os.RemoveAll(f.dir+".gone")); err != nil {
		t.Fatal(err)
	}
	f.eventually(func() error { return reloadBy(t.Context(), f.client(), false) })
	if _, err := statedir.Open(f.dir, time.Now(), log); err == nil {
		t.Error("a second agent could lock the directory")
	}
	for name, want := range map[string]fmt.Stringer{"id": f.state.ID(), "member": node.Draining} {
		if got, err := os.ReadFile(filepath.Join(f.state.Path(), name)); string(got) != want.String()+"\n" {
			t.Errorf("%s is %q, %v; want %v", name, got, err, want)
		}
	}
}

func TestReloadWithoutASocketNamesTheSignal(t *testing.T) {
	if err := reloadBy(t.Context(), control.NewClient(t.TempDir()), false); !strings.Contains(fmt.Sprint(err), "SIGHUP") {
		t.Errorf("got %v", err)
	}
}

// The agent must start even if another program is using the gossip port.
func TestGossipPortInUseAtStartup(t *testing.T) {
	t.Parallel()
	hearer, listen := newBeatListener(t), freeUDP(t)
	other, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(listen))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	apache, err := net.ListenUDP("udp4", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer apache.Close()
	text := strings.Replace(gossipConfig(listen, "", hearer), "{head}", "{head}\nclients = true\n", 1) + "[[serve]]\nfarm = \"web\"\norigin = \"" + startOrigin(t, "o1").URL + "\"\n" +
		fmt.Sprintf("[heartbeat]\nlisten = \"239.255.221.%d:%d\"\n", 1+rand.IntN(254), apache.LocalAddr().(*net.UDPAddr).Port)
	f := startAgent(t, text, Options{})
	finds := func() error {
		if !f.hasGossipOutage() || !f.problems.Has(finding.Heartbeat, "") {
			return fmt.Errorf("got findings %+v, want gossip and heartbeat outages", f.findings(time.Now()))
		}
		return nil
	}
	if code, body := f.get("/"); code != 200 || finds() != nil {
		t.Errorf("got %d %s; %v", code, body, finds())
	}
	if err := f.Reload(); err != nil || finds() != nil {
		t.Errorf("reload during the outage: %v; %v", err, finds())
	}
	other.Close()
	apache.Close()
	hearer.wantBeatFrom(listen)
	lab.Eventually(t, 10*time.Second, func() error {
		if f.hasGossipOutage() || f.problems.Has(finding.Heartbeat, "") {
			return errors.New("the features are still reported as disabled")
		}
		return nil
	})
}
