package doctor

import (
	"io/fs"
	"net/netip"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// maxPortOwners limits how many processes are listed for one port.
const maxPortOwners = 8

// udpPortOwners is like [TCPHolders] for a UDP port.
func udpPortOwners(proc fs.FS, port uint16) []string { return portOwners(proc, "net/udp", port) }

// TCPHolders returns the local processes that have sockets on a TCP port, each formatted as "nginx
// (pid 7)". Only root can see the processes of other users.
func TCPHolders(port uint16) []string { return portOwners(os.DirFS("/proc"), "net/tcp", port) }

func portOwners(proc fs.FS, table string, port uint16) (names []string) {
	inodes := map[string]bool{}
	for _, file := range []string{table, table + "6"} {
		for _, inode := range parseSocketInodes(readProcFile(proc, file), port) {
			inodes["socket:["+inode+"]"] = true
		}
	}
	if len(inodes) == 0 {
		return nil
	}
	pids, err := fs.ReadDir(proc, ".")
	if err != nil {
		return nil
	}
	for _, p := range pids {
		if isNumber(p.Name()) && hasSocket(proc, p.Name(), inodes) {
			name := strings.TrimSpace(readProcFile(proc, path.Join(p.Name(), "comm")))
			names = append(names, name+" (pid "+p.Name()+")")
		}
		if len(names) == maxPortOwners {
			break
		}
	}
	slices.Sort(names)
	return names
}

// hasSocket reports whether a process has one of the sockets open.
func hasSocket(proc fs.FS, pid string, inodes map[string]bool) bool {
	dir := path.Join(pid, "fd")
	files, err := fs.ReadDir(proc, dir)
	if err != nil {
		return false // the process belongs to another user or has just exited
	}
	return slices.ContainsFunc(files, func(e fs.DirEntry) bool {
		to, err := fs.ReadLink(proc, path.Join(dir, e.Name()))
		return err == nil && inodes[to]
	})
}

// parseSocketInodes returns the inodes of the sockets bound to port in a table such as net/udp.
func parseSocketInodes(text string, port uint16) (inodes []string) {
	for line := range strings.Lines(text) {
		// Columns: slot, local, remote, state, queues, timer, retransmits, uid, timeout, inode.
		w := strings.Fields(line)
		if len(w) < 10 {
			continue
		}
		_, digits, hasPort := strings.Cut(w[1], ":")
		n, err := strconv.ParseUint(digits, 16, 16)
		if hasPort && err == nil && uint16(n) == port && isNumber(w[9]) && w[9] != "0" {
			inodes = append(inodes, w[9])
		}
	}
	return inodes
}

// isBoundByAgent reports whether a local agent receives unicast beats on addr. Such an agent holds
// an abstract Unix socket named after the address; see gossip.ListenUnicast.
func isBoundByAgent(proc fs.FS, addr netip.AddrPort) bool {
	name := "@backhand/" + addr.String()
	for line := range strings.Lines(readProcFile(proc, "net/unix")) {
		line = strings.TrimSpace(line)
		if strings.HasSuffix(line, " "+name) || strings.HasSuffix(line, " @"+name) {
			return true
		}
	}
	return false
}
