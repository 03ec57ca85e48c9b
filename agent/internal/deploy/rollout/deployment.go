package rollout

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// Deployment is the announced state of one deployment. A host has one for all of its farms, and one
// for each farm that it deploys separately.
//
// Its encoding has the scope, a byte each for the step, the verdict and the flags, and then Ticket,
// Token, Failure, Round, Wanted and eight unused bytes.
type Deployment struct {
	Scope   uint32 // the HashID of its farm, or 0 for all farms
	Step    Step
	Ticket  uint64 // the place in the queue; kept during the turn
	Token   uint64 // to be acknowledged; 0 if there is none
	Failure uint64 // identifies the last failure, even after its repair; 0 if none

	InPlace  bool // the host stays in service
	StandsIn bool // see Record

	// The fields below are set while the verdict is Pending or Bad, and otherwise during Probation.
	Verdict       Verdict
	HasOwnVersion bool   // the program has changed the version, so that identifies the release
	ServesMost    bool   // the release is Bad, but the other members are no better, and may deploy
	IsSlow        bool   // see Judgment
	Round         uint32 // identifies the trial
	Needs
}

const (
	deploymentSize = 4 + 3 + 3*8 + 4 + 2*8
	// maxAnnounced limits the deployments in a beat. It leaves room for eight reports.
	maxAnnounced = 6
	// MaxActive is the number of farms that a host can deploy at once.
	MaxActive = 4
)

const (
	flagInPlace = 1 << iota
	_           // until 1.10
	flagHoldsTurn
	flagHasOwnVersion
	_ // until 1.10
	flagSlow
	flagServesMost
	flagStandsIn
)

func bitIf(isSet bool, bit byte) byte {
	if isSet {
		return bit
	}
	return 0
}

func (d *Deployment) append(out []byte) []byte {
	be := binary.BigEndian
	flags := bitIf(d.InPlace, flagInPlace) | bitIf(d.ServesMost, flagServesMost) | bitIf(d.IsSlow, flagSlow) |
		bitIf(d.HoldsTurn, flagHoldsTurn) | bitIf(d.HasOwnVersion, flagHasOwnVersion) | bitIf(d.StandsIn, flagStandsIn)
	out = append(be.AppendUint32(out, d.Scope), byte(d.Step), byte(d.Verdict), flags)
	out = be.AppendUint64(be.AppendUint64(be.AppendUint64(out, d.Ticket), d.Token), d.Failure)
	return be.AppendUint64(be.AppendUint64(be.AppendUint32(out, d.Round), d.Wanted), 0)
}

func parseDeployment(data []byte) Deployment {
	be, flags := binary.BigEndian, data[6]
	return Deployment{
		Scope: be.Uint32(data), Step: Step(data[4]), Verdict: Verdict(data[5]),
		InPlace: flags&flagInPlace != 0, StandsIn: flags&flagStandsIn != 0, IsSlow: flags&flagSlow != 0,
		HasOwnVersion: flags&flagHasOwnVersion != 0, ServesMost: flags&flagServesMost != 0,
		Ticket: be.Uint64(data[7:]), Token: be.Uint64(data[15:]), Failure: be.Uint64(data[23:]),
		Round:     be.Uint32(data[31:]),
		HoldsTurn: flags&flagHoldsTurn != 0, Wanted: be.Uint64(data[35:]),
	}
}

// ScopeOf returns the Scope for deploying a farm, or all farms if farm is "".
func ScopeOf(farm string) uint32 { return HashID(farm) }

// Covers reports whether the deployment applies to the farm, if its host serves that.
func (d Deployment) Covers(farm string) bool { return d.Scope == 0 || d.Scope == ScopeOf(farm) }

// Drains reports whether the host is out of service in the deployment's farms, except for sticky
// sessions.
func (d Deployment) Drains() bool { return d.Step.Drains() && !d.InPlace }

// IsActive reports whether the deployment is in progress, or its release is still being judged.
func (d Deployment) IsActive() bool {
	return (d.Step != Idle && d.Step != Failed) || d.Verdict == Pending
}

// compareUrgency puts first the deployment that restricts other hosts most.
func compareUrgency(a, b Deployment) int {
	rank := func(d Deployment) int {
		return slices.Index([]bool{
			d.Step.HasTurn(), d.Step == Waiting, d.Step == Choosing, d.Step == Failed,
			d.Verdict == Bad, d.Verdict == Pending, true,
		}, true)
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Ticket, b.Ticket), cmp.Compare(a.Scope, b.Scope))
}

// NewBeat returns the beat that announces a host's deployments.
//
// Agents before 1.6 see only the most urgent one, and take it for a deployment of all farms. The
// others get no acknowledgments from such agents, and so wait until they are the most urgent.
func NewBeat(all []Deployment, wantsDrain bool) Beat {
	b := Beat{WantsDrain: wantsDrain}
	for _, d := range slices.SortedFunc(slices.Values(all), compareUrgency) {
		if d != (Deployment{Scope: d.Scope}) && len(b.All) < maxAnnounced {
			b.All = append(b.All, d)
		}
	}
	if len(b.All) > 0 {
		b.Step = b.All[0].Step
		b.Ticket = b.All[0].Ticket
		b.Token = b.All[0].Token
	}
	for _, d := range all {
		b.Failure ^= d.Failure
		if wantsDrain && d.Scope == 0 {
			b.Token = d.Token
		}
	}
	return b
}

// Deployments returns the host's deployments, the most urgent first.
func (b Beat) Deployments() []Deployment {
	if b.All == nil && b.Deployment != (Deployment{}) { // the encoding ends before the list
		return []Deployment{b.Deployment}
	}
	return b.All
}

// For returns the beat without the deployments that apply to none of the farms, and with the most
// urgent of the others as its Deployment.
func (b Beat) For(farms ...string) Beat {
	if b.All == nil {
		return b
	}
	b.All = slices.DeleteFunc(slices.Clone(b.All), func(d Deployment) bool {
		return d.Scope != 0 && !slices.ContainsFunc(farms, d.Covers)
	})
	b.Deployment = Deployment{}
	if len(b.All) > 0 {
		b.Deployment = b.All[0]
	}
	return b
}
