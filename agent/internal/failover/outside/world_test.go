package outside

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/internal/process/hostnet/hostnettest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

const site = "example.com"

// server is the behavior of an address.
type server string

const (
	self      server = "self"
	peer      server = "peer"
	failing   server = "failing"  // an agent that cannot serve
	only80    server = "only80"   // an agent whose firewall drops port 443
	released  server = "released" // an agent of release 1.4
	otherSite server = "other"    // an agent that does not have the name
	cdn       server = "cdn"      // redirects to HTTPS, and passes challenges on
	botFilter server = "filter"   // a CDN that denies this host's requests
	parked    server = "parked"   // has a certificate for another name
	off       server = "off"
)

// layout describes what a host sees. Addresses are separated by spaces.
type layout struct {
	local     string
	published map[string]server
	beats     string // the addresses of live nodes
	internal  string // from the host's resolver, if that differs
	noIPv6    bool   // the name servers cannot be reached over IPv6
	noDNS     bool
	port      uint16 // 0 for 443
}

func parseAddrs(text string) (all []netip.Addr) {
	for word := range strings.FieldsSeq(text) {
		all = append(all, netip.MustParseAddr(word))
	}
	return all
}

// world runs a Checker on an in-memory network, in a synctest bubble.
type world struct {
	*Checker
	t       *testing.T
	network *hostnettest.Network
	hosts   map[string]*hostnettest.Host
	stop    func()
	listed  map[netip.Addr]Listed // by DNS failover, for the first name

	mu              sync.Mutex
	layout          layout
	remembered      []netip.Addr
	rememberedNames []string
	reads           int
}

func runWorld(t *testing.T, l layout, names []string, f func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, network: hostnettest.New(1), hosts: map[string]*hostnettest.Host{}, layout: l, stop: func() {}}
		for addr, s := range l.published {
			w.set(addr, s)
		}
		w.start(names)
		f(w)
		w.stop()
	})
}

func (w *world) start(names []string) {
	w.stop()
	l, host := w.layout, w.network.Boot(netip.MustParseAddr("10.255.0.1"))
	c := New(Config{
		Dial: host.Dial, LocalAddrs: func() []netip.Addr { return parseAddrs(l.local) },
		LookUp: func(context.Context, string, string) ([]netip.Addr, error) { return parseAddrs(l.internal), nil },
		FindNode: func(addr netip.Addr) string {
			if slices.Contains(parseAddrs(l.beats), addr) {
				return "www2"
			}
			return ""
		},
		Listed:     func() map[netip.Addr]Listed { return w.listed },
		Remembered: w.remembered, Remember: func(addrs []netip.Addr) { w.remembered = addrs },
		RememberedNames: w.rememberedNames, RememberNames: func(names []string) { w.rememberedNames = names },
	})
	s := Settings{Names: names, NewZone: func(string) Zone { return w }, Port: l.port, TLS: true, ListensOn80: l.port == 0}
	if l.port == 0 {
		s.Port = httpsPort
	}
	if w.listed != nil {
		s.FailoverNames = names[:1]
	}
	c.Configure(s)
	w.mu.Lock()
	w.Checker = c
	w.mu.Unlock()
	ctx, cancel := context.WithCancel(w.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(ctx) })
	w.stop = func() { cancel(); wg.Wait(); time.Sleep(time.Minute) }
}

func (w *world) Read(ctx context.Context) (all []netip.Addr, _ error) {
	if w.layout.noDNS {
		<-ctx.Done()
		return nil, errors.New("no name server responds")
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reads++
	for addr := range w.layout.published {
		all = append(all, netip.MustParseAddr(addr))
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return all, nil
}

func (w *world) IsReachable(_ context.Context, addr netip.Addr) bool {
	return addr.Is4() || !w.layout.noIPv6
}

// set replaces the server at an address.
func (w *world) set(text string, s server) {
	if old := w.hosts[text]; old != nil {
		old.Crash()
	}
	if s == off {
		return
	}
	addr, name := netip.MustParseAddr(text), site
	host := w.network.Boot(addr)
	w.hosts[text] = host
	if s == parked {
		name = "parking.example"
	}
	pair := lab.IssueCertificate(&x509.Certificate{DNSNames: []string{name}, NotAfter: time.Now().AddDate(1, 0, 0)}, nil, nil)
	cert, err := tls.X509KeyPair(pair.CertPEM, pair.KeyPEM)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, port := range []uint16{httpPort, httpsPort} {
		if s == only80 && port == httpsPort {
			continue
		}
		ln, _ := host.Listen(nil, "tcp", netip.AddrPortFrom(addr, port).String())
		if port == httpsPort {
			ln = tls.NewListener(ln, &tls.Config{Certificates: []tls.Certificate{cert}})
		}
		w.serve(ln, s)
	}
}

func (w *world) serve(ln net.Listener, s server) {
	httpServer := &http.Server{DisableGeneralOptionsHandler: true, ErrorLog: log.New(io.Discard, "", 0)}
	httpServer.Handler = http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		kind := map[server]Kind{self: Up, peer: Up, only80: Up, failing: Down, otherSite: OtherSite}[s]
		switch isProbe := r.Method == http.MethodOptions; {
		case isProbe && kind != Silent:
			response := Response{Kind: kind}
			if s == self {
				w.mu.Lock()
				response.Process = w.Process()
				w.mu.Unlock()
			}
			out.Header().Set(ProbeHeader, response.String())
		case isProbe && s == released:
			out.Header().Set("Allow", agentMethods)
			out.WriteHeader(http.StatusNoContent)
		case isProbe, s == botFilter:
			out.WriteHeader(http.StatusForbidden)
		case s == cdn && r.TLS == nil:
			http.Redirect(out, r, "https://"+r.Host+r.URL.Path, http.StatusMovedPermanently)
		case s == parked, s == released, s == otherSite:
			http.NotFound(out, r)
		default:
			fmt.Fprint(out, strings.TrimPrefix(r.URL.Path, challengePath), ".key")
		}
	})
	go httpServer.Serve(ln)
	w.t.Cleanup(func() { httpServer.Close() })
}

func (w *world) status() (info status.Info) {
	w.AddStatus(&info)
	return info
}

// wantFinding requires one finding that contains text or, if text is empty, none.
func (w *world) wantFinding(after time.Duration, text string) {
	w.t.Helper()
	time.Sleep(after)
	info := w.status()
	isFailing := slices.ContainsFunc(info.DNSAddresses, func(a status.DNSAddress) bool { return a.Failing })
	if (text == "" && (len(info.Findings) > 0 || isFailing)) ||
		(text != "" && (len(info.Findings) != 1 || !strings.Contains(info.Findings[0].Text, text) || !isFailing)) {
		w.t.Errorf("after %v, got %+v and %+v, want %q", after, info.Findings, info.DNSAddresses, text)
	}
}
