package setup

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"backhand/gossip/doctor"
	"backhand/gossip/node"
)

// localOrigin is the address of a web server on this host.
type localOrigin struct {
	socket string // the path of a Unix socket, or ""
	port   uint16
	addrs  []netip.Addr // two for localhost

	// proxies has the addresses of this host that the agent trusts. It appends them to
	// X-Forwarded-For, so the web server must skip them, or their visitors would count as local.
	proxies []netip.Addr
}

// unixPeer is how nginx names the address of a client on a Unix socket.
const unixPeer = "unix:"

func loopbackOrigin(port uint16) localOrigin {
	return localOrigin{port: port, addrs: []netip.Addr{loopback}}
}

// parseLocalOrigin reports false for the URL of another host.
func parseLocalOrigin(u *url.URL) (o localOrigin, ok bool) {
	address := node.HostPort(u)
	o.socket, ok = node.SocketPath(address)
	if ok {
		return o, true
	}
	host, port, _ := net.SplitHostPort(address)
	if host == "localhost" {
		return localOrigin{port: parsePort(port), addrs: []netip.Addr{loopback, netip.IPv6Loopback()}}, true
	}
	addr, _ := netip.ParseAddr(host)
	own, _ := interfaceAddresses() // without them, only loopback is known to be local
	isOwn := slices.ContainsFunc(own, func(a interfaceAddress) bool { return a.Addr() == addr })
	return localOrigin{port: parsePort(port), addrs: []netip.Addr{addr}}, isOwn || addr.IsLoopback()
}

// agentAddresses returns the addresses from which the web server sees the agent connect.
func (o localOrigin) agentAddresses() (all []string) {
	if o.socket != "" {
		return []string{unixPeer}
	}
	for _, a := range o.addrs {
		if a.IsLoopback() && a.Is4() {
			a = loopback
		}
		all = append(all, a.String())
	}
	return all
}

// isAt reports whether an address in a web server's configuration, such as "*:8080", may include the
// origin.
func (o localOrigin) isAt(address string) bool {
	if path, isSocket := strings.CutPrefix(address, unixPeer); isSocket || o.socket != "" {
		return isSocket && path == o.socket
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = strings.Trim(address, "[]"), "80"
		if parsePort(address) != 0 || strings.Contains(address, "$") {
			host, port = "", address
		}
	}
	addr, err := netip.ParseAddr(host)
	isOnPort := parsePort(port) == o.port || parsePort(port) == 0 // such as * or a variable
	return isOnPort && (err != nil || addr.IsUnspecified() || slices.Contains(o.addrs, addr))
}

// missingFrom returns the addresses of the agent and of o.proxies that a web server's list of
// proxies lacks.
func (o localOrigin) missingFrom(proxies []string) []string {
	needed := o.agentAddresses()
	for _, p := range o.proxies {
		if !slices.Contains(needed, p.String()) {
			needed = append(needed, p.String())
		}
	}
	return slices.DeleteFunc(needed, func(agent string) bool {
		addr, _ := netip.ParseAddr(agent)
		return slices.ContainsFunc(proxies, func(proxy string) bool {
			network, _ := parseNetwork(proxy)
			return proxy == agent || network.Contains(addr) || (proxy == "localhost" && addr.IsLoopback())
		})
	})
}

// findProcess returns the main process of the program that listens at the origin. Only root can see
// those of other users.
func (o localOrigin) findProcess() (_ serverProcess, ok bool) {
	var p serverProcess
	for pid := o.findListener(); pid > 0; {
		proc, err := procfs.NewProc(pid)
		if err != nil {
			break
		}
		stat, err := proc.Stat()
		if err != nil || stat.Comm != cmp.Or(p.name, stat.Comm) {
			break
		}
		p, pid = serverProcess{proc, stat.Comm}, stat.PPID
	}
	return p, p.name != ""
}

// findListener returns the ID of a process that has the origin's socket, or 0.
func (o localOrigin) findListener() (pid int) {
	if o.socket == "" {
		_, text, _ := strings.Cut(cmp.Or(doctor.TCPHolders(o.port)...), " (pid ")
		pid, _ = strconv.Atoi(strings.TrimSuffix(text, ")"))
		return pid
	}
	conn, err := net.DialTimeout("unix", o.socket, time.Second)
	if err != nil {
		return 0
	}
	defer conn.Close()
	if raw, err := conn.(*net.UnixConn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // on an error, the process stays unknown
			if peer, err := syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED); err == nil {
				pid = int(peer.Pid)
			}
		})
	}
	return pid
}

// otherLoopback is an address that neither a web server nor its rules name.
var otherLoopback = netip.AddrFrom4([4]byte{127, 254, 254, 254})

// isOnAllAddresses reports whether the origin's port is bound to the wildcard address. Only then does
// it answer at an arbitrary loopback address.
func (o localOrigin) isOnAllAddresses() bool {
	conn, err := net.DialTimeout("tcp", netip.AddrPortFrom(otherLoopback, o.port).String(), time.Second)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
