//go:build long

package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

var killCount = flag.Int("kills", 30, "how often TestRepeatedKills kills the agent")

// smallDisk returns the path of a 1 MiB file system that is mounted in its own namespace.
func smallDisk(h *installation) string {
	dir := filepath.Join(h.dir, "disk")
	p := lab.Start(h.t, exec.Command("unshare", "-m", "sh", "-ec", `mkdir "$0"; mount -t tmpfs -o size=1m disk "$0"; echo there; exec sleep 600`, dir))
	h.must(p.WaitFor(h.t.Context(), "there"))
	return fmt.Sprintf("/proc/%d/root%s", p.Pid(), dir)
}

// persistentState returns the state that the agent must persist: its ID, whether it is draining,
// and the first static server's state and reason.
func (h *installation) persistentState(engine string) string {
	h.t.Helper()
	return fmt.Sprint(h.view().Agent.ID, " ", h.view().Agent.State, " ", h.get(engine+"status/phys?h=app0,f=%o:%r"))
}

func TestDiskFillsUpWhileItRuns(t *testing.T) {
	lab.Need(t, "root")
	t.Parallel()
	h := install(t, "www1", "")
	disk := smallDisk(h)
	h.state = disk + "/state"
	text, engine := athenaConfig(2)
	h.writeConfig(text + fmt.Sprintf("[log]\naccess = %q\n", disk+"/access"))
	fill := func(name string) {
		if err := os.WriteFile(filepath.Join(disk, name), make([]byte, 1<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("the disk is not full: %v", err)
		}
	}
	stop := h.start("")
	keeps := func(what string) {
		t.Helper()
		want, pid := h.persistentState(engine), h.pid()
		stop(syscall.SIGKILL)
		h.waitUntil("it is dead", func() bool { return hasEnded(pid) })
		stop = h.start("")
		if got := h.persistentState(engine); got != want || h.get(h.url) != "www1" {
			t.Errorf("%s: got state %q, want %q", what, got, want)
		}
	}
	load := startPostLoad(t, h)
	fill("a")
	h.mustRun("drain")
	h.get(engine + "update/phys?h=app0,o=off,r=first")
	h.waitUntil("it reports lost log lines", func() bool { return strings.Contains(h.logText(), "cannot write the access log") })
	load.waitForProgress(h)
	load.stop()
	keeps("killed on a full disk")

	// Also fill the disk space that the agent has reserved for its state. Until there is space
	// again, each upgrade must pass the unsaved state to the new process.
	h.waitUntil("it reports that it cannot write", func() bool {
		_ = os.Remove(filepath.Join(h.state, "reserve"))
		fill(fmt.Sprint("b", rand.Int()))
		h.get(engine + fmt.Sprint("update/phys?h=app0,o=drain,r=", rand.Int()))
		return h.hasFinding("state")
	})
	h.mustRun("undrain")
	want := h.persistentState(engine)
	h.upgrade()
	if got := h.persistentState(engine); got != want {
		t.Errorf("upgraded on a full disk: got state %q, want %q", got, want)
	}
	h.waitUntil("the new process reports it too", func() bool { return h.hasFinding("state") })
	h.must(os.Remove(filepath.Join(disk, "a")))
	h.waitUntil("it has written everything", func() bool { return !h.hasFinding("state") })
	keeps("killed after space was freed")
}

// runClients runs the given number of clients concurrently. Each sends three requests on its own
// connection and leaves it open.
func runClients(t *testing.T, clients int, url string) {
	t.Helper()
	var failed atomic.Int64
	var wg sync.WaitGroup
	for range clients {
		client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{}}
		t.Cleanup(client.CloseIdleConnections)
		wg.Go(func() {
			for range 3 {
				if err := getPromptly(t.Context(), client, url); err != nil && failed.Add(1) < 4 {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	t.Logf("%d requests from %d clients, %d failed", 3*clients, clients, failed.Load())
}

// getPromptly sends a GET. It retries if the machine was so busy that the client sent nothing for
// seconds and was disconnected.
func getPromptly(ctx context.Context, client *http.Client, url string) error {
	for tries := 1; ; tries++ {
		var prompt atomic.Bool
		began := time.Now()
		trace := &httptrace.ClientTrace{
			GetConn:      func(string) { prompt.Store(false) }, // only the last connection counts if net/http opens another
			WroteRequest: func(httptrace.WroteRequestInfo) { prompt.Store(time.Since(began) < time.Second) },
		}
		req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		res, err := client.Do(req)
		if err == nil && res.StatusCode == http.StatusOK {
			_, err = io.Copy(io.Discard, res.Body)
			return errors.Join(err, res.Body.Close())
		}
		if err == nil || prompt.Load() || tries == 5 {
			_, err = bodyOK(res, err)
			return err
		}
	}
}

func TestWith256FileDescriptors(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	second := reserveAddress()
	text, engine := athenaConfig(2)
	h := install(t, "www1", text+fmt.Sprintf("[[listen]]\naddress = %q\n[proxy]\nclient_head = \"10m\"\n", second))
	stop := h.start("ulimit -n 256")
	for range 100 { // silent clients must not lock others out
		conn, err := net.Dial("tcp", h.addr)
		h.must(err)
		defer conn.Close()
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { runClients(t, 300, h.url+"/page") })
	wg.Go(func() { runClients(t, 300, "http://"+second+"/page") })
	h.waitUntil("it reports waiting clients", func() bool { return h.hasFinding("room") })
	h.mustRun("drain")
	h.mustRun("reload")
	h.get(engine + "update/phys?h=app0,o=off")
	wg.Wait()
	if strings.Contains(h.logText(), "too many open files") {
		t.Error("the agent ran out of file descriptors")
	}
	want := h.persistentState(engine)
	stop(syscall.SIGKILL)
	h.start("ulimit -n 256")
	if got := h.persistentState(engine); got != want {
		t.Errorf("got state %q, want %q", got, want)
	}
}

// The agent must stay within a memory limit of 64 MiB. It runs in its own namespace, where it reads
// the limit from files that the test creates.
func TestWith64MiB(t *testing.T) {
	lab.Need(t, "root")
	const limit = 64 << 20
	h := install(t, "www1", "[log]\naccess = \"{dir}/access\"\n")
	h.start(fmt.Sprintf(`unset GOMEMLIMIT; exec unshare -m sh -ec 'mount -t tmpfs limits /sys/fs/cgroup; cd /sys/fs/cgroup; mkdir memory
		touch cgroup.controllers; echo %d | tee memory.max memory/memory.limit_in_bytes; echo 0 | tee memory.current memory/memory.usage_in_bytes
		exec "$0" run --config "$1" >>"$2/log" 2>&1' "$0" "$@"`, limit))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		runClients(t, 3000, h.url+"/page")
	}()
	most, pid := 0, h.pid() // KiB, without the binary's pages, which the kernel can drop
	for tick := time.Tick(10 * time.Millisecond); ended != nil; {
		now, _ := strconv.Atoi(strings.TrimSuffix(procStatusField(pid, "RssAnon"), " kB"))
		most = max(most, now)
		select {
		case <-tick:
		case <-ended:
			ended = nil
		}
	}
	t.Logf("peak memory use: %d MiB", most>>10)
	if most == 0 || most<<10 > limit {
		t.Error("want it to stay within its limit")
	}
}

// The agent's saved state must survive being killed at any moment. Rounds alternate between killing
// it during startup, and killing it when it has acknowledged one change and is writing the next.
func TestRepeatedKills(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	text, engine := athenaConfig(2)
	h := install(t, "www1", text)
	front := install(t, "front", "")
	front.writeConfig(fmt.Sprintf("[[farm]]\nname = \"site\"\nmember = [{ name = \"a\", url = %q }, { name = \"b\", url = %q }]\n"+
		"[[route]]\npath = \"/\"\nfarm = \"site\"\nchain = [\"byRandom\"]\n", h.url, front.origin.URL))
	front.start("")
	began := time.Now()
	stop := h.start("")
	starting, boot := time.Since(began), ""
	for round := range *killCount / 2 {
		h.get(engine + "update/phys?h=app0,o=on")
		h.mustRun([]string{"drain", "undrain"}[round%2])
		h.get(fmt.Sprintf("%supdate/phys?h=app0,o=%s,r=%d", engine, []string{"off", "drain"}[round%2], round))
		want := h.persistentState(engine)
		var wg sync.WaitGroup
		wg.Go(func() {
			_, _ = bodyOK(noKeepAliveClient.Get(fmt.Sprintf("%supdate/phys?h=app1,o=off,r=%d", engine, round)))
		})
		wg.Go(func() {
			for range 10 {
				if _, err := bodyOK(noKeepAliveClient.Get(front.url)); err != nil {
					t.Errorf("round %d: the site: %v", round, err)
				}
			}
		})
		time.Sleep(rand.N(3 * time.Millisecond))
		stop(syscall.SIGKILL)
		stop = h.launch("")
		time.Sleep(rand.N(starting / 2))
		stop(syscall.SIGKILL)
		wg.Wait()

		stop = h.start("")
		next, _ := os.ReadFile(filepath.Join(h.state, "boot"))
		if got := h.persistentState(engine); got != want || string(next) <= boot || h.get(h.url) != "www1" {
			t.Fatalf("round %d: got state %q, want %q; boot %q after %q", round, got, want, next, boot)
		}
		boot = string(next)
	}
	stop(syscall.SIGTERM)
	for _, litter := range []string{".*", "*.broken"} {
		if found, _ := filepath.Glob(filepath.Join(h.state, litter)); found != nil {
			t.Errorf("leftover files: %v", found)
		}
	}
}
