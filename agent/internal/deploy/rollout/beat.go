package rollout

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
)

// Step is the stage of a host's deployment. The values are sent in beats and stored on disk.
type Step uint8

// The steps, in the order of a deployment.
const (
	Idle        Step = iota
	Choosing         // reads the tickets of the other members
	Waiting          // has a ticket
	Draining         // receives only sticky sessions and requests for its version
	Stopping         // also announces its origins as down, which stops all requests
	Finishing        // waits for the requests in flight
	Stopped          // the program may start
	Running          // the program has started
	Checking         // waits for health checks
	Introducing      // like Draining, until all fronts know the new version
	Returning        // is up, but keeps the turn until fronts use it
	Failed           // stays out until an operator acts
)

// String describes the step for operators.
func (s Step) String() string {
	switch s {
	case Idle:
		return "done"
	case Choosing, Waiting:
		return "waiting for its turn"
	case Draining, Stopping, Finishing, Stopped:
		return "draining"
	case Running:
		return "running the command"
	case Checking:
		return "checking health"
	case Introducing, Returning:
		return "returning to service"
	case Failed:
		return "failed"
	}
	return "deploying"
}

// IsQueued reports whether the host is waiting for its turn.
func (s Step) IsQueued() bool { return s == Choosing || s == Waiting }

// HasTurn reports whether the host has a turn. Steps of later versions count as a turn.
func (s Step) HasTurn() bool { return s >= Draining && s != Failed }

// Drains reports whether the host announces that it is draining.
func (s Step) Drains() bool { return s >= Draining && s != Returning }

// Withdraws reports whether the host announces its origins as down.
func (s Step) Withdraws() bool { return (s >= Stopping && s <= Checking) || s == Failed }

// IsBeforeProgram reports whether a deployment is in progress and has not started its program.
func (s Step) IsBeforeProgram() bool { return s >= Choosing && s <= Stopped }

// IsInstalling reports whether the program has started, and the new release gets no clients yet.
func (s Step) IsInstalling() bool { return s >= Running && s <= Introducing }

// Beat is the part of a node's beat that this package reads and writes. Its encoding is one byte
// for the step, three numbers, one byte that counts the acknowledgments, and one number for each.
// Numbers have 8 bytes and are big-endian.
//
// An optional trailer follows: a byte of flags, a byte that counts the reports, the number
// HomePages.Failing, the reports, the two texts of Stall, each after a byte with its length, and a
// byte that counts the deployments, with their encodings. Readers ignore any further bytes.
type Beat struct {
	// Deployment is the summary at the beginning, with only Step, Ticket, Token and Failure. See
	// NewBeat and Beat.For.
	Deployment
	All  []Deployment
	Acks []uint64 // tokens of other nodes; at most MaxAcks

	WantsDrain bool // the token belongs to an inquiry
	Rebooting  bool // the host is drained for a reboot, or has not returned from it
	HomePages  HomePages
	Reports    []Report // a token that is acknowledged without a report has an empty one
	Stall      Delay    // why the deployment makes no progress; untrusted; omitted if it is too long
}

// HomePages says whether the applications without a health check answer. Members request their home
// pages only while one of them is about to leave.
type HomePages struct {
	Pending bool   // there is no result yet
	Failing uint64 // one bit for each of the host's farms
}

// The flags in the trailer.
const (
	flagWantsDrain = 1 << iota
	flagHomePagesPending
	flagRebooting
)

// IsAboutToLeave reports whether the host is waiting to run its program or to be drained.
func (b Beat) IsAboutToLeave() bool { return b.Step.IsBeforeProgram() || b.WantsDrain }

// Report holds an agent's observations about the host that has announced a token. Its fields are
// encoded in this order.
type Report struct {
	Token     uint64
	Objection Objection
	Farm      uint8  // to which the objection applies, as an index into the host's farms
	Member    uint32 // the HashID of the member whose release is bad, or Undecided
	Tunnels   uint32 // the agent's WebSockets to an announcing host that is Finishing
}

// HashID abbreviates a node ID for a [Report].
func HashID(id string) uint32 { return crc32.ChecksumIEEE([]byte(id)) }

func (r Report) isEmpty() bool { return r == Report{Token: r.Token} }

// MaxAcks is the number of tokens that one beat acknowledges. More are spread over several beats.
const MaxAcks = 64

const (
	beatHeaderSize    = 1 + 3*8 + 1
	trailerHeaderSize = 1 + 1 + 8
	reportSize        = 8 + 1 + 1 + 4 + 4
	maxBeatSize       = 576 // the limit of package wire
	emptyStallSize    = 2
)

// deploymentsSize returns the size of the encoding of b.All.
func (b *Beat) deploymentsSize() int {
	if len(b.All) == 0 {
		return 0
	}
	return 1 + len(b.All)*deploymentSize
}

// MayPrecede reports whether the queued host with this deployment and ID may take its turn before
// another queued host. A host that is choosing has no ticket yet.
func (d Deployment) MayPrecede(id string, other Deployment, otherID string) bool {
	return cmp.Or(cmp.Compare(d.Ticket, other.Ticket), cmp.Compare(id, otherID)) < 0
}

// Encode returns the encoding of b, which is empty if there is nothing to announce.
func (b Beat) Encode() []byte {
	hasTrailer := b.WantsDrain || b.Rebooting || b.HomePages != HomePages{} || len(b.Reports) > 0 || b.Stall != Delay{} ||
		len(b.All) > 0
	if b.Step == Idle && b.Ticket|b.Token|b.Failure == 0 && len(b.Acks) == 0 && !hasTrailer {
		return nil
	}
	be := binary.BigEndian
	out := append(make([]byte, 0, beatHeaderSize+8*len(b.Acks)), byte(b.Step))
	out = be.AppendUint64(be.AppendUint64(be.AppendUint64(out, b.Ticket), b.Token), b.Failure)
	out = append(out, byte(len(b.Acks)))
	for _, token := range b.Acks {
		out = be.AppendUint64(out, token)
	}
	if hasTrailer {
		return b.appendTrailer(out)
	}
	return out
}

func (b *Beat) appendTrailer(out []byte) []byte {
	be := binary.BigEndian
	flags := bitIf(b.WantsDrain, flagWantsDrain) | bitIf(b.HomePages.Pending, flagHomePagesPending) |
		bitIf(b.Rebooting, flagRebooting)
	out = be.AppendUint64(append(out, flags, byte(len(b.Reports))), b.HomePages.Failing)
	for _, r := range b.Reports {
		out = append(be.AppendUint64(out, r.Token), byte(r.Objection), r.Farm)
		out = be.AppendUint32(be.AppendUint32(out, r.Member), r.Tunnels)
	}
	withStall := out
	for _, text := range []string{b.Stall.Cause, b.Stall.Remedy} {
		text = text[:min(len(text), math.MaxUint8)]
		withStall = append(append(withStall, byte(len(text))), text...)
	}
	switch {
	case len(withStall)+b.deploymentsSize() <= maxBeatSize:
		out = withStall
	case len(b.All) > 0:
		out = append(out, make([]byte, emptyStallSize)...)
	}
	if len(b.All) > 0 {
		out = append(out, byte(len(b.All)))
	}
	for i := range b.All {
		out = b.All[i].append(out)
	}
	return out
}

// ParseBeat decodes a beat. A truncated one counts as a turn, which is the safe reading.
func ParseBeat(data []byte) Beat {
	switch {
	case len(data) == 0:
		return Beat{}
	case len(data) < beatHeaderSize:
		return Beat{Step: Failed + 1}
	}
	be := binary.BigEndian
	b := Beat{
		Step: Step(data[0]), Ticket: be.Uint64(data[1:]), Token: be.Uint64(data[9:]),
		Failure: be.Uint64(data[17:]),
	}
	count, rest := int(data[beatHeaderSize-1]), data[beatHeaderSize:min(len(data), maxBeatSize)]
	for i := range min(count, len(rest)/8, MaxAcks) {
		b.Acks = append(b.Acks, be.Uint64(rest[8*i:]))
	}
	if len(rest) >= 8*count+trailerHeaderSize {
		b.parseTrailer(rest[8*count:])
	}
	return b
}

func (b *Beat) parseTrailer(data []byte) {
	be, count := binary.BigEndian, data[1]
	b.HomePages = HomePages{data[0]&flagHomePagesPending != 0, be.Uint64(data[2:])}
	b.Rebooting = data[0]&flagRebooting != 0
	b.WantsDrain, data = data[0]&flagWantsDrain != 0, data[trailerHeaderSize:]
	for range count {
		if len(data) < reportSize {
			return
		}
		b.Reports = append(b.Reports, Report{
			Token: be.Uint64(data), Objection: Objection(data[8]), Farm: data[9],
			Member: be.Uint32(data[10:]), Tunnels: be.Uint32(data[14:]),
		})
		data = data[reportSize:]
	}
	var texts [2]string
	for i := range texts {
		if len(data) == 0 || len(data) <= int(data[0]) {
			return
		}
		end := 1 + int(data[0])
		texts[i], data = string(data[1:end]), data[end:]
	}
	b.Stall = Delay{texts[0], texts[1]}
	if len(data) == 0 {
		return
	}
	count, data = data[0], data[1:]
	for i := range min(int(count), len(data)/deploymentSize, maxAnnounced) {
		b.All = append(b.All, parseDeployment(data[i*deploymentSize:]))
	}
}

// Reply is an agent's response to the token of another host.
type Reply struct {
	Report
	Acked  bool // the host's step is in effect for this agent's requests
	Queued bool // the host is waiting for its turn
}

// AddReplies adds the replies that fit into the beat with the given sequence number. Those to hosts
// that have a turn come first, and the others share the remaining space in rotation.
func (b *Beat) AddReplies(all []Reply, sequence uint64) {
	replySize := 8
	if slices.ContainsFunc(all, func(r Reply) bool { return !r.isEmpty() }) {
		replySize += reportSize
	}
	free := maxBeatSize - beatHeaderSize - trailerHeaderSize - emptyStallSize - b.deploymentsSize()
	room := min(free/replySize, MaxAcks)
	for _, queued := range []bool{false, true} {
		replies := slices.DeleteFunc(slices.Clone(all), func(r Reply) bool { return r.Queued != queued })
		if len(replies) > room {
			start := sequence * uint64(room) % uint64(len(replies))
			replies = slices.Concat(replies[start:], replies[:start])[:room]
		}
		room -= len(replies)
		for _, r := range replies {
			if r.Acked {
				b.Acks = append(b.Acks, r.Token)
			}
			if !r.isEmpty() {
				b.Reports = append(b.Reports, r.Report)
			}
		}
	}
}
