package doctor

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/wire"
)

// Options are the inputs to [Examine] that do not come from the configuration file.
type Options struct {
	For   time.Duration                          // how long to listen
	Keys  *wire.Keyring                          // nil if there are no keys
	Agent func(context.Context) (*Agent, error)  // queries the local agent
	Try   func(context.Context) ([]Trial, error) // has the agent test connectivity; may be nil
	Page  string                                 // path of the peers' status page
	TLS   *tls.Config                            // for HTTPS peers; nil means the default

	AgentTLS bool // query the other peers with TLS from Keys, as gossip.tls requires
}

const (
	// deliveryDelay is the time allowed for a datagram to get from the interface to our socket.
	deliveryDelay = 50 * time.Millisecond
	// peerLookupTimeout limits the total time for resolving peers and seeds and dialing seeds.
	peerLookupTimeout = 10 * time.Second
	// maxOtherInterfaces limits how many additional interfaces the doctor listens on.
	maxOtherInterfaces = 8
)

// Examine gathers facts. It listens for opt.For, sends its own beats if no local agent is running,
// and then queries peers. It fails if ctx ends early or the interfaces cannot be listed.
func Examine(ctx context.Context, cfg Config, opt Options) (*Facts, error) {
	x := &examination{sys: realSystem(), opt: opt, doctorID: node.NewID(), facts: &Facts{Config: cfg}}
	if err := x.run(ctx); err != nil {
		return nil, err
	}
	if opt.Try != nil {
		var err error
		x.facts.Trials, err = opt.Try(ctx)
		if err != nil {
			x.facts.TrialError = err.Error()
		}
	}
	return x.facts, nil
}

// hostSystem abstracts access to the operating system so that tests can replace it.
type hostSystem struct {
	procFS         fs.FS
	listInterfaces func() ([]Interface, error)
	openTransport  func(gossip.Destination, gossip.SocketConfig) (gossip.Transport, error)
	listenUnicast  func(gossip.UnicastConfig) (gossip.Transport, error)
	openSniffer    func(ifi string, to netip.AddrPort) (sniffer, error)
	resolver       gossip.Resolver
	dial           func(ctx context.Context, network, address string) (net.Conn, error)
	// If dialerFrom is nil, dial is used.
	dialerFrom func(netip.Addr) func(ctx context.Context, network, address string) (net.Conn, error)
}

// A sniffer reports datagrams arriving on an interface. Close unblocks nextSender with an error.
type sniffer interface {
	nextSender() (from netip.Addr, err error)
	io.Closer
}

func realSystem() hostSystem {
	return hostSystem{
		procFS: os.DirFS("/proc"), listInterfaces: listInterfaces, openTransport: gossip.Open,
		listenUnicast: func(cfg gossip.UnicastConfig) (gossip.Transport, error) { return gossip.ListenUnicast(cfg) },
		openSniffer:   openSniffer,
		resolver:      net.DefaultResolver, dial: (&net.Dialer{}).DialContext, dialerFrom: dialerFrom,
	}
}

// examination holds the state of one call to Examine.
type examination struct {
	sys       hostSystem
	opt       Options
	doctorID  node.ID // node ID in the doctor's own beats
	facts     *Facts
	receivers []*receiver
}

func (ex *examination) run(ctx context.Context) (err error) {
	f := ex.facts
	if ex.opt.Agent != nil {
		f.Agent, err = ex.opt.Agent(ctx)
		if err != nil {
			f.Agent, f.NoAgent = nil, err.Error()
		}
	}
	if f.isStandalone() {
		return nil
	}
	f.Interfaces, err = ex.sys.listInterfaces()
	if err != nil {
		return fmt.Errorf("list network interfaces: %w", err)
	}
	before := readKernel(ex.sys.procFS)
	ex.openLinks()
	ex.exchangeBeats(ctx)
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("interrupted: %w", err)
	}
	f.Kernel = readKernel(ex.sys.procFS)
	f.Kernel.ReversePath -= min(before.ReversePath, f.Kernel.ReversePath)
	f.Kernel.Overrun -= min(before.Overrun, f.Kernel.Overrun)
	ex.updateAgentCounters(ctx)
	f.Answers = ex.queryPeers(ctx)
	return nil
}

// updateAgentCounters queries the agent again and stores the increase in its counters.
func (ex *examination) updateAgentCounters(ctx context.Context) {
	before := ex.facts.Agent
	if before == nil {
		return
	}
	after, err := ex.opt.Agent(ctx)
	if err != nil { // the agent has just stopped or is too busy; keep its first response
		before.Sent = 0
		before.Rejected = nil
		return
	}
	after.Sent -= min(before.Sent, after.Sent)
	for i, c := range after.Rejected {
		for _, b := range before.Rejected {
			if b.Name == c.Name {
				after.Rejected[i].N -= min(b.N, c.N)
			}
		}
	}
	ex.facts.Agent = after
}

// openLinks opens the transports on which beats arrive.
func (ex *examination) openLinks() {
	f := ex.facts
	for _, d := range f.Send {
		l := Link{To: d.String(), Addr: d.Addr, TTL: d.TTL, Holders: udpPortOwners(ex.sys.procFS, d.Addr.Port())}
		ex.openLink(l, func() (gossip.Transport, error) {
			return ex.sys.openTransport(d, gossip.SocketConfig{Interface: f.Interface, Source: f.Source})
		})
	}
	if len(f.Config.Peers) > 0 && f.Agent == nil {
		l := Link{To: "gossip.peers", Addr: f.Listen, Unicast: true, Holders: udpPortOwners(ex.sys.procFS, f.Listen.Port())}
		l.ByAgent = isBoundByAgent(ex.sys.procFS, f.Listen)
		if l.ByAgent {
			f.Links = append(f.Links, l)
			return
		}
		ex.openLink(l, func() (gossip.Transport, error) {
			return ex.sys.listenUnicast(gossip.UnicastConfig{Listen: f.Listen, Peers: f.Config.Peers, Resolver: ex.sys.resolver})
		})
	}
}

// openLink opens a link, or records why it cannot be opened.
func (ex *examination) openLink(l Link, open func() (gossip.Transport, error)) {
	t, err := open()
	if err != nil {
		l.Refused, l.Taken = err.Error(), errors.Is(err, syscall.EADDRINUSE)
	}
	ex.facts.Links = append(ex.facts.Links, l)
	if err != nil {
		return
	}
	e := &receiver{linkIndex: len(ex.facts.Links) - 1, transport: t, counter: ex.newDatagramCounter()}
	h := ex.facts.beatInterface()
	if h == nil {
		ex.receivers = append(ex.receivers, e)
		return
	}
	if s, err := ex.sys.openSniffer(h.Name, l.Addr); err == nil {
		e.sniffer = s
	}
	ex.receivers = append(ex.receivers, e)
	if !l.isMulticast() || h.isLoopback() {
		return
	}
	for _, d := range ex.facts.Send {
		if d.Addr == l.Addr {
			ex.listenOnOtherInterfaces(d, h)
		}
	}
}

// listenOnOtherInterfaces joins the group on other interfaces, in case ours is the wrong one.
func (ex *examination) listenOnOtherInterfaces(d gossip.Destination, ours *Interface) {
	n := 0
	for _, h := range ex.facts.Interfaces {
		const requiredFlags = net.FlagUp | net.FlagRunning | net.FlagMulticast
		if h.Name == ours.Name || h.isLoopback() || h.Flags&requiredFlags != requiredFlags || n == maxOtherInterfaces {
			continue
		}
		t, err := ex.sys.openTransport(d, gossip.SocketConfig{Interface: h.Name})
		if err != nil {
			continue // the interface has no address in the group's address family
		}
		n++
		ex.receivers = append(ex.receivers, &receiver{
			linkIndex: len(ex.facts.Links) - 1, otherInterface: h.Name, transport: t, counter: ex.newDatagramCounter(),
		})
	}
}

// exchangeBeats sends and receives beats for the duration of Options.For.
func (ex *examination) exchangeBeats(ctx context.Context) {
	start := time.Now()
	var wg, sniffers sync.WaitGroup
	for _, e := range ex.receivers {
		wg.Go(e.receiveLoop)
		if e.sniffer != nil {
			sniffers.Go(e.captureLoop)
		}
	}
	lookupCtx, cancel := context.WithTimeout(ctx, max(ex.opt.For, peerLookupTimeout))
	defer cancel()
	wg.Go(func() { ex.facts.PeerPlaces = ex.resolvePeers(lookupCtx, ex.facts.Config.Peers, ex.facts.Listen) })
	wg.Go(func() {
		ex.facts.SeedPlaces = ex.dialSeeds(lookupCtx, ex.resolvePeers(lookupCtx, ex.facts.Seeds, ex.facts.Advertise))
	})
	listenCtx, stop := context.WithTimeout(ctx, ex.opt.For)
	defer stop()
	ex.sendBeats(listenCtx)
	// Stop capturing first, so that every captured datagram has time to reach our socket.
	for _, e := range ex.receivers {
		if e.sniffer != nil {
			_ = e.sniffer.Close()
		}
	}
	sniffers.Wait()
	pace.Sleep(ctx, deliveryDelay)
	for _, e := range ex.receivers {
		_ = e.transport.Close()
	}
	wg.Wait()
	ex.facts.Took = time.Since(start)
	for _, e := range ex.receivers {
		e.storeResults(ex.facts)
	}
}

func listInterfaces() ([]Interface, error) {
	list, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	all := make([]Interface, 0, len(list))
	for _, i := range list {
		h := Interface{Name: i.Name, Flags: i.Flags, MTU: i.MTU}
		addrs, err := i.Addrs()
		if err != nil {
			return nil, fmt.Errorf("addresses of %q: %w", i.Name, err)
		}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				h.Addrs = append(h.Addrs, p)
			}
		}
		all = append(all, h)
	}
	return all, nil
}

// ownIDs returns the node IDs that this host announces, starting with the one in use now.
func (ex *examination) ownIDs() []node.ID {
	ids := []node.ID{ex.doctorID}
	if a := ex.facts.Agent; a != nil {
		if id, err := node.ParseID(a.ID); err == nil {
			ids = slices.Insert(ids, 0, id)
		}
	}
	return ids
}
