package doctor

import (
	"encoding/binary"
	"encoding/hex"
	"io"
	"io/fs"
	"math/bits"
	"net/netip"
	"path"
	"strconv"
	"strings"
)

// maxProcFileBytes limits how much of a /proc file is read. A full Internet routing table takes
// about 100 MB, and its beginning is sufficient.
const maxProcFileBytes = 4 << 20

// readKernel reads the available values from /proc for the current network namespace.
func readKernel(proc fs.FS) Kernel {
	k := Kernel{
		RPFilter: readRPFilter(proc),
		IGMP:     parseIGMP(readProcFile(proc, "net/igmp")),
		Routes:   parseRoutes(readProcFile(proc, "net/route")),
	}
	k.BufferMax, _ = strconv.Atoi(strings.TrimSpace(readProcFile(proc, "sys/net/core/rmem_max")))
	k.ReversePath = parseCounter(readProcFile(proc, "net/netstat"), "TcpExt", "IPReversePathFilter")
	k.Overrun = parseCounter(readProcFile(proc, "net/snmp"), "Udp", "RcvbufErrors")
	return k
}

// readProcFile returns up to maxProcFileBytes of a file, or "" if it cannot be read.
func readProcFile(proc fs.FS, name string) string {
	f, err := proc.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxProcFileBytes))
	if err != nil {
		return ""
	}
	return string(text)
}

func readRPFilter(proc fs.FS) map[string]int {
	const dir = "sys/net/ipv4/conf"
	entries, err := fs.ReadDir(proc, dir)
	if err != nil {
		return nil
	}
	modes := map[string]int{}
	for _, e := range entries {
		text := readProcFile(proc, path.Join(dir, e.Name(), "rp_filter"))
		if n, err := strconv.Atoi(strings.TrimSpace(text)); err == nil {
			modes[e.Name()] = n
		}
	}
	return modes
}

// parseIGMP parses net/igmp, where each interface has a line like "2 eth0 : 3 V3" followed by an
// indented line per group.
func parseIGMP(text string) map[string]string {
	versions := map[string]string{}
	for line := range strings.Lines(text) {
		words := strings.Fields(strings.ReplaceAll(line, ":", " "))
		if len(words) != 4 || strings.HasPrefix(line, "\t") || !isNumber(words[0]) || !strings.HasPrefix(words[3], "V") {
			continue
		}
		versions[words[1]] = words[3]
	}
	return versions
}

func isNumber(s string) bool {
	_, err := strconv.ParseUint(s, 10, 32)
	return err == nil
}

// parseRoutes parses net/route, the main IPv4 routing table. The columns are interface,
// destination, gateway, flags, two counters, metric and mask.
func parseRoutes(text string) (routes []Route) {
	const up, reject = 0x1, 0x200
	for line := range strings.Lines(text) {
		w := strings.Fields(line)
		if len(w) < 8 {
			continue
		}
		dst, okDst := parseHexAddr(w[1])
		mask, okMask := parseHexAddr(w[7])
		flags, err := strconv.ParseUint(w[3], 16, 16)
		metric, errMetric := strconv.Atoi(w[6])
		if !okDst || !okMask || err != nil || errMetric != nil || flags&up == 0 || flags&reject != 0 {
			continue
		}
		m := mask.As4()
		length := bits.LeadingZeros32(^binary.BigEndian.Uint32(m[:]))
		routes = append(routes, Route{
			Network: netip.PrefixFrom(dst, length).Masked(), Interface: w[0], Metric: metric,
		})
	}
	return routes
}

// parseHexAddr parses an IPv4 address printed as a hexadecimal integer in host byte order.
func parseHexAddr(s string) (netip.Addr, bool) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != 4 {
		return netip.Addr{}, false
	}
	var a [4]byte
	binary.NativeEndian.PutUint32(a[:], binary.BigEndian.Uint32(b))
	return netip.AddrFrom4(a), true
}

// parseCounter returns a counter from net/netstat or net/snmp, where each group has a line of names
// and a line of values, both prefixed with the group name.
func parseCounter(text, group, name string) uint64 {
	var names []string
	for line := range strings.Lines(text) {
		rest, isGroup := strings.CutPrefix(line, group+":")
		if !isGroup {
			continue
		}
		words := strings.Fields(rest)
		if names == nil {
			names = words
			continue
		}
		for i, n := range names {
			if n == name && i < len(words) {
				v, _ := strconv.ParseUint(words[i], 10, 64) // 0 if malformed
				return v
			}
		}
		return 0
	}
	return 0
}
