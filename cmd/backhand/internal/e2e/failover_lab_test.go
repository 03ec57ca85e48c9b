//go:build long

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

const sharedV4, sharedV6 = "10.58.4.100", "fd00:58:4::100"

// twoBalancers is a lab in which hosts 1 and 2 are fronts, 3 is a web server with an agent
// and 4 is a client.
type twoBalancers struct {
	*lab.Lab
	t                    *testing.T
	dir                  string
	agents, addrManagers [4]*lab.Process
}

// manualBlock returns the first code block in the given language from a page of the manual. With
// "PAGE#HEADING", it starts at that heading.
func manualBlock(t *testing.T, section, language string) string {
	t.Helper()
	page, heading, _ := strings.Cut(section, "#")
	text, err := os.ReadFile(repository + "/contrib/docs/" + page)
	_, rest, _ := strings.Cut(string(text), "# "+heading)
	_, rest, found := strings.Cut(rest, "```"+language+"\n")
	if !found {
		t.Fatalf("%s has no %s code block: %v", section, language, err)
	}
	block, _, _ := strings.Cut(rest, "```")
	return block
}

func newTwoBalancers(t *testing.T, more string) *twoBalancers {
	return startTwoBalancers(t, lab.New(t, 4), "10.58.4", more)
}

// startTwoBalancers starts the agents, which reach each other in the given /24 network.
func startTwoBalancers(t *testing.T, l *lab.Lab, network, more string) *twoBalancers {
	b := &twoBalancers{Lab: l, t: t, dir: t.TempDir()}
	ln, err := b.Host(3).Listen(t.Context(), "tcp", "127.0.0.1:8080")
	if err != nil {
		t.Fatal(err)
	}
	origin := &http.Server{Handler: http.HandlerFunc(serveSlowly)}
	go origin.Serve(ln)
	t.Cleanup(func() { origin.Close() })
	for i := 1; i <= 4; i++ {
		b.mustRun(i, "ip", "addr", "add", fmt.Sprintf("fd00:58:4::%d/64", i), "dev", "eth0", "nodad")
	}
	for i := 1; i <= 3; i++ {
		role := "[[route]]\npath = '/'\nfarm = 'web'\n" + more
		if i == 3 {
			role = "[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\n"
		}
		b.write(b.file(i, "toml"), fmt.Sprintf(`cluster = "web"
node = { name = "host%d", address = "%[4]s.%[1]d:80", state_dir = %q, speed = 1 }
gossip = { send = ["239.255.221.20:4445,1"], accept = ["%[4]s.0/24"] }
listen = [{ address = ":80" }]
proxy = { drain = "1s" }
%[3]s`, i, b.file(i, "d"), role, network))
		b.agents[i] = b.start(i, "run")
	}
	b.waitUntilServed("10.58.4.1")
	b.waitUntilServed("10.58.4.2")
	return b
}

func (b *twoBalancers) file(i int, kind string) string {
	return filepath.Join(b.dir, fmt.Sprintf("%d.%s", i, kind))
}

func (b *twoBalancers) write(file, text string) string {
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		b.t.Fatal(err)
	}
	return file
}

func (b *twoBalancers) mustRun(i int, name string, args ...string) string {
	b.t.Helper()
	out, err := b.Host(i).Command(b.t.Context(), name, args...).CombinedOutput()
	if err != nil {
		b.t.Fatalf("%s %q: %v: %s", name, args, err, out)
	}
	return string(out)
}

func (b *twoBalancers) start(i int, command string) *lab.Process {
	return b.Host(i).Start(b.t, agenttest.BuildAgent(b.t), command, "-c", b.file(i, "toml"))
}

func (b *twoBalancers) startKeepalived(i int, address string) *lab.Process {
	recipe := strings.Replace(manualBlock(b.t, "cluster.md", "keepalived"), sharedV4+"/32", map[string]string{sharedV4: sharedV4 + "/32", sharedV6: sharedV6 + "/128"}[address], 1)
	return b.Host(i).Start(b.t, "keepalived", "-nlGP", "-f", b.write(b.file(i, "conf"), recipe), "-p", b.file(i, "pid"), "-r", b.file(i, "vrrp"))
}

// signalAll signals a process and its children.
func signalAll(p *lab.Process, s syscall.Signal) { _ = syscall.Kill(-p.Pid(), s) }

// get makes a request from the client, on a new connection.
func (b *twoBalancers) get(address string, within time.Duration) error {
	ctx, cancel := context.WithTimeout(b.t.Context(), within)
	defer cancel()
	c, err := b.Host(4).Dial(ctx, "tcp", net.JoinHostPort(address, "80"))
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(within))
	fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: www.example.com\r\nConnection: close\r\n\r\n")
	if answer, err := io.ReadAll(c); !strings.HasSuffix(string(answer), "hello") {
		return fmt.Errorf("%s returned %q, %v", address, answer, err)
	}
	return nil
}

func (b *twoBalancers) waitUntilServed(address string) {
	b.t.Helper()
	lab.Eventually(b.t, time.Minute, func() error { return b.get(address, time.Second) })
}

// The holders helper returns the numbers of the fronts that have the address on a network
// interface.
func (b *twoBalancers) holders(address string) (all []int) {
	for i := 1; i <= 2; i++ {
		if ln, err := b.Host(i).Listen(b.t.Context(), "tcp", net.JoinHostPort(address, "0")); err == nil {
			ln.Close()
			all = append(all, i)
		}
	}
	return all
}

// waitForHolder waits until the front numbered want is the only one that has the address,
// and serves on it. If want is 0, either front will do. It returns the holder's number.
func (b *twoBalancers) waitForHolder(want int, address string) (holder int) {
	b.t.Helper()
	lab.Eventually(b.t, time.Minute, func() error {
		all := b.holders(address)
		if len(all) != 1 || (want != 0 && all[0] != want) {
			return fmt.Errorf("%s is held by %v, want %d", address, all, want)
		}
		holder = all[0]
		return b.get(address, time.Second)
	})
	return holder
}

func (b *twoBalancers) waitForListing(i int, want string) {
	b.t.Helper()
	lab.Eventually(b.t, time.Minute, func() error {
		if _, out, errs := runBackhand(b.t, "addresses", "-lc", b.file(i, "toml")); !strings.Contains(out, want) {
			return fmt.Errorf("host%d lists %s%s, want %q", i, out, errs, want)
		}
		return nil
	})
}

func TestFailover(t *testing.T) {
	lab.Need(t, "root")
	runConcurrently(t, map[string]func(*testing.T){
		"addresses move": testSharedAddressesMove, "one in use stays": testAddressInUse,
		"holder without members": testYieldWithoutMembers, "holder without clients": testYieldWithoutClients,
		"keepalived": testKeepalivedRecipe, "A records": testARecordsRecipe,
		"back to one": testReturnToOneBalancer, "planned moves": testPlannedMoves,
	})
}

func testSharedAddressesMove(t *testing.T) {
	b := newTwoBalancers(t, manualBlock(t, "cluster.md#Shared addresses", "toml"))
	both := func(holder int) {
		t.Helper()
		b.waitForHolder(holder, sharedV4)
		b.waitForHolder(holder, sharedV6)
	}
	// Stop the client from refreshing its ARP and neighbor caches, so that it learns of a moved
	// address only from the new holder's announcements.
	for _, table := range []string{"arp_cache", "ndisc_cache"} {
		b.mustRun(4, "ip", "ntable", "change", "name", table, "dev", "eth0", "delay_probe", "600000")
	}
	b.addrManagers[1] = b.start(1, "addresses")
	both(1)
	b.addrManagers[2] = b.start(2, "addresses")
	b.waitForListing(2, "holder: host1; standby: host2")

	t.Log("the holder drains")
	runBackhand(t, "drain", "-c", b.file(1, "toml"))
	both(2)
	t.Log("the other keeper is killed: a draining holder is better than none")
	signalAll(b.addrManagers[2], syscall.SIGKILL)
	both(1)
	t.Log("a partition heals")
	b.Isolate(1)
	b.addrManagers[2] = b.start(2, "addresses")
	b.waitUntilServed(sharedV4)
	b.Rejoin(1)
	both(2)
	t.Log("an agent is killed")
	signalAll(b.agents[2], syscall.SIGKILL)
	both(1)
	b.addrManagers[1].Stop(t)
	if left := b.holders(sharedV4); left != nil || b.addrManagers[1].ExitCode() != 0 {
		t.Errorf("after a stop with exit code %d, the address is held by %v", b.addrManagers[1].ExitCode(), left)
	}
}

func testAddressInUse(t *testing.T) {
	b := newTwoBalancers(t, manualBlock(t, "cluster.md#Shared addresses", "toml"))
	b.mustRun(2, "ip", "addr", "add", sharedV4+"/24", "dev", "eth0")
	b.mustRun(2, "ip", "addr", "add", sharedV6+"/128", "dev", "eth0", "nodad")
	ifi, err := b.Host(2).Interface()
	if err != nil {
		t.Fatal(err)
	}
	first, second := b.start(1, "addresses"), b.start(2, "addresses")
	for _, a := range []string{sharedV4, sharedV6} {
		b.waitForListing(1, fmt.Sprintf("%s: in use by %s", a, ifi.HardwareAddr))
		b.waitForListing(2, a+": the address is already configured on this host")
	}
	lab.Eventually(t, time.Minute, func() error {
		if _, out, _ := runBackhand(t, "status", "--json", "-c", b.file(1, "toml")); !strings.Contains(out, `"kind": "shared"`) {
			return fmt.Errorf("no finding in %s", out)
		}
		return nil
	})
	second.Stop(t)
	b.waitForHolder(2, sharedV4)
	b.waitForHolder(2, sharedV6)
	if strings.Contains(first.Output(), "acquired shared address") {
		t.Error("the other front acquired an address")
	}
}

func testKeepalivedRecipe(t *testing.T) {
	lab.Need(t, "keepalived", "curl")
	b := newTwoBalancers(t, "")
	b.startKeepalived(1, sharedV4)
	b.startKeepalived(2, sharedV4)
	holder := b.waitForHolder(0, sharedV4)
	signalAll(b.agents[holder], syscall.SIGKILL)
	b.waitForHolder(3-holder, sharedV4)
}

// startDNS starts dnsmasq as the manual describes. It returns a function that runs a command on the
// client host, with dnsmasq as the only name server.
func (b *twoBalancers) startDNS() func(command string) string {
	dns := b.Host(3).Start(b.t, "dnsmasq", "--no-daemon", "--no-resolv", "--no-hosts", "--local=/example.com/", "--no-round-robin",
		"--conf-file="+b.write(b.file(3, "dns"), manualBlock(b.t, "cluster.md", "dnsmasq")))
	if err := dns.WaitFor(b.t.Context(), "started"); err != nil {
		b.t.Fatal(err)
	}
	resolv := b.write(b.file(4, "resolv"), "nameserver 10.58.4.3\n")
	return func(command string) string {
		return b.mustRun(4, "env", "-i", "PATH=/usr/bin:/bin", "HOME="+b.dir, "unshare", "-m", "sh", "-ec",
			"mount --bind "+resolv+" /etc/resolv.conf; "+command)
	}
}

// firstInDNS returns the number of the front that a client reaches when it connects by host
// name.
func firstInDNS(client func(string) string) int {
	if client("curl -s -o /dev/null -w '%{remote_ip}' www.example.com") == "10.58.4.1" {
		return 1
	}
	return 2
}

func testARecordsRecipe(t *testing.T) {
	lab.Need(t, "dnsmasq", "curl")
	b := newTwoBalancers(t, "")
	client := b.startDNS()
	first := b.agents[firstInDNS(client)]
	signalAll(first, syscall.SIGKILL)
	<-first.Done()
	if out := client("curl -sv www.example.com"); !strings.Contains(out, "refused") || !strings.Contains(out, "hello") {
		t.Errorf("curl does not fail over from the dead front to the other:\n%s", out)
	}
}
