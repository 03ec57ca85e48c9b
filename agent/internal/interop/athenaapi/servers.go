package athenaapi

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/listeners"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/node"
)

// Limits for API clients, which are internal programs that send small requests.
const (
	maxConnsPerListener = 1024     // further connections are closed immediately
	maxHeaderBytes      = 64 << 10 // fits 16 updates in one query
	readTimeout         = 10 * time.Second
	writeTimeout        = 30 * time.Second
	idleTimeout         = time.Minute
	shutdownTimeout     = 5 * time.Second
)

// Servers is the component that serves the API on the configured ports.
type Servers struct {
	component.Base
	Engine *Engine
	Ports  *listeners.Ports
	Log    *slog.Logger

	handler    atomic.Pointer[http.Handler]
	counts     athena.Counts // shared across reloads
	retired    atomic.Bool
	byListener map[net.Listener]*server
}

// server serves one port.
type server struct {
	port  *listeners.Port
	http  *http.Server
	conns atomic.Int64
}

// Prepare builds the handler for cfg, so that its allowlists and tokens take effect together.
func (ss *Servers) Prepare(_, cfg *config.Config) (component.Change, error) {
	conf := athena.Config{
		Path: cfg.Athena.Path, Engine: ss.Engine, Allow: accessFilter(&cfg.Athena), Log: ss.Log, Now: time.Now, Counts: &ss.counts,
		Tokens: apiTokens(cfg),
	}
	if cfg.Athena.Mirrored {
		conf.Mirror = func(by string, updates []node.MirroredState) (int, []string, error) {
			return ss.Engine.agent.Store.Mirror(by, updates, time.Now())
		}
	}
	return component.Change{Commit: func(g *component.Group) {
		h := athena.New(conf)
		ss.handler.Store(&h) // first, so that a new listener never uses the old tokens
		ss.syncListeners(g)
	}}, nil
}

// Repair starts serving on reopened ports.
func (ss *Servers) Repair(g *component.Group) { ss.syncListeners(g) }

// Drain closes the ports and waits briefly for in-flight requests.
func (ss *Servers) Drain(ctx context.Context) {
	var wg sync.WaitGroup
	for _, s := range ss.byListener {
		wg.Go(func() { s.shutdown(ctx) })
	}
	wg.Wait()
}

// apiTokens converts the configured tokens.
func apiTokens(cfg *config.Config) (tokens []athena.Token) {
	for _, t := range cfg.Athena.Tokens {
		one := athena.Token{Name: t.Name, Hash: t.Hash}
		for p := athena.PartBalance; p <= athena.PartMirror; p++ {
			if slices.Contains(t.Parts, p.String()) {
				one.Parts = append(one.Parts, p)
			}
		}
		tokens = append(tokens, one)
	}
	return tokens
}

// accessFilter returns a function that reports whether an address may use a part of the API.
func accessFilter(c *config.Athena) func(athena.Part, netip.Addr) bool {
	return func(p athena.Part, addr netip.Addr) bool {
		allow := c.Balance
		switch p {
		case athena.PartStatus:
			allow = c.Status
		case athena.PartUpdate:
			allow = c.Update
		case athena.PartMirror:
			allow = c.Mirror
		}
		return component.ContainsAddr(allow, addr.WithZone(""))
	}
}

func (ss *Servers) newServer(p *listeners.Port) *server {
	s := &server{port: p}
	s.http = &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if ss.retired.Load() {
				w.Header().Set("Connection", "close")
			}
			(*ss.handler.Load()).ServeHTTP(w, r)
		}),
		ReadHeaderTimeout: readTimeout, ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: maxHeaderBytes, ConnState: s.trackConn, ErrorLog: slog.NewLogLogger(ss.Log.Handler(), slog.LevelDebug),
	}
	return s
}

// trackConn enforces maxConnsPerListener.
func (s *server) trackConn(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		if s.conns.Add(1) > maxConnsPerListener {
			_ = conn.Close() // its goroutine then exits
		}
	case http.StateClosed, http.StateHijacked:
		s.conns.Add(-1)
	}
}

// syncListeners starts and stops servers to match the current ports.
func (ss *Servers) syncListeners(g *component.Group) {
	next := map[net.Listener]*server{}
	for _, p := range ss.Ports.ForTable(listeners.Athena) {
		s := ss.byListener[p.Socket()]
		if s == nil {
			s = ss.newServer(p)
			ss.serve(g, s)
		}
		next[p.Socket()] = s
	}
	for sock, s := range ss.byListener {
		if next[sock] == nil {
			ss.Log.Info("stopped serving the Athena API", "address", s.port.Address())
			g.Go(s.shutdown)
		}
	}
	ss.byListener = next
}

// serve runs s in g.
func (ss *Servers) serve(g *component.Group, s *server) {
	ss.Log.Info("serving the Athena API", "address", s.port.Address(),
		"path", ss.Engine.agent.Config().Athena.Path)
	g.Go(func(ctx context.Context) {
		stop := context.AfterFunc(ctx, func() { _ = s.http.Close() })
		defer stop()
		if err := s.http.Serve(s.port.Socket()); !errors.Is(err, http.ErrServerClosed) {
			ss.Ports.ServeEnded(s.port, err)
		}
	})
}

// shutdown closes the listener and waits up to shutdownTimeout for in-flight requests.
func (s *server) shutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	if s.http.Shutdown(ctx) != nil {
		_ = s.http.Close()
	}
}

// HandOver passes this node's pushed statistics to the new process.
func (e *Engine) HandOver(h *upgrade.Handover) { h.Put("pushed", e.PushedStats(time.Now())) }

// TakeOver merges the statistics from the old process, keeping newer local values.
func (e *Engine) TakeOver(h *upgrade.Handover) {
	var stats []node.Stat
	h.Get("pushed", &stats)
	h.RecordError("pushed", e.pushed.update(stats, time.Now(), nil))
}

// HandOver implements [component.Component].
func (ss *Servers) HandOver(e *upgrade.Handover) (resume func()) {
	ss.Engine.HandOver(e)
	return nil
}

// TakeOver implements [component.Component].
func (ss *Servers) TakeOver(e *upgrade.Handover) { ss.Engine.TakeOver(e) }

// Retire stops accepting and returns once this process can receive no more updates.
func (ss *Servers) Retire(ctx context.Context) (keepRunning bool) {
	for _, s := range ss.byListener {
		s.port.StopAccepting()
	}
	ss.retired.Store(true)
	listeners.Linger(ctx, func() (open bool) {
		for _, s := range ss.byListener {
			open = open || s.conns.Load() > 0
		}
		return open
	})
	ss.Drain(ctx)
	return false
}
