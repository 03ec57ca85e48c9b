package agent

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/upgrade"
	"backhand/gossip/finding"
	"backhand/gossip/wire"
	"backhand/status"
)

const (
	handoverRates = "rates"
)

// The counts of rate limits are a version 1 note of package farm with a single record, of a type
// that package farm and released agents skip. A two-byte length and the proxy's note follow.
var rateNoteHeader = []byte{1, 48}

func isRateNote(b []byte) bool { return bytes.HasPrefix(b, rateNoteHeader) }

func appendRateNote(b, counts []byte) []byte {
	return append(binary.BigEndian.AppendUint16(append(b, rateNoteHeader...), uint16(len(counts))), counts...)
}

func (a *Agent) receiveRates(note []byte) error {
	record := note[len(rateNoteHeader):]
	if len(record) < 2 || int(binary.BigEndian.Uint16(record)) > len(record)-2 {
		return errors.New("truncated rate limit counts")
	}
	return a.handler.ReceiveRates(record[2:][:binary.BigEndian.Uint16(record)], &ratePeers{agent: a})
}

// ratePeers implements proxy.RatePeers with gossip notes.
type ratePeers struct {
	agent  *Agent
	errLog component.ErrorLog
}

func (p *ratePeers) SendingKey() uint8       { return p.agent.keys.ring.Load().Sealing() }
func (p *ratePeers) Secret(key uint8) []byte { return p.agent.keys.ring.Load().ChannelKey(key) }

func (p *ratePeers) Send(note []byte) (datagrams int) {
	a := p.agent
	p.errLog.Record(a.log, "cannot send rate limit counts to the other agents", a.gossip.Tell(appendRateNote(nil, note)))
	_, datagrams = a.gossip.Audience()
	return datagrams
}

// rateSharer is the component that passes the counts of rate limits to the other agents, and to the
// new process of an upgrade.
type rateSharer struct {
	component.Base
	agent     *Agent
	inherited []byte
}

func (s *rateSharer) HandOver(e *upgrade.Handover) (resume func()) {
	e.Put(handoverRates, s.agent.handler.SaveRates())
	return nil
}

func (s *rateSharer) TakeOver(e *upgrade.Handover) { e.Get(handoverRates, &s.inherited) }

func (s *rateSharer) Prepare(_, _ *config.Config) (component.Change, error) {
	if s.inherited != nil {
		if err := s.agent.handler.RestoreRates(s.inherited); err != nil {
			s.agent.log.Warn("rate limits start without the counts of the previous process", "err", err)
		}
		s.inherited = nil
	}
	return component.Change{}, nil
}

func (s *rateSharer) Run(ctx context.Context) {
	s.agent.handler.SendRates(ctx, &ratePeers{agent: s.agent})
}

func (s *rateSharer) AddStatus(info *status.Info, _ time.Time) {
	a := s.agent
	if a.keys.ring.Load().Mode() != wire.Enforce && !a.opt.Announce &&
		slices.ContainsFunc(a.config.Load().Route, func(r config.Route) bool { return r.RateShared }) {
		info.Findings = append(info.Findings, newFinding(finding.Rate,
			`limits with rate_scope = "cluster" count on each agent separately, because keys are not enforced`,
			`set gossip.keys with key_mode = "enforce"`))
	}
}
