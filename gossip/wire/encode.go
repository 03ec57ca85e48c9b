package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// Limits of a beat's values, in addition to those in package node.
const (
	// MaxCounter is the exclusive upper bound of boot and sequence numbers, so that no sender can
	// claim the highest uint64. Unix milliseconds reach it in the year 10889.
	MaxCounter = 1 << 48

	MinInterval = 100 * time.Millisecond
	MaxInterval = 60 * time.Second

	maxMetricValue = 1e15 // far above real values, and far from overflow in sums and products
	maxCount       = math.MaxInt32

	// maxNameWithStateReason is the longest node name with which a beat includes Node.By and
	// Node.Why. They use the space that the name leaves, so that no other limit depends on them.
	maxNameWithStateReason = node.MaxName - 2*(1+node.MaxWhy)

	// bufferSize holds a datagram plus a farm that turns out not to fit, or the associated data.
	bufferSize = 2048
)

const (
	tlsBit            = 1 << 0
	directBit         = 1 << 1
	acmeBit           = 1 << 2
	stateReasonBit    = 1 << 3
	reportsTrafficBit = 1 << 4
	deploysBit        = 1 << 5
	diskFullBit       = 1 << 6
	asksBit           = 1 << 7
	readyBit          = 1 << 0
)

// Append encodes a beat for n and appends its datagrams to dst, encrypted if keys require it. It
// reuses the buffers in dst's spare capacity, so passing the last result[:0] avoids allocations.
//
// It returns an error if n's description of itself violates the format. Metrics are clamped
// instead, so that a sampler that divides by zero cannot silence the node. Likewise, invalid pushed
// statistics are omitted, and all are if they would need more than [MaxParts]. keys, if not nil,
// must belong to the same cluster. n.Key is ignored.
func Append(dst [][]byte, n *node.Node, cluster Hash, keys *Keyring) ([][]byte, error) {
	if err := validateNode(n); err != nil {
		return dst, err
	}
	key := keys.Sealing()
	if key != 0 && keys.clusterHash != cluster {
		return dst, fmt.Errorf("beat of %q: the keys belong to a different cluster, %q", n.Name,
			keys.cluster)
	}
	first, bodyAt := len(dst), headerSize
	if key != 0 {
		bodyAt += nonceSize
	}
	dst = appendParts(dst, n, cluster, key, true)
	if len(dst)-first > MaxParts {
		dst = appendParts(dst[:first], n, cluster, key, false)
	}
	dst = appendDeployment(dst, first, n, cluster, key)
	dst = appendRelease(dst, first, n, cluster, key)
	dst = appendAccess(dst, first, n, cluster, key)
	dst = appendTraffic(dst, first, n, cluster, key)
	dst = appendRoutes(dst, first, n, cluster, key)
	dst = appendHostUse(dst, first, n, cluster, key)
	dst = appendPages(dst, first, n, cluster, key)
	dst = appendCheckedPages(dst, first, n, cluster, key)
	for i := first; i < len(dst); i++ {
		dst[i][bodyAt], dst[i][bodyAt+1] = uint8(i-first+1), uint8(len(dst)-first)
		if key != 0 {
			dst[i] = keys.encrypt(dst[i])
		}
	}
	return dst, nil
}

// appendParts appends the parts, not yet numbered or encrypted, with or without pushed statistics.
func appendParts(dst [][]byte, n *node.Node, cluster Hash, key uint8, pushed bool) [][]byte {
	first, limit := len(dst), maxPartSize(key)
	dst, count := beginPart(dst, n, cluster, key)
	// The first part reserves room for the labels and keys, which follow its farms.
	room := limit - sizeOfLabels(n.Labels) - sizeOfKeys(n.Keys)
	firstFarm := 0                                   // index of the current part's first farm
	farmsWithStats := func(end int) []node.Service { // in the current part
		if !pushed {
			return nil
		}
		return n.Services[firstFarm:end]
	}
	for i := range n.Services {
		p := &dst[len(dst)-1]
		// The farm count is one byte, which is ample for MaxFarms.
		grown := appendFarm(*p, &n.Services[i])
		if len(grown)+sizeOfPushedStats(farmsWithStats(i+1))+sizeOfLoad(n.Services[firstFarm:i+1]) <= room {
			*p = grown
			(*p)[count]++
			continue
		}
		*p = appendLoad(appendPushedStats(*p, farmsWithStats(i)), n.Services[firstFarm:i], room)
		dst, _ = beginPart(dst, n, cluster, key)
		room, firstFarm = limit, i
		p = &dst[len(dst)-1]
		*p = appendFarm(*p, &n.Services[i]) // always fits: see TestOneFarmAlwaysFits
		(*p)[count]++
	}
	last := &dst[len(dst)-1]
	*last = appendLoad(appendPushedStats(*last, farmsWithStats(len(n.Services))), n.Services[firstFarm:], room)
	dst[first] = appendKeys(appendLabels(dst[first], n.Labels), n.Keys)
	return dst
}

// maxPartSize returns the maximum length of a part before encryption.
func maxPartSize(key uint8) int {
	if key != 0 {
		return maxUnencryptedSize + nonceSize
	}
	return maxUnencryptedSize
}

// beginPart appends a datagram that ends with a farm count of 0, and returns the count's offset. It
// reserves space for the nonce if key is not 0.
func beginPart(dst [][]byte, n *node.Node, cluster Hash, key uint8) (_ [][]byte, count int) {
	var b []byte
	if len(dst) < cap(dst) {
		b = dst[:len(dst)+1][len(dst)][:0]
	}
	if cap(b) < bufferSize {
		b = make([]byte, 0, bufferSize)
	}
	b = appendHeader(b, cluster, key)
	if key != 0 {
		b = append(b, make([]byte, nonceSize)...)
	}
	b = append(b, 1, 1) // part number and count, filled in by Append
	b = appendNode(b, n)
	b = append(b, 0)
	return append(dst, b), len(b) - 1
}

// validateNode returns an error if n cannot be announced.
func validateNode(n *node.Node) error {
	addr := n.Addr.Addr().Unmap()
	switch {
	case n.ID.IsZero():
		return fmt.Errorf("beat of %q: missing node id", n.Name)
	case len(n.Name) > node.MaxName:
		return fmt.Errorf("beat: the name has %d bytes, want at most %d", len(n.Name), node.MaxName)
	case len(n.Zone) > node.MaxZone:
		return fmt.Errorf("beat of %q: the zone has %d bytes, want at most %d", n.Name, len(n.Zone), node.MaxZone)
	case !isConnectable(addr) || n.Addr.Port() == 0:
		return fmt.Errorf("beat of %q: want an address and port to connect to, not %v", n.Name, n.Addr)
	case n.Boot >= MaxCounter || n.Sequence >= MaxCounter:
		return fmt.Errorf("beat of %q: boot %d or sequence %d is too large", n.Name, n.Boot, n.Sequence)
	case n.State < node.Up || n.State > node.Leaving:
		return fmt.Errorf("beat of %q: invalid state %d", n.Name, n.State)
	case n.VersionMin == 0 || n.VersionMin > n.VersionMax:
		return fmt.Errorf("beat of %q: invalid version range %d to %d", n.Name, n.VersionMin,
			n.VersionMax)
	case n.Interval < MinInterval || n.Interval > MaxInterval:
		return fmt.Errorf("beat of %q: the interval is %v, want %v to %v", n.Name, n.Interval, MinInterval, MaxInterval)
	case len(n.Deployment) > maxDeploymentSize:
		return fmt.Errorf("beat of %q: the deployment state has %d bytes, want at most %d", n.Name,
			len(n.Deployment), maxDeploymentSize)
	case len(n.Services) > node.MaxFarms:
		return fmt.Errorf("beat of %q: it serves %d farms, want at most %d", n.Name, len(n.Services), node.MaxFarms)
	}
	for _, problem := range [...]malformedError{checkLabels(n.Labels), checkKeys(n.Keys)} {
		if problem != "" {
			return fmt.Errorf("beat of %q: %s", n.Name, string(problem))
		}
	}
	for i := range n.Services {
		s := &n.Services[i]
		switch {
		case s.Farm == "" || len(s.Farm) > node.MaxFarm:
			return fmt.Errorf("beat of %q: farm %q: want a name of 1 to %d bytes", n.Name, s.Farm, node.MaxFarm)
		case containsFarm(n.Services[:i], s.Farm):
			return fmt.Errorf("beat of %q: duplicate farm %q", n.Name, s.Farm)
		}
	}
	return nil
}

// isConnectable reports whether a is an address that other hosts could dial.
func isConnectable(a netip.Addr) bool {
	if !a.IsValid() || a.Zone() != "" || a.Is4In6() || a.IsUnspecified() || a.IsMulticast() {
		return false
	}
	if a.Is4() {
		first := a.As4()[0]
		return first != 0 && first < 240 // not "this network" or reserved (RFC 6890)
	}
	return !a.IsLinkLocalUnicast() // link-local addresses need a zone
}

func containsFarm(services []node.Service, farm string) bool {
	for i := range services {
		if services[i].Farm == farm {
			return true
		}
	}
	return false
}

func appendNode(b []byte, n *node.Node) []byte {
	be, st := binary.BigEndian, &n.Stats
	length := len(b)
	b = append(b, 0, 0)
	b = append(b, n.ID[:]...)
	b = be.AppendUint64(b, n.Boot)
	b = be.AppendUint64(b, n.Sequence)
	b = appendDuration(b, n.SampleAge, time.Millisecond)
	b = appendDuration(b, n.Interval, time.Millisecond)
	hasStateReason := (n.By != "" || n.Why != "") && len(n.Name) <= maxNameWithStateReason
	flags := bitIf(n.TLS, tlsBit) | bitIf(n.AnnounceOnly, directBit) | bitIf(n.ACME, acmeBit) | bitIf(hasStateReason, stateReasonBit) | bitIf(n.Counts, reportsTrafficBit)
	flags |= bitIf(n.Deploys, deploysBit) | bitIf(n.DiskFull, diskFullBit) | bitIf(n.Asks, asksBit)
	b = append(b, byte(n.State), n.VersionMin, n.VersionMax, flags)
	b = be.AppendUint64(b, n.ConfigHash)
	b = be.AppendUint16(b, uint16(min(max(st.CPUs, 1), math.MaxUint16)))
	b = appendClampedFloat(b, st.Speed, maxMetricValue)
	b = appendClampedFloat(b, st.Load1, maxMetricValue)
	b = appendClampedFloat(b, st.CPUIdle, 1)
	b = appendClampedFloat(b, st.Pressure, 1)
	b = be.AppendUint64(b, st.MemTotal)
	b = be.AppendUint64(b, min(st.MemAvailable, st.MemTotal))
	b = appendDuration(b, st.SendLate, time.Microsecond)
	b = appendClampedFloat(b, st.Dispatched, maxMetricValue)
	addr := n.Addr.Addr().Unmap()
	b = append(b, byte(addr.BitLen()/8))
	b = appendAddr(b, addr)
	b = be.AppendUint16(b, n.Addr.Port())
	roomEnd := len(b) + 1 + node.MaxName + 1 + len(n.Zone) // if the name were as long as it may be
	b = appendString(b, n.Name, node.MaxName)
	b = appendString(b, n.Zone, node.MaxZone)
	if hasStateReason {
		b = appendString(appendString(b, n.By, node.MaxWhy), n.Why, node.MaxWhy)
	}
	if len(n.Groups) > 0 && len(b)+1+4*len(n.Groups) <= roomEnd {
		b = append(b, byte(len(n.Groups)))
		for _, mark := range n.Groups {
			b = be.AppendUint32(b, mark)
		}
	}
	be.PutUint16(b[length:], uint16(len(b)-length-2))
	return b
}

func appendFarm(b []byte, s *node.Service) []byte {
	be := binary.BigEndian
	length := len(b)
	b = append(b, 0, 0)
	b = appendString(b, s.Farm, node.MaxFarm)
	b = append(b, bitIf(s.Ready, readyBit))
	b = appendString(b, s.Why, node.MaxWhy)
	for _, f := range [...]float64{s.Slots, s.Mu, s.Average, s.Arrivals, s.Completions, s.Errors, s.Refusals} {
		b = appendClampedFloat(b, f, maxMetricValue)
	}
	for _, c := range [...]int{s.Workers, s.Busy, s.InFlight} {
		b = be.AppendUint32(b, uint32(min(max(c, 0), maxCount)))
	}
	b = be.AppendUint64(b, s.Served)
	b = appendDuration(b, s.ServeTime, time.Microsecond)
	b = appendWeight(b, s.Weight)
	be.PutUint16(b[length:], uint16(len(b)-length-2))
	return b
}

// appendString appends s with a length byte, truncated to limit. Names are validated beforehand.
func appendString(b []byte, s string, limit int) []byte {
	s = s[:min(len(s), limit)]
	b = append(b, byte(len(s)))
	return append(b, s...)
}

func appendAddr(b []byte, a netip.Addr) []byte {
	if a.Is4() {
		v4 := a.As4()
		return append(b, v4[:]...)
	}
	v6 := a.As16()
	return append(b, v6[:]...)
}

func appendClampedFloat(b []byte, f, limit float64) []byte {
	if !(f > 0) { // also turns NaN and -0 into 0
		f = 0
	}
	return binary.BigEndian.AppendUint64(b, math.Float64bits(min(f, limit)))
}

func appendDuration(b []byte, d, unit time.Duration) []byte {
	return binary.BigEndian.AppendUint32(b, uint32(min(max(d/unit, 0), math.MaxUint32)))
}

func bitIf(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}
