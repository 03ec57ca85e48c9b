package listeners

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/finding"
)

// udpPort is the UDP side of a listener with HTTP/3. A failure never affects its TCP side.
type udpPort struct {
	*udpGroup
	server *server       // the last one that served it; may be nil
	done   chan struct{} // closed when that one has stopped
}

func (p *udpPort) isServed() bool {
	select {
	case <-p.done:
		return false
	default:
		return p.server != nil
	}
}

// syncHTTP3 opens and serves the UDP ports of the listeners with HTTP/3. It closes the others once
// no connection needs them, neither in this process nor in an old one.
func (ss *Servers) syncHTTP3(g *component.Group) {
	wanted := map[string]*server{}
	for _, s := range ss.bySocket {
		if s.port.conf.HTTP3 && !s.port.sock.paused() {
			wanted[s.port.conf.Key()] = s
		}
	}
	for key, p := range ss.udpPorts {
		if p.forgetExited() && p.own >= 0 {
			_ = p.steer() // if it fails, clients of a crashed process wait for their timeout
		}
		if wanted[key] == nil && !p.isServed() && !p.isShared() {
			p.close()
			delete(ss.udpPorts, key)
		}
	}
	for _, kind := range []*finding.Kind{finding.HTTP3, finding.UDPBuffers} {
		ss.Ports.Problems.Retain(kind, func(key string) bool { return wanted[key] != nil })
	}
	for key, s := range wanted {
		if err := ss.serveHTTP3(g, key, s); err != nil {
			ss.reportHTTP3Error(key, s, err)
			continue
		}
		ss.Ports.Problems.Resolve(finding.HTTP3, key)
	}
}

var errStillDraining = errors.New("a removed listener still has connections on the port")

// serveHTTP3 makes s serve HTTP/3, unless it does already.
func (ss *Servers) serveHTTP3(g *component.Group, key string, s *server) error {
	p := ss.udpPorts[key]
	if p == nil {
		group, err := openUDPGroup(s.port.Address())
		if err != nil {
			return err
		}
		p = ss.addUDPPort(key, group)
	}
	if p.isServed() {
		if p.server != s {
			return errStillDraining
		}
		if ss.Ports.Problems.Has(finding.UDPBuffers, key) {
			ss.reportUDPBuffers(s.port, p.growBuffers())
		}
		return nil
	}
	if err := p.claim(); err != nil {
		return err
	}
	silenceBufferWarning()
	done := make(chan struct{})
	conn := p.sockets[p.own]
	index := p.own
	address := s.port.Address()
	p.server, p.done = s, done
	ss.reportUDPBuffers(s.port, p.growBuffers())
	// With one key for all, a packet sent to another listener would reveal a connection's token.
	mac := hmac.New(sha256.New, []byte(ss.ResetSecret()))
	mac.Write([]byte(key))
	g.Go(func(context.Context) {
		defer close(done)
		if err := s.proxy.ServeHTTP3(conn, byte(index), [32]byte(mac.Sum(nil))); err != nil {
			ss.Log.Error("HTTP/3 failed; restarting it", "address", address, "err", err)
		}
	})
	ss.Log.Info("serving HTTP/3", "address", address)
	return nil
}

// silenceBufferWarning keeps quic-go from writing about small buffers to the standard logger. The
// agent reports them as a finding.
var silenceBufferWarning = sync.OnceFunc(func() { _ = os.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "true") })

func (ss *Servers) addUDPPort(key string, group *udpGroup) *udpPort {
	if ss.udpPorts == nil {
		ss.udpPorts = map[string]*udpPort{}
	}
	ss.udpPorts[key] = &udpPort{udpGroup: group}
	return ss.udpPorts[key]
}

func (ss *Servers) reportHTTP3Error(key string, s *server, err error) {
	remedy := "correct the cause, or remove listen.http3"
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		remedy = "stop the process that uses the UDP port, or remove listen.http3"
	case errors.Is(err, syscall.EACCES):
		remedy = "give the agent CAP_NET_BIND_SERVICE, which it needs even with socket activation"
	case err == errNoFreeSocket:
		remedy = "wait until an old process exits, or stop one"
	case err == errStillDraining:
		remedy = "wait until they end"
	}
	ss.Ports.Problems.Report(finding.HTTP3, key,
		fmt.Sprintf("not serving HTTP/3 on %s (retrying): %v", s.port.Address(), err), remedy, time.Now())
}

// reportUDPBuffers reports a finding if the port's buffers of the given size are too small.
func (ss *Servers) reportUDPBuffers(port *Port, size int) {
	key := port.conf.Key()
	if size >= minUDPBuffer {
		ss.Ports.Problems.Resolve(finding.UDPBuffers, key)
		return
	}
	ss.Ports.Problems.Report(finding.UDPBuffers, key,
		fmt.Sprintf("the UDP buffers for HTTP/3 on %s are limited to %d KiB, so fast transfers lose packets",
			port.Address(), size>>10),
		fmt.Sprintf("run sysctl -w net.core.rmem_max=%d net.core.wmem_max=%[1]d", wantedUDPBuffer), time.Now())
}

// Run closes the UDP ports at shutdown, after the servers have told their clients.
func (ss *Servers) Run(ctx context.Context) {
	<-ctx.Done()
	for _, p := range ss.udpPorts {
		if p.server != nil {
			<-p.done
		}
		p.close()
	}
}

// HandOver passes the UDP sockets to the new process. If that fails, resume takes back the new
// connections.
func (ss *Servers) HandOver(e *upgrade.Handover) (resume func()) {
	readers := map[string][]int{}
	for key, p := range ss.udpPorts {
		readers[key] = p.handOver(e, key)
	}
	e.Put("http3", readers)
	return func() {
		for key, p := range ss.udpPorts {
			if p.own < 0 {
				continue
			}
			if err := p.steer(); err != nil {
				ss.Log.Error("cannot resume HTTP/3 after a failed upgrade: restart the agent", "address", key, "err", err)
			}
		}
	}
}

// TakeOver adopts the old process's UDP sockets.
func (ss *Servers) TakeOver(e *upgrade.Handover) {
	var readers map[string][]int
	e.Get("http3", &readers)
	for key, pids := range readers {
		if group := takeOverUDPGroup(e, key, pids); group != nil {
			ss.addUDPPort(key, group)
		}
	}
}
