package proxy

import (
	"io"
	"net/netip"
	"runtime/debug"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/copies"
)

// copyFetch is the Outcome.Copy of the handler's own requests.
const copyFetch = "fetch"

// startFetch runs the handler's own requests for copies. They count as in flight, so Drain waits
// for the goroutine.
func (h *Proxy) startFetch(f *copies.Fetch) {
	h.fetches.Add(2) // the goroutine and its request
	h.inFlight.begin()
	go func() {
		defer h.fetches.Add(-2)
		defer h.inFlight.end()
		f.End(h.runFetch(f))
	}()
}

// runFetch sends the request like a new client's, so that all routes and access rules apply.
func (h *Proxy) runFetch(f *copies.Fetch) (r copies.Result) {
	defer func() {
		if p := recover(); p != nil {
			h.cfg.Log.Error("panic while fetching a copy", "panic", p, "stack", string(debug.Stack()))
		}
	}()
	x := h.newExchange()
	defer x.release()
	if _, err := h1.ParseRequest(f.Head, &x.site.agentLimits, &x.req); err != nil {
		return r
	}
	x.copier = &copier{ctx: f.Context, fetch: f}
	x.outcome.Copy = copyFetch
	x.ignoreLoadLimits = f.Member != "" // a refusal would send it to another member
	x.serve(x.copier, newCopierConn(f.Key, f.Client, f.Local))
	r = copies.Result{
		Status: x.status, IsRoutedAlike: x.copier.isRoutedAlike, MetQueue: x.at.metQueue,
		IsFromFarm: x.copier.isRelayed && x.outcome.Forward == "",
	}
	if m := x.outcome.Member; m != nil {
		r.Member = m.Key
	}
	return r
}

// findMemberForFetch returns the member that the handler's own request should go to, or nil.
func (x *exchange) findMemberForFetch(snap *node.Snapshot) *node.Member {
	for _, m := range x.site.farmOf(snap, x.route.Farm).Candidates {
		if m.Key == x.copier.fetch.Member {
			return m
		}
	}
	return nil
}

// appendCopierAddress appends Settings.ClientHeader, unless every request gets that header. A web server
// that reads it would otherwise take the handler's own request for a local one.
func (x *exchange) appendCopierAddress(b []byte) []byte {
	switch name := x.site.ClientHeader; {
	case name == "", name == "x-forwarded-for", name == "forwarded", name == "client-ip" && x.site.ClientIP:
		return b
	default:
		return h1.AppendField(b, name, x.client.Client.String())
	}
}

func newCopierConn(k copies.Key, client netip.Addr, local netip.AddrPort) *connInfo {
	return &connInfo{
		peer: client, socketPeer: client, local: local, listener: k.Listener, proxiedTLS: k.Scheme == "https", noHops: true,
	}
}

// copier is the downstream of the handler's own request. It disconnects when the fetch's context
// ends.
type copier struct {
	hedgeDownstream
	fetch         *copies.Fetch
	isRoutedAlike bool // see copies.Result
	isRelayed     bool // the response is an origin's
}

func (c *copier) writeHeader(res *h1.Response, _ []byte) error { return c.fetch.Header(res) }
func (c *copier) write(p []byte) error                         { return c.fetch.Write(p) }
func (c *copier) finish([]h1.Field) error                      { return c.fetch.Complete() }

func (*copier) readBody([]byte) (int, error)                      { return 0, io.EOF }
func (*copier) trailers() []h1.Field                              { return nil }
func (*copier) setBodyDeadline(time.Time)                         {}
func (*copier) hasBufferedBody() bool                             { return false }
func (*copier) flush() error                                      { return nil }
func (*copier) abort()                                            {}
func (*copier) evict()                                            {}
func (*copier) disableKeepAlive()                                 {}
func (*copier) observeWrites(socket.WriteObserver)                {}
func (*copier) stalledFor(time.Time, time.Duration) time.Duration { return 0 }
