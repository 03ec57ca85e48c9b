// Package ratesharing passes the counts of rate limits to the other agents, and to the new process
// of an upgrade.
package ratesharing

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/wire"
	"backhand/proxy"
	"backhand/status"
)

const handoverKey = "rates"

// Sharer is the component that sends and receives the counts.
type Sharer struct {
	component.Base
	Announce bool // the agent accepts no clients
	Gossip   *gossip.Gossiper
	Log      *slog.Logger
	Config   func() *config.Config
	Handler  func() *proxy.Proxy
	Keys     func() *wire.Keyring

	inherited []byte
}

// The counts of rate limits are a version 1 note of package farmstore with a single record, of a type
// that package farmstore skips. A two-byte length and the proxy's note follow.
var noteHeader = []byte{1, 48}

// IsNote reports whether a gossip note holds counts.
func IsNote(b []byte) bool { return bytes.HasPrefix(b, noteHeader) }

func appendNote(b, counts []byte) []byte {
	return append(binary.BigEndian.AppendUint16(append(b, noteHeader...), uint16(len(counts))), counts...)
}

// Receive handles a note for which [IsNote] is true.
func (s *Sharer) Receive(note []byte) error {
	record := note[len(noteHeader):]
	if len(record) < 2 || int(binary.BigEndian.Uint16(record)) > len(record)-2 {
		return errors.New("truncated rate limit counts")
	}
	return s.Handler().ReceiveRates(record[2:][:binary.BigEndian.Uint16(record)], &peers{sharer: s})
}

// peers implements proxy.RatePeers with gossip notes.
type peers struct {
	sharer *Sharer
	errLog component.ErrorLog
}

func (p *peers) SendingKey() uint8       { return p.sharer.Keys().Sealing() }
func (p *peers) Secret(key uint8) []byte { return p.sharer.Keys().ChannelKey(key) }

func (p *peers) Send(note []byte) (datagrams int) {
	s := p.sharer
	p.errLog.Record(s.Log, "cannot send rate limit counts to the other agents", s.Gossip.SendNote(appendNote(nil, note)))
	_, datagrams = s.Gossip.Audience()
	return datagrams
}

// HandOver implements [component.Component].
func (s *Sharer) HandOver(e *upgrade.Handover) (resume func()) {
	e.Put(handoverKey, s.Handler().SaveRates())
	return nil
}

// TakeOver implements [component.Component].
func (s *Sharer) TakeOver(e *upgrade.Handover) { e.Get(handoverKey, &s.inherited) }

// Prepare implements [component.Component].
func (s *Sharer) Prepare(_, _ *config.Config) (component.Change, error) {
	if s.inherited != nil {
		if err := s.Handler().RestoreRates(s.inherited); err != nil {
			s.Log.Warn("rate limits start without the counts of the previous process", "err", err)
		}
		s.inherited = nil
	}
	return component.Change{}, nil
}

// Run implements [component.Component].
func (s *Sharer) Run(ctx context.Context) {
	s.Handler().SendRates(ctx, &peers{sharer: s})
}

// AddStatus implements [component.Component].
func (s *Sharer) AddStatus(info *status.Info, _ time.Time) {
	if s.Keys().Mode() != wire.Enforce && !s.Announce &&
		slices.ContainsFunc(s.Config().Route, func(r config.Route) bool { return r.RateShared }) {
		info.Findings = append(info.Findings, finding.New(finding.Rate,
			`limits with rate_scope = "cluster" count on each agent separately, because keys are not enforced`,
			`set gossip.keys with key_mode = "enforce"`, time.Time{}))
	}
}
