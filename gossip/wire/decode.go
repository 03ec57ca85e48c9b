package wire

import (
	"encoding/binary"
	"math"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Beat is one decoded datagram (part) of a node's announcement.
type Beat struct {
	// Node is the announcement, with Key set to the key that encrypted it. Heard and From are left
	// for the receiver to set. Services holds only the farms in this part.
	Node  node.Node
	Part  uint8 // from 1
	Parts uint8 // number of parts in this sequence, at most MaxParts
}

// Parser decodes the beats and notes of one cluster. It interns strings, so decoding recurring
// beats does not allocate. It is not safe for concurrent use.
type Parser struct {
	cluster        Hash
	interned       map[string]string
	plaintext      [MaxDatagram]byte // the last decrypted body
	associatedData []byte            // buffer for the AEAD's associated data
}

// maxInternedStrings is enough for thousands of nodes and limits the cache to a few MiB.
const maxInternedStrings = 16384

// NewParser returns a parser for the cluster with the given hash.
func NewParser(cluster Hash) *Parser {
	return &Parser{cluster: cluster, interned: map[string]string{}}
}

// Parse decodes one datagram into beat, reusing the memory of its Services (and their Pushed),
// Labels, Traffic, Pages, CheckedPages, Access, Deployment, Groups and Keys. It neither retains nor
// modifies b. An encrypted body is authenticated with the key named in the header before it is
// parsed; in mode [Enforce], unencrypted bodies are never parsed. Errors match one of the Err
// variables, and leave beat undefined.
//
// Parse rejects a beat with an invalid node ID, boot number, sequence or address, or with
// inconsistent block lengths. It tolerates other invalid or unknown data; see Compatibility in the
// package doc.
func (p *Parser) Parse(b []byte, keys *Keyring, beat *Beat) error {
	header, body, key, err := p.extractBody(b, keys)
	switch {
	case err != nil:
		return err
	case header[flagsOffset]&noteFlag != 0:
		return malformedError("note in place of a beat")
	}
	return p.parseBody(body, key, beat)
}

// extractBody validates the header and returns it with the body, decrypted if necessary. key is the
// number of the key used, or 0 if the datagram is unencrypted.
func (p *Parser) extractBody(b []byte, keys *Keyring) (header, body []byte, key uint8, err error) {
	header, body, err = cutHeader(b, p.cluster)
	if err != nil {
		return nil, nil, 0, err
	}
	switch sealed := header[flagsOffset]&encryptedFlag != 0; {
	case !sealed && keys.Mode() == Enforce:
		return nil, nil, 0, ErrUnsealed
	case sealed:
		key = header[keyOffset]
		body, err = p.decrypt(header, body, keys)
	}
	return header, body, key, err
}

// parseBody decodes a beat's body. key is the number of the key that encrypted it, or 0.
func (p *Parser) parseBody(b []byte, key uint8, beat *Beat) error {
	r := reader{b: b}
	beat.Part, beat.Parts = r.u8(), r.u8()
	if r.ok() && (beat.Part == 0 || beat.Part > beat.Parts || beat.Part > MaxParts) {
		r.fail("part number")
	}
	beat.Parts = min(beat.Parts, MaxParts) // later parts are rejected above
	services := beat.Node.Services[:0]
	labels := beat.Node.Labels[:0]
	keys := beat.Node.Keys[:0]
	beat.Node = node.Node{
		Traffic: beat.Node.Traffic[:0], Access: beat.Node.Access[:0], Groups: beat.Node.Groups[:0],
		Deployment: beat.Node.Deployment[:0], RouteDigests: beat.Node.RouteDigests[:0], Pages: beat.Node.Pages[:0],
		CheckedPages: beat.Node.CheckedPages[:0],
	}
	block := r.readBlock()
	p.parseNodeBlock(&block, &beat.Node)
	r.inheritError(&block)
	hasInvalidFarm := false
	for range r.u8() {
		block = r.readBlock()
		if !r.ok() {
			break
		}
		services = appendEmptyService(services)
		s := &services[len(services)-1]
		p.parseFarmBlock(&block, s)
		if !block.ok() || len(s.Farm) > node.MaxFarm || containsFarm(services[:len(services)-1], s.Farm) {
			s.Farm = ""
		}
		hasInvalidFarm = hasInvalidFarm || s.Farm == ""
	}
	beat.Node.Services = services
	beat.Node.Labels = labels
	beat.Node.Keys = keys
	beat.Node.Key = key
	p.parseExtensions(&r, beat)
	if hasInvalidFarm { // deferred until now because extensions refer to farms by index
		beat.Node.Services = slices.DeleteFunc(services, func(s node.Service) bool { return s.Farm == "" })
	}
	return r.err()
}

// parseExtensions decodes the known extensions. It skips unknown, repeated and misplaced ones. An
// error inside an extension affects only the rest of that extension.
func (p *Parser) parseExtensions(r *reader, beat *Beat) {
	if !r.ok() {
		return
	}
	var seen [math.MaxUint8 + 1]bool
	for rest := (reader{b: r.b}); len(rest.b) > 0; {
		kind, block := rest.u8(), rest.readBlock()
		if !block.ok() || seen[kind] {
			continue
		}
		seen[kind] = kind != extTraffic // extTraffic repeats for each farm
		switch first := beat.Part == 1; {
		case kind == extLabels && first:
			p.parseLabels(&block, &beat.Node)
		case kind == extKeys && first:
			readKeys(&block, &beat.Node)
		case kind == extRelease:
			p.parseRelease(&block, &beat.Node)
		case kind == extTraffic:
			p.parseTraffic(&block, &beat.Node)
		case kind == extLoadDetail:
			readLoad(&block, beat.Node.Services)
		case kind == extAccess:
			readAccess(&block, &beat.Node)
		case kind == extDeployment:
			readDeployment(&block, &beat.Node)
		case kind == extRoutes:
			readRoutes(&block, &beat.Node)
		case kind == extHostUse:
			p.parseHostUse(&block, &beat.Node)
		case kind == extPages:
			p.parsePages(&block, &beat.Node)
		case kind == extCheckedPages:
			readCheckedPages(&block, &beat.Node)
		case kind == extPushedStats:
			p.parsePushedStats(&block, beat.Node.Services)
		}
	}
}

func (p *Parser) parseNodeBlock(r *reader, n *node.Node) {
	copy(n.ID[:], r.readBytes(len(n.ID)))
	n.Boot, n.Sequence = r.u64(), r.u64()
	n.SampleAge, n.Interval = r.duration(time.Millisecond), r.duration(time.Millisecond)
	n.State = node.State(r.u8())
	n.VersionMin = r.u8()
	n.VersionMax = r.u8()
	flags := r.u8()
	n.TLS = flags&tlsBit != 0
	n.AnnounceOnly = flags&directBit != 0
	n.ACME = flags&acmeBit != 0
	n.Counts, n.Deploys = flags&reportsTrafficBit != 0, flags&deploysBit != 0
	n.DiskFull = flags&diskFullBit != 0
	n.Asks = flags&asksBit != 0
	n.ConfigHash = r.u64()
	st := &n.Stats
	st.CPUs = int(r.u16())
	st.Speed, st.Load1 = r.clampedFloat(maxMetricValue), r.clampedFloat(maxMetricValue)
	st.CPUIdle, st.Pressure = r.clampedFloat(1), r.clampedFloat(1)
	st.MemTotal, st.MemAvailable = r.u64(), r.u64()
	st.SendLate = r.duration(time.Microsecond)
	st.Dispatched = r.clampedFloat(maxMetricValue)
	addr := r.addr()
	n.Addr = netip.AddrPortFrom(addr, r.u16())
	n.Name = p.readString(r)
	n.Zone = p.readString(r)
	rest := *r // a copy, so that an error here does not fail the beat
	if flags&stateReasonBit != 0 && len(n.Name) <= maxNameWithStateReason {
		by, reason := p.readString(&rest), p.readString(&rest)
		n.By, n.Why = by[:min(len(by), node.MaxWhy)], reason[:min(len(reason), node.MaxWhy)]
	}
	for mark := range slices.Chunk(rest.readBytes(4*int(rest.u8())), 4) {
		n.Groups = append(n.Groups, binary.BigEndian.Uint32(mark))
	}
	switch {
	case !r.ok():
	case n.ID.IsZero():
		r.fail("node id")
	case n.Boot >= MaxCounter || n.Sequence >= MaxCounter:
		r.fail("boot or sequence")
	case !isConnectable(addr) || n.Addr.Port() == 0:
		r.fail("address")
	}
	n.Interval = min(max(n.Interval, MinInterval), MaxInterval)
	if n.State < node.Up || n.State > node.Leaving {
		n.State = node.Draining // not up, but its hops are still served
	}
	n.VersionMin = max(n.VersionMin, 1)
	n.VersionMax = max(n.VersionMax, n.VersionMin)
	st.CPUs = max(st.CPUs, 1)
	st.MemAvailable = min(st.MemAvailable, st.MemTotal)
	if len(n.Zone) > node.MaxZone {
		n.Zone = ""
	}
}

func (p *Parser) parseFarmBlock(r *reader, s *node.Service) {
	s.Farm = p.readString(r)
	s.Ready = r.u8()&readyBit != 0
	s.Why = p.readString(r)
	s.Why = s.Why[:min(len(s.Why), node.MaxWhy)]
	s.Slots, s.Mu, s.Average = r.clampedFloat(maxMetricValue), r.clampedFloat(maxMetricValue), r.clampedFloat(maxMetricValue)
	s.Arrivals, s.Completions = r.clampedFloat(maxMetricValue), r.clampedFloat(maxMetricValue)
	s.Errors, s.Refusals = r.clampedFloat(maxMetricValue), r.clampedFloat(maxMetricValue)
	s.Workers, s.Busy, s.InFlight = r.count(), r.count(), r.count()
	s.Served = r.u64()
	s.ServeTime = r.duration(time.Microsecond)
	s.Weight, s.LoadDetail = r.weight(), node.LoadDetail{}
}

// readString reads a length-prefixed string and interns it.
func (p *Parser) readString(r *reader) string {
	b := r.readBytes(int(r.u8()))
	if s, ok := p.interned[string(b)]; ok {
		return s
	}
	if len(p.interned) >= maxInternedStrings {
		clear(p.interned) // probably fake names; the real ones return within a second
	}
	s := string(b)
	p.interned[s] = s
	return s
}

// reader consumes values from b. The first error is sticky, and later reads return zero values.
type reader struct {
	b       []byte
	failure malformedError
}

func (r *reader) ok() bool { return r.failure == "" }

func (r *reader) fail(reason malformedError) {
	if r.ok() {
		r.b, r.failure = nil, reason
	}
}

// inheritError copies a nested block's error to r.
func (r *reader) inheritError(block *reader) {
	if !block.ok() {
		r.fail(block.failure)
	}
}

func (r *reader) err() error {
	if r.ok() {
		return nil
	}
	return r.failure
}

func (r *reader) readBytes(n int) []byte {
	if n > len(r.b) {
		r.fail("truncated")
		return nil
	}
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}

// readBlock reads a block with a two-byte length prefix.
func (r *reader) readBlock() reader {
	b := r.readBytes(int(r.u16()))
	return reader{b: b, failure: r.failure}
}

func (r *reader) u8() uint8 {
	if b := r.readBytes(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *reader) u16() uint16 {
	if b := r.readBytes(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (r *reader) u32() uint32 {
	if b := r.readBytes(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (r *reader) u64() uint64 {
	if b := r.readBytes(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func (r *reader) float() float64 { return math.Float64frombits(r.u64()) }

// clampedFloat reads a float64 and clamps it to [0, limit].
func (r *reader) clampedFloat(limit float64) float64 {
	if f := r.float(); f > 0 { // also false for NaN
		return min(f, limit)
	}
	return 0
}

func (r *reader) count() int { return int(min(r.u32(), maxCount)) }

func (r *reader) duration(unit time.Duration) time.Duration {
	return time.Duration(r.u32()) * unit
}

func (r *reader) addr() netip.Addr {
	switch r.u8() {
	case 4:
		if b := r.readBytes(4); b != nil {
			return netip.AddrFrom4([4]byte(b))
		}
	case 16:
		if b := r.readBytes(16); b != nil {
			return netip.AddrFrom16([16]byte(b))
		}
	default:
		r.fail("address length")
	}
	return netip.Addr{}
}
