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

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/listeners"
	"backhand/gossip/node"
	"backhand/status/athena"
)

// Bounds of those who ask at [athena]. Programs on the inside network, which send little.
const (
	maxConnsPerListener = 1024             // at each address at a time; more are closed at once
	maxHeaderBytes      = 64 << 10         // bytes of a request's head: 16 updates in one query
	readTimeout         = 10 * time.Second // for a request, its body included
	writeTimeout        = 30 * time.Second // from there to the answer's last byte
	idleTimeout         = time.Minute      // for which a connection waits for the next request
	shutdownTimeout     = 5 * time.Second  // for which a listener that goes waits for requests under way
)

// Servers is the part at whose ports programs ask the engine.
type Servers struct {
	component.Base
	Engine *Engine
	Ports  *listeners.Ports
	Log    *slog.Logger

	handler    atomic.Pointer[http.Handler]
	counts     athena.Counts // of all handlers
	retired    atomic.Bool
	byListener map[net.Listener]*server
}

// server is one of the listeners.
type server struct {
	port  *listeners.Port
	http  *http.Server
	conns atomic.Int64
}

// Prepare makes the handler of a file: its addresses and its tokens count from the same moment.
func (ss *Servers) Prepare(_, cfg *config.Config) (component.Change, error) {
	conf := athena.Config{
		Path: cfg.Athena.Path, Engine: ss.Engine, Allow: accessFilter(&cfg.Athena), Log: ss.Log, Now: time.Now, Counts: &ss.counts,
		Tokens: apiTokens(cfg),
	}
	if cfg.Athena.Mirrored {
		conf.Mirror = func(by string, updates []node.Said) (int, []string, error) {
			return ss.Engine.agent.Store.Mirror(by, updates, time.Now())
		}
	}
	return component.Change{Commit: func(g *component.Group) {
		h := athena.New(conf)
		ss.handler.Store(&h) // first: a listener that begins shall not answer by the tokens of before
		ss.syncListeners(g)
	}}, nil
}

// Mend answers at ports that were opened anew.
func (ss *Servers) Repair(g *component.Group) { ss.syncListeners(g) }

// Drain closes the ports, and waits a moment for the requests under way.
func (ss *Servers) Drain(ctx context.Context) {
	var wg sync.WaitGroup
	for _, s := range ss.byListener {
		wg.Go(func() { s.shutdown(ctx) })
	}
	wg.Wait()
}

// apiTokens returns the tokens of a file as the interface knows them.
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

// accessFilter says who may use which part of the interface.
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

// trackConn bounds the connections.
func (s *server) trackConn(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		if s.conns.Add(1) > maxConnsPerListener {
			_ = conn.Close() // its goroutine finds out
		}
	case http.StateClosed, http.StateHijacked:
		s.conns.Add(-1)
	}
}

// syncListeners goes on with the ports that there are now.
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

// serve starts a listener.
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

// shutdown ends a listener, and waits a moment for the requests under way.
func (s *server) shutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	if s.http.Shutdown(ctx) != nil {
		_ = s.http.Close()
	}
}
