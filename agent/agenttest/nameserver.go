package agenttest

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// NameServer is a DNS server on loopback that backs this process's default resolver.
type NameServer struct {
	conn *net.UDPConn

	mu           sync.Mutex
	addrs        map[string][]netip.Addr
	failingTypes []dnsmessage.Type
}

// StartNameServer runs a NameServer until the test ends. It replaces net.DefaultResolver, so tests
// that use it cannot run in parallel.
func StartNameServer(t *testing.T) *NameServer {
	t.Helper()
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	s := &NameServer{conn: conn, addrs: map[string][]netip.Addr{}}
	before := net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
	var served sync.WaitGroup
	served.Go(s.serve)
	t.Cleanup(func() {
		_ = conn.Close()
		served.Wait()
		net.DefaultResolver = before
	})
	return s
}

// Set sets the addresses of a name such as "app.test". With none, the name gets NXDOMAIN.
func (s *NameServer) Set(name string, addrs ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.addrs, name+".")
	for _, a := range addrs {
		s.addrs[name+"."] = append(s.addrs[name+"."], netip.MustParseAddr(a))
	}
}

// Fail makes all later queries for the given record types return SERVFAIL.
func (s *NameServer) Fail(types ...dnsmessage.Type) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failingTypes = types
}

func (s *NameServer) serve() {
	b := make([]byte, 512)
	for {
		n, from, err := s.conn.ReadFromUDPAddrPort(b)
		if err != nil {
			return
		}
		if response := s.respond(b[:n]); response != nil {
			_, _ = s.conn.WriteToUDPAddrPort(response, from)
		}
	}
}

func (s *NameServer) respond(question []byte) []byte {
	var m dnsmessage.Message
	if m.Unpack(question) != nil || len(m.Questions) != 1 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	q := m.Questions[0]
	addrs, known := s.addrs[q.Name.String()]
	m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
	switch {
	case slices.Contains(s.failingTypes, q.Type):
		m.RCode, addrs = dnsmessage.RCodeServerFailure, nil
	case !known:
		m.RCode = dnsmessage.RCodeNameError
	}
	for _, a := range addrs {
		r := dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 1}}
		switch {
		case a.Is4() && q.Type == dnsmessage.TypeA:
			r.Body = &dnsmessage.AResource{A: a.As4()}
		case a.Is6() && q.Type == dnsmessage.TypeAAAA:
			r.Body = &dnsmessage.AAAAResource{AAAA: a.As16()}
		default:
			continue
		}
		m.Answers = append(m.Answers, r)
	}
	out, err := m.Pack()
	if err != nil {
		return nil
	}
	return out
}
