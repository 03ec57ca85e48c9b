package agenttest

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// NameServer is a DNS server on loopback that backs this process's default resolver.
type NameServer struct {
	conn *net.UDPConn

	mu           sync.Mutex
	records      map[string][]string // see Set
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
	s := &NameServer{conn: conn, records: map[string][]string{}}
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

// Set sets the addresses of a name such as "app.test". With none, the name gets NXDOMAIN. An
// entry such as "web.test:80" is an SRV record.
func (s *NameServer) Set(name string, addrs ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records[name+"."] = slices.Clone(addrs)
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
	records := s.records[q.Name.String()]
	m.Response = true
	m.RecursionAvailable = true
	m.Additionals = nil
	switch {
	case slices.Contains(s.failingTypes, q.Type):
		m.RCode, records = dnsmessage.RCodeServerFailure, nil
	case len(records) == 0:
		m.RCode = dnsmessage.RCodeNameError
	}
	for _, text := range records {
		if kind, body := parseRecord(text); kind == q.Type {
			header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 1}
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: body})
		}
	}
	out, err := m.Pack()
	if err != nil {
		return nil
	}
	return out
}

// parseRecord parses an argument of [NameServer.Set], and panics if it is invalid.
func parseRecord(text string) (dnsmessage.Type, dnsmessage.ResourceBody) {
	target, portText, _ := net.SplitHostPort(text)
	if port, err := strconv.ParseUint(portText, 10, 16); err == nil {
		return dnsmessage.TypeSRV, &dnsmessage.SRVResource{Target: dnsmessage.MustNewName(target + "."), Port: uint16(port)}
	}
	addr := netip.MustParseAddr(text)
	if addr.Is4() {
		return dnsmessage.TypeA, &dnsmessage.AResource{A: addr.As4()}
	}
	return dnsmessage.TypeAAAA, &dnsmessage.AAAAResource{AAAA: addr.As16()}
}
