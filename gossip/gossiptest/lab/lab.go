//go:build linux

package lab

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Lab is a set of hosts on one network segment. Call its methods from the test's goroutine. Host
// methods that take no testing.TB and return an error may be called from any goroutine.
type Lab struct {
	t               testing.TB
	namespacePrefix string // unique to this lab
	subnet          netip.Prefix
	hosts           []*Host
	// foreignNetworks are other subnets on the same segment, to which all hosts have routes.
	foreignNetworks []netip.Prefix
	processesByTest map[testing.TB][]*Process
}

// New creates a lab in 10.58.4.0/24, where host i has 10.58.4.i. Several labs can coexist.
func New(t testing.TB, hosts int) *Lab {
	t.Helper()
	return NewOn(t, netip.MustParsePrefix("10.58.4.0/24"), hosts)
}

// NewOn creates a lab in another IPv4 /24 network. Host i, from 1 to 99, has the i-th address.
func NewOn(t testing.TB, subnet netip.Prefix, hosts int) *Lab {
	t.Helper()
	if !subnet.Addr().Is4() || subnet.Bits() != 24 || hosts < 1 || hosts > 99 {
		t.Fatalf("a lab of %d hosts in %v: want 1 to 99 hosts in an IPv4 /24 network", hosts, subnet)
	}
	Need(t, "root", "ip", "nft")
	Lock(t)
	// The first call registers the removal of all the test's directories. That must follow the
	// lab's cleanup, which kills processes that may still write there, such as an upgraded agent.
	t.TempDir()
	var random [3]byte
	_, _ = rand.Read(random[:])
	l := &Lab{
		t: t, namespacePrefix: "bh" + hex.EncodeToString(random[:]), subnet: subnet.Masked(), processesByTest: map[testing.TB][]*Process{},
	}
	l.startCleanupProcess()
	if out, err := exec.Command("ip", "netns", "add", l.namespace("switch")).CombinedOutput(); err != nil {
		t.Fatalf("network namespaces are needed: ip netns add: %v: %s", err, out)
	}
	l.runIPIn("switch", "link", "set", "lo", "up")
	// Without snooping, the bridge floods multicast and no group membership expires in a long run.
	l.runIPIn("switch", "link", "add", "br0", "type", "bridge", "mcast_snooping", "0")
	l.runIPIn("switch", "link", "set", "br0", "up")
	for i := 1; i <= hosts; i++ {
		addr := l.subnet.Addr().As4()
		addr[3] = byte(i)
		l.addHost(netip.PrefixFrom(netip.AddrFrom4(addr), subnet.Bits()))
	}
	return l
}

// addHost creates a host with the given address on the next port of the switch.
func (l *Lab) addHost(addr netip.Prefix) *Host {
	l.t.Helper()
	n := len(l.hosts) + 1
	h := &Host{lab: l, Number: n, Name: "host" + strconv.Itoa(n), Prefix: addr, Addr: addr.Addr(), Dev: "eth0"}
	h.Namespace = l.namespace(h.Name)
	l.runIP("netns", "add", h.Namespace)
	l.runIPIn(h.Name, "link", "set", "lo", "up")
	l.attachToSwitch(h)
	l.hosts = append(l.hosts, h)
	return h
}

// attachToSwitch creates the host's interface and connects it to the switch.
func (l *Lab) attachToSwitch(h *Host) {
	l.t.Helper()
	l.runIPIn("switch", "link", "add", h.switchPort(), "type", "veth", "peer", "name", h.Dev, "netns", h.Namespace)
	l.runIPIn("switch", "link", "set", h.switchPort(), "master", "br0", "up")
	l.runIPIn(h.Name, "addr", "add", h.Prefix.String(), "dev", h.Dev)
	l.runIPIn(h.Name, "link", "set", h.Dev, "up")
	l.addRoutes(h)
	l.awaitCarrier(l.namespace(h.Name), h.Dev, h.switchPort())
}

// awaitCarrier waits until an interface and its switch port are running. The kernel applies carrier
// changes in the background, up to a second after the command that caused them.
func (l *Lab) awaitCarrier(namespace, dev, port string) {
	l.t.Helper()
	for ns, dev := range map[string]string{namespace: dev, l.namespace("switch"): port} {
		Eventually(l.t, 30*time.Second, func() error {
			out, err := exec.Command("ip", "-n", ns, "link", "show", "dev", dev).CombinedOutput()
			if err != nil || !strings.Contains(string(out), " state UP ") {
				return errors.Join(fmt.Errorf("no carrier: %s", out), err)
			}
			return nil
		})
	}
}

// AddForeign adds a host on the same segment with an address outside the lab's subnet, such as
// 192.168.77.9/24. It can send beats and connect. Every host gets a route to its network, since
// otherwise rp_filter, which many distributions enable, would silently drop its packets.
func (l *Lab) AddForeign(addr netip.Prefix) *Host {
	l.t.Helper()
	if !addr.Addr().Is4() || l.subnet.Overlaps(addr) {
		l.t.Fatalf("foreign host %v: want an IPv4 address outside %v", addr, l.subnet)
	}
	h := l.addHost(addr)
	l.foreignNetworks = append(l.foreignNetworks, addr.Masked())
	for _, other := range l.hosts {
		l.addRoutes(other)
	}
	return h
}

// addRoutes adds routes to the subnets that h is not in. They are lost if its link goes down.
func (l *Lab) addRoutes(h *Host) {
	l.t.Helper()
	for _, network := range append([]netip.Prefix{l.subnet}, l.foreignNetworks...) {
		if !network.Contains(h.Addr) {
			l.runIPIn(h.Name, "route", "replace", network.String(), "dev", h.Dev)
		}
	}
}

// Host returns host i, counting from 1. Foreign hosts are numbered after the others.
func (l *Lab) Host(i int) *Host {
	l.t.Helper()
	if i < 1 || i > len(l.hosts) {
		l.t.Fatalf("no host %d in a lab of %d hosts", i, len(l.hosts))
	}
	return l.hosts[i-1]
}

// Hosts returns all hosts in the order of their numbers.
func (l *Lab) Hosts() []*Host { return append([]*Host(nil), l.hosts...) }

func (l *Lab) namespace(name string) string { return l.namespacePrefix + "-" + name }

// runIP runs the ip command and fails the test on error.
func (l *Lab) runIP(args ...string) {
	l.t.Helper()
	l.mustRun("ip", args...)
}

// runIPIn runs ip inside the namespace of a host or of the switch.
func (l *Lab) runIPIn(name string, args ...string) {
	l.t.Helper()
	l.runIP(append([]string{"-n", l.namespace(name)}, args...)...)
}

// runNftIn runs an nftables script inside the namespace of a host or of the switch.
func (l *Lab) runNftIn(name, script string) {
	l.t.Helper()
	l.mustRun("ip", "netns", "exec", l.namespace(name), "nft", script)
}

func (l *Lab) mustRun(name string, args ...string) {
	l.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		l.t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
}

// cleanupScript waits for EOF on standard input, which occurs when the lab is closed or the test
// process dies. It then deletes the namespaces with prefix $1 and kills their processes, except the
// test process $2, which may have a thread in one.
const cleanupScript = `
read -r _
for ns in $(ip netns list | cut -d' ' -f1); do
	case $ns in "$1"-*) ;; *) continue ;; esac
	for pid in $(ip netns pids "$ns"); do [ "$pid" = "$2" ] || kill -9 "$pid"; done
	ip netns delete "$ns"
done`

// startCleanupProcess starts cleanupScript and arranges to close the lab when the test ends.
func (l *Lab) startCleanupProcess() {
	l.t.Helper()
	cmd := exec.Command("sh", "-c", cleanupScript, "lab-janitor", l.namespacePrefix, strconv.Itoa(os.Getpid()))
	cmd.SysProcAttr = newSessionAttr() // so that Ctrl-C at a terminal does not reach it
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		l.t.Fatalf("start the lab's janitor: %v", err)
	}
	l.t.Cleanup(func() {
		if err := l.close(stdin, cmd); err != nil {
			l.t.Errorf("remove the lab %s: %v", l.namespacePrefix, err)
		}
	})
}

func (l *Lab) close(stdin io.Closer, janitor *exec.Cmd) error {
	err := errors.Join(stdin.Close(), janitor.Wait())
	if left, _ := filepath.Glob("/run/netns/" + l.namespacePrefix + "-*"); len(left) > 0 {
		err = errors.Join(err, fmt.Errorf("namespaces not removed: %s", strings.Join(left, " ")))
	}
	return err
}
