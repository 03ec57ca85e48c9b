package main

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// network is a set of hosts on one bridge. Each host, and the bridge, has its own network
// namespace, so the machine's network is not affected.
type network struct {
	prefix       string // unique prefix of the namespace names
	janitorStdin io.Closer
	janitor      *exec.Cmd
}

// Hosts are in 10.58.4.0/24. Members start at .1 and fronts at .101.
const (
	subnet     = "10.58.4."
	firstFront = 101
	clientHost = 250
	maxHosts   = 99 // limit for members and for fronts
)

func memberHost(i int) int { return 1 + i }

func frontHost(i int) int { return firstFront + i }

func address(host int) string { return subnet + strconv.Itoa(host) }

// janitorScript deletes the namespaces with prefix $1 and kills their processes when its standard
// input closes, which also happens if this process dies.
const janitorScript = `
read -r _
for ns in $(ip netns list | cut -d' ' -f1); do
	case $ns in "$1"-*) ;; *) continue ;; esac
	for pid in $(ip netns pids "$ns"); do kill -9 "$pid"; done
	ip netns delete "$ns"
done`

// newNetwork creates hosts for the members, the fronts and the client.
func newNetwork(members, fronts int) (*network, error) {
	var random [3]byte
	_, _ = rand.Read(random[:])
	n := &network{prefix: "bt" + hex.EncodeToString(random[:])}
	n.janitor = exec.Command("sh", "-c", janitorScript, "testbed-janitor", n.prefix)
	// Use a new session, so that Ctrl-C does not reach the janitor.
	n.janitor.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	alive, err := n.janitor.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := n.janitor.Start(); err != nil {
		return nil, err
	}
	n.janitorStdin = alive
	if err := n.createHosts(members, fronts); err != nil {
		return nil, errors.Join(err, n.close())
	}
	return n, nil
}

func (n *network) createHosts(members, fronts int) error {
	bridge := n.prefix + "-switch"
	if err := ip("netns", "add", bridge); err != nil {
		return err
	}
	// Without snooping, the bridge floods multicast and memberships cannot expire in a long run.
	if err := ip("-n", bridge, "link", "add", "br0", "up", "type", "bridge", "mcast_snooping", "0"); err != nil {
		return err
	}
	hosts := []int{clientHost}
	for i := range members {
		hosts = append(hosts, memberHost(i))
	}
	for i := range fronts {
		hosts = append(hosts, frontHost(i))
	}
	for _, h := range hosts {
		if err := n.addHost(bridge, h); err != nil {
			return err
		}
	}
	for _, h := range hosts {
		if err := n.addStaticNeighbors(h, hosts); err != nil {
			return err
		}
	}
	return nil
}

func macAddress(host int) string { return fmt.Sprintf("02:00:0a:3a:04:%02x", host) }

// addStaticNeighbors gives host permanent ARP entries for the others. All namespaces share one
// neighbor table, which holds only 1,024 dynamic entries; resolution fails when it is full.
func (n *network) addStaticNeighbors(host int, others []int) error {
	var lines strings.Builder
	for _, o := range others {
		if o != host {
			fmt.Fprintf(&lines, "neigh replace %s lladdr %s nud permanent dev eth0\n", address(o), macAddress(o))
		}
	}
	cmd := exec.Command("ip", "-n", n.namespace(host), "-batch", "-")
	cmd.Stdin = strings.NewReader(lines.String())
	return runCommand(cmd)
}

// addHost attaches a new host to the bridge. The multicast route is for programs that do not choose
// an interface.
func (n *network) addHost(bridge string, host int) error {
	name, port := n.namespace(host), fmt.Sprintf("p%d", host)
	if err := ip("netns", "add", name); err != nil {
		return err
	}
	if err := ip("-n", bridge, "link", "add", port, "type", "veth", "peer", "name", "eth0", "address", macAddress(host),
		"netns", name); err != nil {
		return err
	}
	if err := ip("-n", bridge, "link", "set", port, "master", "br0", "up"); err != nil {
		return err
	}
	cmd := exec.Command("ip", "-n", name, "-batch", "-")
	cmd.Stdin = strings.NewReader("link set lo up\naddr add " + address(host) + "/24 dev eth0\nlink set eth0 up\n" +
		"route add 224.0.0.0/4 dev eth0\n")
	return runCommand(cmd)
}

// setPacketLoss makes host drop a random percentage of the UDP datagrams from other hosts. The
// counter "arrived" has all of them, and "lost" the dropped ones.
func (n *network) setPacketLoss(host, percent int) error {
	return runCommand(n.command(host, "nft", fmt.Sprintf(`
		add table inet testbed
		add counter inet testbed arrived
		add counter inet testbed lost
		add chain inet testbed in { type filter hook input priority 0; }
		add rule inet testbed in iifname eth0 ip saddr != %s meta l4proto udp counter name arrived numgen random mod 100 < %d counter name lost drop`,
		address(host), percent)))
}

// countPackets returns the value of a counter of setPacketLoss.
func (n *network) countPackets(host int, counter string) (packets int, err error) {
	out, err := n.command(host, "nft", "list counter inet testbed "+counter).CombinedOutput()
	if err == nil {
		_, value, _ := strings.Cut(string(out), "packets ")
		_, err = fmt.Sscan(value, &packets)
	}
	if err != nil {
		return 0, fmt.Errorf("reading the counter %s with nft: %w: %s", counter, err, out)
	}
	return packets, nil
}

func (n *network) namespace(i int) string { return fmt.Sprintf("%s-%d", n.prefix, i) }

// command returns a command that runs in the host's namespace.
func (n *network) command(host int, argv ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", n.namespace(host)}, argv...)...)
}

func (n *network) close() error {
	err := errors.Join(n.janitorStdin.Close(), n.janitor.Wait())
	if left, _ := filepath.Glob("/run/netns/" + n.prefix + "-*"); len(left) > 0 {
		err = errors.Join(err, fmt.Errorf("namespaces not removed: %s", strings.Join(left, " ")))
	}
	return err
}

func ip(args ...string) error { return runCommand(exec.Command("ip", args...)) }

// runCommand runs cmd. If it fails, the error includes its output.
func runCommand(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// checkRequirements returns an error if the user is not root or a program is missing.
func checkRequirements(programs []string) error {
	var errs []error
	if uid := os.Geteuid(); uid != 0 {
		errs = append(errs, fmt.Errorf("network namespaces need root: run it as root, not as user %d", uid))
	}
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			errs = append(errs, fmt.Errorf("%s is not installed: install the Debian package %s", p, debianPackage(p)))
		}
	}
	return errors.Join(errs...)
}

func debianPackage(program string) string {
	switch program {
	case "ip":
		return "iproute2"
	case "nft":
		return "nftables"
	}
	return program
}
