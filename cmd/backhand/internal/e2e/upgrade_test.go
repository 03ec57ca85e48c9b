//go:build long

package e2e

import (
	"bytes"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

var upgradeRounds = flag.Int("upgrades", 2, "how many upgrades TestUpgradeDuringDownload makes")

func TestUpgradeDuringDownload(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := install(t, "www1", "[[listen]]\naddress = \"unix:{dir}/http.sock\"\n[proxy]\ndrain = \"0s\"\n[log]\naccess = \"{dir}/access\"\n")
	h.start("")
	first, download, load := h.pid(), h.startPOST("/download", h), startPostLoad(t, h)
	load.waitForProgress(h)
	if done := h.upgrade(); done.OldPID != first || done.PID != h.pid() || done.PID == first || done.Requests < 1 {
		t.Errorf("unexpected result of upgrading process %d: %+v", first, done)
	}
	for range *upgradeRounds - 1 {
		load.waitForProgress(h)
		done := h.upgrade()
		h.waitUntil("the process without requests has ended", func() bool { return hasEnded(done.OldPID) })
	}
	load.waitForProgress(h)
	load.stop()
	t.Logf("%d upgrades: %v", *upgradeRounds, load)
	conn, err := net.Dial("unix", filepath.Join(h.dir, "http.sock"))
	h.must(err)
	conn.Close()

	// The process from before the upgrades is still serving a download. It must not block a restart
	// of the agent, nor remove the new agent's files when it finally exits.
	last := h.pid()
	h.must(syscall.Kill(last, syscall.SIGTERM))
	h.waitUntil("the agent has ended", func() bool { return hasEnded(last) })
	if left, _ := filepath.Glob(filepath.Join(h.dir, "*.sock")); left != nil {
		t.Errorf("leftover sockets: %v", left)
	}
	h.start("")
	close(h.finish)
	if got := <-download; got != "from www1" {
		t.Errorf("the download returned %s, want \"from www1\"", got)
	}
	h.waitUntil("the first process has ended", func() bool { return hasEnded(first) })
	h.mustRun("status")
	if log, _ := os.ReadFile(filepath.Join(h.dir, "access")); int64(bytes.Count(log, []byte("\n"))) != load.served.Load()+1 {
		t.Errorf("the access log has %d lines, want one for the download and one per request of %v", bytes.Count(log, []byte("\n")), load)
	}
}

func TestFailedUpgradeLeavesTheAgentServing(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := install(t, "www1", "")
	h.start("")
	pid, load := h.pid(), startPostLoad(t, h)
	program := func(path string) func() { return func() { h.linkBinary(path) } }
	file := func(text string) func() { return func() { h.writeConfig(text) } }
	for _, row := range []struct {
		what  string
		spoil func()
		code  int
		want  string
	}{
		{"the binary is missing", program(h.file + ".gone"), exitError, "cannot start " + h.program + ": no such file"},
		{"the binary is not a program", program(h.file), exitError, "cannot start " + h.program + ": permission denied"},
		{"the binary fails", program("/bin/false"), exitError, "exited ("},
		{"the binary does nothing", program("/bin/true"), exitError, "exited ("},
		{"the configuration is invalid", file("[proxy]\ntrys = 2\n"), exitUsage, "backhand.toml:13"},
		{"a new port is in use", file(busyListenConfig(t)), exitError, "the port is in use"},
		{"the configuration has another state_dir", func() {
			other := *h
			other.state += "2"
			other.writeConfig("")
		}, exitError, "changing node.state_dir requires a restart"},
	} {
		row.spoil()
		if code, out := h.command("upgrade"); code != row.code || !strings.Contains(out, row.want) {
			t.Errorf("%s: exit code %d, %q; want %d, %q", row.what, code, out, row.code, row.want)
		}
		if h.pid() != pid || !h.hasFinding("upgrade") {
			t.Errorf("%s: process %d has the findings %+v, want the old process and an upgrade finding", row.what, h.pid(), h.view().Findings)
		}
		load.waitForProgress(h)
		h.linkBinary(agenttest.BuildAgent(t))
		h.writeConfig("")
	}
	if out := h.mustRun("upgrade"); !strings.Contains(out, fmt.Sprint("the agent is now process ", h.pid())) || h.hasFinding("upgrade") {
		t.Errorf("valid upgrade: got %q and findings %+v, want success", out, h.view().Findings)
	}
}

func TestUpgradeToAProgramThatHangs(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := install(t, "www1", "")
	hangs := filepath.Join(h.dir, "hangs")
	h.start(fmt.Sprintf(`printf '#!/bin/sh\necho hangs $$\nexec sleep 100\n' >%s; chmod +x %[1]s`, hangs))
	load, said := startPostLoad(t, h), make(chan string, 1)
	h.linkBinary(hangs)
	go func() {
		_, out := h.command("upgrade")
		said <- out
	}()
	var pid int
	h.waitUntil("it is started", func() bool {
		_, rest, _ := strings.Cut(h.logText(), "\nhangs ")
		_, err := fmt.Sscan(rest, &pid)
		return err == nil
	})
	for _, command := range []string{"upgrade", "drain"} {
		if _, out := h.command(command); !strings.Contains(out, "an upgrade is in progress") {
			t.Errorf("%s meanwhile: %s", command, out)
		}
	}
	load.waitForProgress(h)
	load.stop()
	if out := <-said; !strings.Contains(out, "did not respond within 10s") || !hasEnded(pid) {
		t.Errorf("%s; the program is %s", out, procStatusField(pid, "State"))
	}
	h.mustRun("drain")
}

// athenaConfig returns the settings for an Athena API and the given number of static servers, named
// app0, app1 and so on. It also returns the API's URL.
func athenaConfig(physicals int) (text, url string) {
	addr := reserveAddress()
	text = fmt.Sprintf("[athena]\nlisten = %q\n[[farm]]\nname = \"jobs\"\nmember = [\n", addr)
	for i := range physicals {
		text += fmt.Sprintf("{ name = \"app%d\", url = \"http://%s\" },\n", i, reserveAddress())
	}
	return text + "]\n", "http://" + addr + "/athena/"
}

func TestUpgradeKeepsRuntimeState(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	const physicals = 200
	text, engine := athenaConfig(physicals)
	h := install(t, "www1", text)
	h.start("")
	h.mustRun("drain")
	h.get(engine + "update/phys?h=www1,load1=7")
	var wg sync.WaitGroup
	wg.Go(func() { // before, during and after
		client := &http.Client{Transport: &http.Transport{}}
		defer client.CloseIdleConnections()
		tick := time.Tick(2 * time.Millisecond)
		for i := range physicals {
			<-tick
			if _, err := bodyOK(client.Get(fmt.Sprintf("%supdate/phys?h=app%d,load1=3", engine, i))); err != nil {
				t.Error(err)
			}
		}
	})
	defer wg.Wait()
	h.get(engine + "update/phys?h=app0,o=off")
	h.upgrade()
	wg.Wait()
	h.waitForPeers(status.Draining, h)
	want := "off3" + strings.Repeat("on3", physicals-1) + "drain7"
	if got := strings.ReplaceAll(h.get(engine+"status/phys?f=%o%l"), "\n", ""); got != want {
		t.Errorf("the new process has the wrong states: %s", got)
	}
}

// The test acts as the service manager. It holds the socket, is notified of the agent's PID, and
// must be the new process's parent.
func TestUpgradeUnderAServiceManager(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := install(t, "www1", "[proxy]\ndrain = \"0s\"\n")
	manager, err := net.ListenPacket("unixgram", filepath.Join(h.dir, "notify"))
	h.must(err)
	defer manager.Close()
	hears := func(want string) {
		t.Helper()
		b := make([]byte, 256)
		h.must(manager.SetDeadline(time.Now().Add(30 * time.Second)))
		if n, _, err := manager.ReadFrom(b); err != nil || string(b[:n]) != want {
			t.Fatalf("the manager received %q, %v; want %q", bytes.TrimRight(b, "\x00"), err, want)
		}
	}
	stop := h.start(socketActivationEnv+" NOTIFY_SOCKET="+manager.LocalAddr().String(), h.socket())
	hears("READY=1")
	download := h.startPOST("/download", h)
	done := h.upgrade()
	hears(fmt.Sprint("MAINPID=", done.PID))
	if parent := procStatusField(done.PID, "PPid"); parent != strconv.Itoa(os.Getpid()) || h.get(h.url) != "www1" {
		t.Errorf("the parent of the new process is %s", parent)
	}
	stop(syscall.SIGTERM) // both
	hears("STOPPING=1")
	got := <-download
	if !strings.Contains(h.logText(), "still in flight after proxy.drain") {
		t.Errorf("the download is not cut off: %s", got)
	}

	simple := install(t, "www2", "")
	simple.start("unset NOTIFY_SOCKET; export SYSTEMD_EXEC_PID=$$")
	if _, out := simple.command("upgrade"); !strings.Contains(out, "Type=notify") {
		t.Errorf("without a notification socket: got %s, want advice about Type=notify", out)
	}
}

// socketActivationEnv is a shell command that tells an agent about its inherited socket, as systemd
// does for backhand.socket.
const socketActivationEnv = "export LISTEN_PID=$$ LISTEN_FDS=1"

// socket listens on the host's address and returns the socket as a file that an agent can inherit.
func (h *installation) socket() *os.File {
	ln, err := net.Listen("tcp", h.addr)
	h.must(err)
	defer ln.Close()
	f, err := ln.(*net.TCPListener).File()
	h.must(err)
	h.t.Cleanup(func() { f.Close() })
	return f
}

// signedHopConfig returns a configuration that signs every request and forwards it to the agent
// on another host. The caller must append the settings for a gossip transport.
func signedHopConfig(t *testing.T, interval string) string {
	keys := filepath.Join(t.TempDir(), "keys")
	if out, err := exec.Command(agenttest.BuildAgent(t), "keygen", keys).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return fmt.Sprintf("[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = [\"removeSelf\", \"byAge 6b\", \"byRandom\"]\nwhen_empty = \"503\"\n"+
		"[gossip]\naccept = [\"127.0.0.0/8\"]\nkeys = %q\ninterval = %q\n", keys, interval)
}

func loopbackGossip(t *testing.T) string {
	return fmt.Sprintf("send = [\"239.255.221.20:%s,0\"]\ninterface = \"lo\"\n", freePort(t))
}

// Upgrading an agent must not disturb its peers. Requests in both directions stay in flight during
// the upgrade, for longer than a node may be silent and longer than a request's signature is valid.
func TestPeersNoticeNoUpgrade(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	var wg sync.WaitGroup
	for name, transport := range map[string]string{
		"multicast":  loopbackGossip(t),
		"peers":      "listen = \"{host}:14445\"\npeers = [\"{one}:14445\", \"{two}:14445\"]\n",
		"memberlist": "[gossip.memberlist]\nbind = \"{host}:14446\"\njoin = [\"{one}:14446\"]\n", // the only seed is upgraded
	} {
		wg.Go(func() { t.Run(name, func(t *testing.T) { testUpgradeWithPeer(t, transport) }) }) // they mostly wait
	}
	wg.Wait()
}

func testUpgradeWithPeer(t *testing.T, transport string) {
	one, two := install(t, "www1", ""), install(t, "www2", "")
	host := func(h *installation) string { return netip.MustParseAddrPort(h.addr).Addr().String() }
	text := signedHopConfig(t, "500ms") + strings.NewReplacer("{one}", host(one), "{two}", host(two)).Replace(transport)
	for _, h := range []*installation{one, two} {
		h.writeConfig(text)
		h.start("")
	}
	one.waitForPeers(status.Up, two)
	two.waitForPeers(status.Up, one)
	there, back, load := one.startPOST("/slow", two), two.startPOST("/slow", one), startPostLoad(t, one, two)

	one.writeConfig(text + busyListenConfig(t))
	// This upgrade fails after the old process has stopped sending beats. The process must resume
	// sending them.
	if _, out := one.command("upgrade"); !strings.Contains(out, "the port is in use") {
		t.Fatal(out)
	}
	one.writeConfig(text)
	sent := one.view().Beats.Sent
	one.waitUntil("it sends beats again", func() bool { return one.view().Beats.Sent > sent+1 })
	one.upgrade()
	one.waitUntil("many beats have been sent", func() bool { return one.view().Beats.Sent > 13 })
	close(one.finish)
	close(two.finish)
	if a, b := <-there, <-back; a != "www2" || b != "www1" {
		t.Errorf("the waiting requests returned %s and %s, want www2 and www1", a, b)
	}
	load.stop()
	for _, word := range []string{
		"leaving", "shutting down", "not signed", "no valid signature", "this node's id", "relearned",
	} {
		if strings.Contains(one.logText()+two.logText(), word) {
			t.Errorf("an agent has logged %q", word)
		}
	}
}

// Requests that are held until a member is available must complete after an upgrade. The old
// process must therefore learn that the member is back, although only the new process receives
// beats. The hold time is longer than the client's timeout, so the test cannot pass by the hold
// expiring.
func TestHeldRequestsSurviveAnUpgrade(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	front, member, staticAddr := install(t, "lb", ""), install(t, "www", ""), reserveAddress()
	text := strings.Replace(signedHopConfig(t, "250ms"), "[gossip]", "hold = \"5m\"\n[gossip]", 1) + loopbackGossip(t)
	member.writeConfig(text)
	front.writeConfig(text + fmt.Sprintf("[[route]]\npath = \"/static\"\nfarm = \"static\"\nhold = \"5m\"\n"+
		"[[farm]]\nname = \"static\"\ncheck = \"/\"\nmember = [{ name = \"s\", url = \"http://%s\" }]\n", staticAddr))
	for _, h := range []*installation{front, member} {
		h.start("")
		h.mustRun("drain", "--force")
	}
	front.waitForPeers(status.Draining, front, member)
	front.waitForPeers(status.Down, &installation{name: "s"})
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, path := range []string{"/", "/static"} {
		wg.Go(func() {
			if body, err := bodyOK(noKeepAliveClient.Post(front.url+path, "text/plain", nil)); body != member.name {
				t.Errorf("POST %s returned %q, %v", path, body, err)
			}
		})
	}
	front.waitUntil("it holds both requests", func() bool {
		return strings.Contains(front.get(front.url+"/backhand/metrics"), "backhand_held_requests 2")
	})
	front.upgrade()
	member.mustRun("undrain")
	ln, err := net.Listen("tcp", staticAddr)
	front.must(err)
	static := &http.Server{Handler: member}
	t.Cleanup(func() { static.Close() })
	go func() { _ = static.Serve(ln) }()
}

func TestRollingUpgradeFromPreviousRelease(t *testing.T) {
	lab.Long(t)
	previous := agenttest.BuildPrevious(t)
	t.Parallel()
	text := signedHopConfig(t, "1s") + loopbackGossip(t)
	var hosts []*installation
	for i := range 3 {
		h := install(t, fmt.Sprint("www", i+1), text)
		h.linkBinary(previous)
		h.start("")
		hosts = append(hosts, h)
	}
	whole := func() {
		for _, h := range hosts {
			h.waitForPeers(status.Up, hosts...)
		}
	}
	whole()
	load := startPostLoad(t, hosts...)
	defer load.stop()
	for _, program := range []string{agenttest.BuildAgent(t), previous} {
		for _, h := range hosts {
			h.linkBinary(program)
			h.upgrade()
			whole()
			load.waitForProgress(h)
		}
	}
	t.Log(load)
}

// busyListenConfig returns a [[listen]] table whose port is in use.
func busyListenConfig(t *testing.T) string {
	other := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(other.Close)
	return fmt.Sprintf("[[listen]]\naddress = %q\n", other.Listener.Addr())
}

func TestCopiesSurviveAnUpgradeAndARestart(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	h := install(t, "www1", "[[route]]\npath = '/'\nfarm = 'web'\nkeep_copies = '1h'\n")
	h.start("")
	h.waitUntil("it has a copy", func() bool {
		navigateFrom(1, h.url+"/a.html")
		navigateFrom(2, h.url+"/a.html")
		return h.view().Copies.Held > 0
	})
	h.origin.Close()
	pid := h.upgrade().PID
	h.waitUntil("the new process has the copy", func() bool { return h.view().Copies.Held > 0 })
	h.must(syscall.Kill(pid, syscall.SIGTERM))
	h.waitUntil("the agent has ended", func() bool { return hasEnded(pid) })
	h.start("")
	h.waitUntil("a reader gets the copy", func() bool {
		_, body := navigateFrom(3, h.url+"/a.html")
		return strings.HasPrefix(body, "www1<p")
	})
}
