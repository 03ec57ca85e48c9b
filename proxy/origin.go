package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"net/url"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/pool"
)

// Origin is a web server that this agent stands in front of, for one farm.
type Origin struct {
	Farm    string
	URL     *url.URL    // http://, https:// or h2c://host:port
	Meter   *node.Meter // never nil
	Default bool        // serves requests for which there is no route, where there are several origins

	// Ready says whether the origin is up, and if not, why. nil: it always is.
	Ready func() (ok bool, why string)
	// ConnectFailed is called when no connection to the origin could be made. It may be nil.
	ConnectFailed func()

	Reach Reach
}

// Reach says how connections to members of one kind are made and kept: to an origin, to the physicals of a farm, to
// other agents.
type Reach struct {
	TLS *tls.Config // of members whose scheme is https. nil: the system's roots, and the name in the member's address
	// ProxyProtocol is the version of the header that a connection begins with, to tell the member who the client is: 1
	// or 2; 0: none. Such a connection serves one client's connection only.
	ProxyProtocol int
	Conns         int           // connections to one member at once; over h2c, requests. 0: no limit
	Queue         time.Duration // for which a request waits until one is free. 0: DefaultQueue
	Idle          time.Duration // for which an unused connection is kept. 0: DefaultIdle, to other agents 30 s
}

// DefaultConns was the default of [Reach.Conns].
//
// Deprecated: Connections to members are not limited by default.
const DefaultConns = 1024

// The defaults of a Reach: 1 s and 4 s.
const (
	DefaultQueue = pool.DefaultQueue
	DefaultIdle  = pool.DefaultIdle
)

// ready returns "" or why the origin is down.
func (o *Origin) ready() string {
	if o.Ready == nil {
		return ""
	}
	ok, why := o.Ready()
	if ok {
		return ""
	}
	return "origin down: " + cmp.Or(why, "no reason given")
}

// Names knows where members are whose address is a name. Its methods may be called by any number of goroutines.
type Names interface {
	// Dial connects to host:port. dial makes a connection to one of the addresses of the host.
	Dial(ctx context.Context, addr string, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error)
	// Leads reports whether an address is still one of host:port. It does not wait.
	Leads(addr string, to netip.Addr) bool
}
