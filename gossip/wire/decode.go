package wire

import (
	"encoding/binary"
	"math"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
)

// Beat is one part of an announcement.
type Beat struct {
	// Node is what was announced, and by which key that is proved. Heard and From are not set: they belong to who heard it.
	// Services are those of this part.
	Node  node.Node
	Part  uint8 // from 1
	Parts uint8 // of this sequence, at most MaxParts
}

// Parser reads the beats and notes of one cluster. It remembers names, so that reading what is heard every second allocates
// nothing. It may be used by one goroutine at a time.
type Parser struct {
	cluster        Hash
	interned       map[string]string
	plaintext      [MaxDatagram]byte // body of what was read last, if it was sealed
	associatedData []byte            // what is authenticated with it
}

// maxInternedStrings bounds what a parser remembers: names enough for thousands of nodes, and no more than a few MiB of them.
const maxInternedStrings = 16384

// NewParser returns a parser for the beats and notes of the cluster with that hash.
func NewParser(cluster Hash) *Parser {
	return &Parser{cluster: cluster, interned: map[string]string{}}
}

// Parse reads one datagram into beat, whose former content it overwrites; the memory of Services, of what was Pushed of them,
// of Labels, Traffic, Access and Keys is used again. It keeps no reference to b, and does not change it. Of a sealed beat nothing but the
// header is looked at before it is opened, which takes the key that the header names; in mode [Enforce] no body of one that is
// not sealed is looked at. After an error, which matches one of the Err variables, the content of beat means nothing.
//
// It refuses a beat that does not say who sends it, when, and where he is reached, and one whose blocks do not fit into each
// other. All else that is malformed, or more than this version knows, costs only itself: see Growth in the package's doc.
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

// extractBody checks the header, and returns it and the body, opened if it was sealed: then with the number of the key, else 0.
func (p *Parser) extractBody(b []byte, keys *Keyring) (header, body []byte, key uint8, err error) {
	if header, body, err = cutHeader(b, p.cluster); err != nil {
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

// parseBody reads what is behind the header, of a beat that was sealed with the key of that number; 0: that was not sealed.
func (p *Parser) parseBody(b []byte, key uint8, beat *Beat) error {
	r := reader{b: b}
	beat.Part, beat.Parts = r.u8(), r.u8()
	if r.ok() && (beat.Part == 0 || beat.Part > beat.Parts || beat.Part > MaxParts) {
		r.fail("part number")
	}
	beat.Parts = min(beat.Parts, MaxParts) // those beyond are not taken
	services, labels, keys := beat.Node.Services[:0], beat.Node.Labels[:0], beat.Node.Keys[:0]
	beat.Node = node.Node{Traffic: beat.Node.Traffic[:0], Access: beat.Node.Access[:0]}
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
		if p.parseFarmBlock(&block, s); !block.ok() || len(s.Farm) > node.MaxFarm || containsFarm(services[:len(services)-1], s.Farm) {
			s.Farm = ""
		}
		hasInvalidFarm = hasInvalidFarm || s.Farm == ""
	}
	beat.Node.Services, beat.Node.Labels, beat.Node.Keys, beat.Node.Key = services, labels, keys, key
	p.parseExtensions(&r, beat)
	if hasInvalidFarm { // only now: statistics go by the places of the farms
		beat.Node.Services = slices.DeleteFunc(services, func(s node.Service) bool { return s.Farm == "" })
	}
	return r.err()
}

// parseExtensions reads those that it knows and skips the others. One that is there again, or in a part where it does not belong,
// is skipped, too; and what is malformed in one costs at most the rest of it.
func (p *Parser) parseExtensions(r *reader, beat *Beat) {
	if !r.ok() {
		return
	}
	var seen [extAccess + 1]bool
	for rest := (reader{b: r.b}); len(rest.b) > 0; {
		kind, block := rest.u8(), rest.readBlock()
		if !block.ok() || int(kind) >= len(seen) || seen[kind] {
			continue
		}
		seen[kind] = kind != extTraffic // which is there once for each farm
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
		case kind == extPushedStats:
			p.parsePushedStats(&block, beat.Node.Services)
		}
	}
}

func (p *Parser) parseNodeBlock(r *reader, n *node.Node) {
	copy(n.ID[:], r.readBytes(len(n.ID)))
	n.Boot, n.Sequence = r.u64(), r.u64()
	n.SampleAge, n.Interval = r.duration(time.Millisecond), r.duration(time.Millisecond)
	n.State, n.VersionMin, n.VersionMax = node.State(r.u8()), r.u8(), r.u8()
	flags := r.u8()
	n.TLS, n.Direct, n.ACME = flags&tlsBit != 0, flags&directBit != 0, flags&acmeBit != 0
	n.Counts = flags&reportsTrafficBit != 0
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
	if flags&stateReasonBit != 0 && len(n.Name) <= maxNameWithStateReason {
		rest := *r // a mistake in them costs only themselves
		by, reason := p.readString(&rest), p.readString(&rest)
		n.By, n.Why = by[:min(len(by), node.MaxWhy)], reason[:min(len(reason), node.MaxWhy)]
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
		n.State = node.Draining // whatever it is, up it is not; and its hops are served until we know better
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

// readString reads a readString, and returns the string that was made when the same bytes were read before.
func (p *Parser) readString(r *reader) string {
	b := r.readBytes(int(r.u8()))
	if s, ok := p.interned[string(b)]; ok {
		return s
	}
	if len(p.interned) >= maxInternedStrings {
		clear(p.interned) // names made up by somebody; those that are real come again in a second
	}
	s := string(b)
	p.interned[s] = s
	return s
}

// reader takes values off the front of b. The first mistake sticks, and all values after it are zero.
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

// inheritError takes over the mistake of a block.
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

// readBlock takes what is preceded by two bytes of length.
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

// clampedFloat reads a number, and brings it into the bounds 0 and most.
func (r *reader) clampedFloat(limit float64) float64 {
	if f := r.float(); f > 0 { // nor is NaN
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
