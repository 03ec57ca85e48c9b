// Package tcptable counts a server's connections in the kernel's tables of TCP sockets.
package tcptable

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"net/netip"
	"strconv"
	"strings"
)

// The socket states in which a response may be unfinished.
const (
	stateEstablished = "01"
	stateFinWait1    = "04" // closed by the server, but the client has not received all data
)

// CountClients returns the number of open connections to server. It omits those from the server's
// own address, such as the agent's health checks. proc is the /proc file system.
func CountClients(proc fs.FS, server netip.AddrPort) (total int, err error) {
	for _, name := range []string{"net/tcp", "net/tcp6"} { // an IPv6 socket can accept IPv4 clients
		f, err := proc.Open(name)
		if name == "net/tcp6" && errors.Is(err, fs.ErrNotExist) { // IPv6 is disabled
			break
		}
		if err != nil {
			return 0, err
		}
		n, err := countInTable(f, server)
		if err := errors.Join(err, f.Close()); err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}

func countInTable(table io.Reader, server netip.AddrPort) (n int, err error) {
	lines := bufio.NewScanner(table)
	for lines.Scan() {
		w := strings.Fields(lines.Text()) // slot, local address, remote address, state, ...
		if len(w) >= 4 && (w[3] == stateEstablished || w[3] == stateFinWait1) &&
			parseAddress(w[1]) == server && parseAddress(w[2]).Addr() != server.Addr() {
			n++
		}
	}
	return n, lines.Err()
}

// parseAddress parses an address such as 0100007F:0050, whose IP address consists of 32-bit words
// in the host's byte order. It returns the zero value if text is invalid.
func parseAddress(text string) netip.AddrPort {
	ipText, portText, _ := strings.Cut(text, ":")
	b, ipErr := hex.DecodeString(ipText)
	port, portErr := strconv.ParseUint(portText, 16, 16)
	if ipErr != nil || portErr != nil || (len(b) != 4 && len(b) != 16) {
		return netip.AddrPort{}
	}
	for i := 0; i < len(b); i += 4 {
		binary.NativeEndian.PutUint32(b[i:], binary.BigEndian.Uint32(b[i:]))
	}
	ip, _ := netip.AddrFromSlice(b)
	return netip.AddrPortFrom(ip.Unmap(), uint16(port))
}
