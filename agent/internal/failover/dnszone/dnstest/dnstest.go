// Package dnstest provides a name server for tests.
package dnstest

import (
	"encoding/base64"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// The TSIG key that a Server requires for updates, with the algorithm hmac-sha256.
const (
	KeyName = "acme."
	Key     = "a secret for dynamic updates"
)

// Server is authoritative for all of its records, so it can also stand in for a resolver.
type Server struct {
	Addr string

	mu      sync.Mutex
	records []dns.RR
	refuse  func(*dns.Msg) bool
}

// Start serves records, in zone file syntax, over UDP and TCP at addr until the test ends.
func Start(t testing.TB, addr string, records ...string) *Server {
	t.Helper()
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.ListenPacket("udp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return serve(t, addr, records, &dns.Server{Listener: ln}, &dns.Server{PacketConn: conn})
}

// Serve is like [Start], but serves only the connections of ln.
func Serve(t testing.TB, ln net.Listener, records ...string) *Server {
	return serve(t, ln.Addr().String(), records, &dns.Server{Listener: ln})
}

func serve(t testing.TB, addr string, records []string, servers ...*dns.Server) *Server {
	s := &Server{Addr: addr}
	s.Add(t, records...)
	for _, server := range servers {
		started := make(chan struct{})
		server.Handler, server.NotifyStartedFunc = s, func() { close(started) }
		server.TsigSecret = map[string]string{KeyName: base64.StdEncoding.EncodeToString([]byte(Key))}
		server.MsgAcceptFunc = func(dns.Header) dns.MsgAcceptAction { return dns.MsgAccept }
		go func() { _ = server.ActivateAndServe() }()
		<-started
		t.Cleanup(func() { _ = server.Shutdown() })
	}
	return s
}

// Zone returns the SOA and NS records of a zone, with one name server for each IPv4 address.
func Zone(name string, addrs ...string) []string {
	records := []string{name + " SOA ns." + name + " ops." + name + " 1 60 60 60 60"}
	for _, addr := range addrs {
		ns := "ns-" + strings.ReplaceAll(addr, ".", "-") + "." + name
		records = append(records, name+" NS "+ns, ns+" A "+addr)
	}
	return records
}

// Add adds records in zone file syntax.
func (s *Server) Add(t testing.TB, records ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, text := range records {
		rr, err := dns.NewRR(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		s.records = append(s.records, rr)
	}
}

// Refuse makes the server refuse the messages for which f returns true.
func (s *Server) Refuse(f func(*dns.Msg) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = f
}

// Remove removes a record in zone file syntax.
func (s *Server) Remove(t testing.TB, record string) {
	rr, err := dns.NewRR(record)
	if err != nil {
		t.Fatal(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records = slices.DeleteFunc(s.records, func(o dns.RR) bool { return dns.IsDuplicate(o, rr) })
}

// Addresses returns the A records of a name, sorted and separated by spaces.
func (s *Server) Addresses(name string) string {
	var all []string
	for _, rr := range s.lookUp(name, dns.TypeA) {
		all = append(all, dns.Field(rr, 1))
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// Values returns the values of all TXT records.
func (s *Server) Values() (values []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, rr := range s.records {
		if txt, ok := rr.(*dns.TXT); ok {
			values = append(values, txt.Txt...)
		}
	}
	return values
}

// ServeDNS implements [dns.Handler].
func (s *Server) ServeDNS(w dns.ResponseWriter, req *dns.Msg) {
	s.mu.Lock()
	refuse := s.refuse
	s.mu.Unlock()
	res := new(dns.Msg).SetReply(req)
	isSigned := req.IsTsig() != nil && w.TsigStatus() == nil && req.IsTsig().Algorithm == dns.HmacSHA256
	switch {
	case len(req.Question) != 1 || (refuse != nil && refuse(req)):
		res.Rcode = dns.RcodeRefused
	case req.IsTsig() != nil && !isSigned, req.Opcode == dns.OpcodeUpdate && req.IsTsig() == nil:
		res.Rcode = dns.RcodeNotAuth
	case req.Opcode == dns.OpcodeUpdate:
		res.Rcode = s.update(req.Answer, req.Ns)
	default:
		res.Authoritative, res.Answer = true, s.lookUp(req.Question[0].Name, req.Question[0].Qtype)
	}
	if isSigned {
		res.SetTsig(KeyName, dns.HmacSHA256, 300, time.Now().Unix())
	}
	if w.LocalAddr().Network() == "udp" {
		res.Truncate(dns.MinMsgSize)
	}
	_ = w.WriteMsg(res)
}

// lookUp applies wildcards for one label, and follows up to ten CNAME records.
func (s *Server) lookUp(name string, kind uint16) (answer []dns.RR) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for range 10 {
		owner, next := name, ""
		if !slices.ContainsFunc(s.records, func(rr dns.RR) bool { return rr.Header().Name == name }) {
			_, parent, _ := strings.Cut(name, ".")
			owner = "*." + parent
		}
		for _, rr := range s.records {
			alias, isAlias := rr.(*dns.CNAME)
			if rr.Header().Name != owner || (rr.Header().Rrtype != kind && !isAlias) {
				continue
			}
			if isAlias && kind != dns.TypeCNAME {
				next = alias.Target
			}
			rr = dns.Copy(rr)
			rr.Header().Name, answer = name, append(answer, rr)
		}
		name = next
		if name == "" {
			break
		}
	}
	return answer
}

// update applies changes as in RFC 2136, section 2.5. The prerequisites are either none, or all
// records of one set, or its absence.
func (s *Server) update(prerequisites, changes []dns.RR) (rcode int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(prerequisites) > 0 {
		h := prerequisites[0].Header()
		set := slices.DeleteFunc(slices.Clone(s.records), func(rr dns.RR) bool {
			return rr.Header().Name != h.Name || rr.Header().Rrtype != h.Rrtype
		})
		isUnexpected := func(rr dns.RR) bool {
			return !slices.ContainsFunc(prerequisites, func(p dns.RR) bool { return dns.IsDuplicate(p, rr) })
		}
		if slices.ContainsFunc(set, isUnexpected) || (h.Class != dns.ClassNONE && len(set) != len(prerequisites)) {
			return dns.RcodeNXRrset
		}
	}
	for _, change := range changes {
		class := change.Header().Class
		change.Header().Class = dns.ClassINET
		s.records = slices.DeleteFunc(s.records, func(rr dns.RR) bool {
			return dns.IsDuplicate(rr, change) || (class == dns.ClassANY && rr.Header().Name == change.Header().Name)
		})
		if class == dns.ClassINET {
			s.records = append(s.records, change)
		}
	}
	return dns.RcodeSuccess
}
