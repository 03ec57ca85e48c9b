// Package mirror replicates pushed farm and physical state to Athena API servers outside the gossip
// cluster, such as a standby at another site. It is configured in [[mirror]].
//
// It sends the full state over HTTP at startup, after each failure and every five minutes, and
// changes every few seconds. Any agent mirrors states, but only the agent that received a statistic
// mirrors it, so every agent that receives pushes needs the [[mirror]] table.
package mirror

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/agent/internal/interop/farmstore"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/dnscache"
	"backhand/gossip/node"
	"backhand/status"
)

// Set is the component that runs a mirror for each target.
type Set struct {
	component.Base
	Store    *farmstore.Store
	DNSCache *dnscache.Cache
	TLS      func(config.Identity) *tls.Config // builds the client TLS configuration
	Log      *slog.Logger

	mirrors atomic.Pointer[[]*mirror]
}

// Prepare cannot fail, since unreachable targets are retried.
func (set *Set) Prepare(_, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(g *component.Group) { set.applyConfig(g, cfg.Mirror) }}, nil
}

// applyConfig starts and stops mirrors to match confs. Retained targets get a full sync, because
// the configured farms may have changed.
func (set *Set) applyConfig(g *component.Group, confs []config.Mirror) {
	old := set.list()
	all := make([]*mirror, 0, len(confs))
	for _, conf := range confs {
		if conf.Closed {
			continue
		}
		if k := slices.IndexFunc(old, func(m *mirror) bool { return m.hasConfig(&conf) }); k >= 0 {
			old[k].requestFullSync()
			all = append(all, old[k])
			continue
		}
		target := set.newTarget(conf)
		m := &mirror{
			conf: conf, target: target, closeIdleConns: target.Client.CloseIdleConnections, store: set.Store,
			log: set.Log.With("engine", conf.To.String()),
		}
		m.cancel = g.Go(m.run)
		all = append(all, m)
	}
	for _, m := range old {
		if !slices.Contains(all, m) {
			m.cancel()
		}
	}
	set.mirrors.Store(&all)
}

// SendOnce sends state to a target, which need not be in the set.
func (set *Set) SendOnce(ctx context.Context, conf config.Mirror, updates []node.MirroredState) (athena.MirrorResult, error) {
	if conf.Closed {
		return athena.MirrorResult{}, errors.New("cannot read the mirror's token_file: correct the path, " +
			"or make the file readable by the agent's user")
	}
	target := set.newTarget(conf)
	defer target.Client.CloseIdleConnections()
	return target.Send(ctx, updates)
}

func (set *Set) newTarget(conf config.Mirror) *athena.Target {
	return &athena.Target{URL: conf.To, Token: conf.Token, Client: &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{ // no HTTP proxy: the target is internal
			DialContext:         set.DNSCache.WrapDialer(&net.Dialer{Timeout: connectTimeout}),
			TLSClientConfig:     node.ClientTLS(set.TLS(conf.Identity), conf.To.Hostname()),
			TLSHandshakeTimeout: connectTimeout, MaxIdleConns: 1, IdleConnTimeout: idleConnTimeout,
			MaxResponseHeaderBytes: maxResponseHeaderBytes, DisableCompression: true,
		},
	}}
}

// list returns the running mirrors.
func (set *Set) list() []*mirror {
	if all := set.mirrors.Load(); all != nil {
		return *all
	}
	return nil
}

// Summaries returns a status line for each target.
func (set *Set) Summaries(now time.Time) (all []string) {
	for _, m := range set.list() {
		s := m.state()
		text := m.conf.To.String() + " was never updated"
		if !s.lastSuccess.IsZero() {
			text = fmt.Sprintf("%s was updated %.1f s ago",
				m.conf.To, max(0, now.Sub(s.lastSuccess)).Seconds())
		}
		text += fmt.Sprintf(" with %d differences and %d failures", len(s.differences), s.failures)
		if s.err != nil {
			text += ": " + s.err.Error()
		}
		all = append(all, text)
	}
	return all
}

// AddStatus adds the status and warnings of each target.
func (set *Set) AddStatus(info *status.Info, _ time.Time) {
	for _, m := range set.list() {
		s := m.state()
		info.Mirrors = append(info.Mirrors, status.Mirror{
			To: m.conf.To.String(), Updated: s.lastSuccess, Failures: s.failures, Differences: len(s.differences), Failing: s.err != nil,
		})
		if s.err != nil {
			info.Warnings = append(info.Warnings,
				fmt.Sprintf("cannot send updates to mirror target %s: %v", m.conf.To, s.err))
		}
		if n := len(s.differences); n > 0 {
			info.Warnings = append(info.Warnings,
				fmt.Sprintf("the configuration of mirror target %s differs in %d places, "+
					"for example: %s", m.conf.To, n, s.differences[0]))
		}
	}
}
