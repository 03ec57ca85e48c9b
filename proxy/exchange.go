package proxy

import (
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/socket"
	"backhand/proxy/internal/urlpath"
)

// exchange is one request and what becomes of it. It is used again for another one.
//
// Of hundreds that wait for their members each is cold when its turn comes: no processor keeps them all at hand. So what is
// needed after the wait stands together, here and in what it consists of, and what few requests need stands last.
type exchange struct {
	h1       h1Downstream // the front, if the request came over HTTP/1
	at       attempt      // the present one
	timeouts timeoutState
	requestState
	req h1.Request   // the request's head
	h2  h2Downstream // the front, if it came over HTTP/2

	loadBuf       []byte // what tellLoad has written
	proofBuf      []byte // what tellAgent has written
	hopTargetBuf  []byte // see targetBetween
	rewriteBuf    []byte // see rewrite
	memberPathBuf []byte // see pathAt
	expandBuf     []byte // see written

	routesBuf    [4]*route         // for layers
	idBuf        [32]byte          // see requestID
	conditionReq *conditionRequest // see conditions; nil until a route has one

	spareClass requestClass // see class

	parsedHop hop.Info // over which the request came, if it is believed; written before it is read, as the next one
	claimBuf  Claim    // that is being signed, or checked
}

// requestState is what is forgotten with a request. The rest of an exchange keeps memory for the next one. A hedge runs on a
// copy of it: an attempt changes nothing that it points to.
type requestState struct {
	h          *Handler
	site       *site
	downstream downstream

	now time.Time // when the clock was last read: reading it is not free, and little time passes without a wait

	finished         bool // it has come to its end
	isLocal          bool
	isHTTP2          bool // with others of its connection: it is a stream of HTTP/2
	hasRules         bool // its layers have rules
	countedInFlight  bool // as under way
	holdsRetryBudget bool // counted as handed over again
	memberCrashed    bool // its member died, see noteDeath
	isHedgeCopy      bool // it is the copy on which a hedge runs
	isStream         bool // see expectsStream
	reason           failure.Reason
	cachedClassKey   uint64          // see classKey; 0: not computed yet
	status           int             // that was sent; 0: none
	bytesSent        int64           // bytes of the response's body
	res              *h1.Response    // the head of the response; nil: nothing of it has come
	hop              *hop.Info       // over which the request came: hopSeen; nil: from a client
	route            *route          // that has the farm; nil: none
	listener         *listener       // at which a client came in, if that makes a difference
	routingCookies   *routingCookies // of its cookies; nil: none
	hedge            *hedge          // beside the present attempt; nil: none
	body             requestBody

	outcome Outcome

	// What is not needed any more when the response is there.

	connInfo      *connInfo
	path          urlpath.Path
	query         string // without question mark
	host          string // as it came
	rewrittenPath []byte // path as members get it, below that of their own URL; nil: as it came
	client        headers.Forwarding

	routes       matchedRoutes
	accessRoutes matchedRoutes // the routes whose access rules apply
	routeLimits  hop.RouteLimits
	hostOverride string // that members are told; "": the client's
	isExplain    bool   // nobody has sent it, see Explain

	chosen           decision         // to whom it goes; here, since it is hot, and the stack of one connection among many is not
	tried            []*node.Member   // who was asked
	triedOrigins     []*Origin        // of our own, those that were asked
	sentLoadLimit    bool             // some member got a limit
	unreached        unreachedMembers // of tried, those that it did not get through to
	busyMembers      []*node.Member   // of tried, those that refused for their limit
	ignoreLoadLimits bool             // no member gets a limit any more

	localHandler   http.Handler // see ownPage
	resConnOptions []byte       // what the response's Connection field says, if trailers may come
	location       string       // where a redirect leads
}

// newExchange returns an exchange for a request that is about to be read into req. It goes back by release.
func (h *Handler) newExchange() *exchange {
	x := h.exchangePool.Get().(*exchange)
	x.reset()
	x.h, x.site = h, h.site.Load()
	return x
}

// reset forgets the request before. That is done when the next one begins and not when that ended, when most of it was cold.
func (x *exchange) reset() {
	x.requestState, x.timeouts = requestState{}, timeoutState{}
	x.at.attemptState = attemptState{}
	x.expandBuf = x.expandBuf[:0]
	x.req.Reset()
}

// release gives back what the request has used. It is called after a mistake of ours, too.
func (x *exchange) release() {
	if x.downstream != nil && !x.finished {
		x.cleanUpAfterPanic()
		return
	}
	x.body.release()
	if x.isHTTP2 {
		x.h2 = h2Downstream{}
	} else {
		x.h1.release()
	}
	x.at.body.reset()
	x.at.x = nil
	putResponse(x.res)
	x.h.exchangePool.Put(x)
}

// cleanUpAfterPanic ends an exchange that a mistake of ours has broken off, so that nothing stays counted and no connection open. It
// is not used again: nobody knows who still holds what of it.
func (x *exchange) cleanUpAfterPanic() {
	defer x.releaseCounters()
	x.endHedge()
	x.timeouts.stopWatch()
	x.body.stopPump()
	x.body.spooled.Close()
	if x.at.x != nil {
		x.at.closeConn()
		x.at.end(node.GaveUp)
	}
}

// serve carries the request in req from the client's end to its end.
func (x *exchange) serve(f downstream, a *connInfo) {
	x.begin(f, a)
	err := x.admit()
	switch {
	case err != nil:
		x.fail(err)
	case x.isLocal:
		x.serveLocal()
	default:
		x.countedInFlight = true
		x.h.inFlight.begin()
		x.forward()
	}
	x.end()
}

// rejectMalformed answers what is no request.
func (x *exchange) rejectMalformed(f downstream, a *connInfo, err error) {
	method, target := x.req.Method, x.req.Target // as far as there were any
	x.req.Reset()
	x.req.Minor = 1
	x.begin(f, a)
	if len(method) > 0 && len(target) > 0 {
		x.outcome.Method, x.outcome.Target = headers.UnsafeString(method), headers.UnsafeString(target) // for the log, which escapes them
	}
	x.downstream.disableKeepAlive()
	x.fail(err)
	x.end()
}

// updateNow reads the clock. Whoever has waited calls it.
func (x *exchange) updateNow() time.Time {
	x.now = x.h.cfg.Now()
	return x.now
}

func (x *exchange) begin(f downstream, a *connInfo) {
	x.downstream, x.connInfo, x.listener = f, a, x.site.listener(a.listener)
	f.observeWrites(x)
	x.client.Client = a.peer
	x.host = headers.UnsafeString(x.req.Host)
	x.body.begin(x)
	o := &x.outcome // one by one: a literal would be made on the stack, and copied
	o.Start, o.Client, o.Method, o.Target = x.updateNow(), a.peer, headers.UnsafeString(x.req.Method), headers.UnsafeString(x.req.Target)
	o.Proto, o.Host, o.Referer, o.UserAgent = a.proto, x.host, headers.UnsafeString(x.req.Value(h1.Referer)), headers.UnsafeString(x.req.Value(h1.UserAgent))
	switch {
	case a.proto != "" || len(x.req.Method) == 0:
	case x.req.Minor == 0:
		o.Proto = "HTTP/1.0"
	default:
		o.Proto = "HTTP/1.1"
	}
	x.timeouts.begin(o.Start, x.site.Total)
}

// admit finds out what the request is, and refuses what goes nowhere.
func (x *exchange) admit() error {
	x.localHandler = x.findLocalHandler()
	if x.localHandler != nil {
		x.isLocal = true
		return nil
	}
	err := x.dispatch()
	if limit := x.maxBody(); err == nil && limit > 0 && x.req.Length > limit {
		return failure.New(failure.BodyTooLarge, nil)
	}
	return err
}

// dispatch finds out whether the request is for a page of ours, came over a hop, or takes a route.
func (x *exchange) dispatch() error {
	switch {
	case x.req.MethodID == h1.MethodConnect:
		return failure.New(failure.BadMethod, nil)
	case string(x.req.Path) == "*": // also OPTIONS for all of a host in absolute form: RFC 9112, section 3.2.4
		return failure.New(failure.ServerOptions, nil)
	}
	x.query = headers.UnsafeString(x.req.Query)
	if x.query != "" {
		x.query = x.query[1:]
	}
	x.path = urlpath.Read(headers.UnsafeString(x.req.Path))
	var err error
	x.isLocal, err = x.site.matchStatusPath(&x.path)
	if err != nil {
		return err
	}
	if x.isLocal {
		return x.checkStatusAccess()
	}
	if headers.HasLoop(&x.req.Section, x.h.pseudonym) {
		return failure.New(failure.Loop, nil)
	}
	headers.FilterTrailerNames(&x.req.Section)
	if x.req.Has(h1.BackhandHop) {
		return x.admitHop()
	}
	x.identifyClient()
	if x.listener != nil && x.listener.NoClients {
		return failure.New(failure.ListenerForAgentsOnly, nil)
	}
	if x.site.Cookie != nil && x.req.Has(h1.Cookie) {
		x.routingCookies = x.site.Cookie.parseRequest(&x.req.Section, x.now)
	}
	return x.findRoute()
}

// checkMaxForwards refuses to pass on what may not go further (RFC 9110, section 7.6.2).
func (x *exchange) checkMaxForwards() error {
	switch {
	case x.req.MaxForwards != 0:
		return nil
	case x.req.MethodID == h1.MethodTrace:
		return failure.New(failure.BadMethod, nil) // it is for us, and we do not echo what may hold cookies
	}
	return failure.New(failure.ServerOptions, nil)
}

// forward hands the request to a member and the response back.
func (x *exchange) forward() {
	err := x.body.prefetch()
	if err == nil {
		err = x.tryMembers()
	}
	if err != nil {
		x.body.spooled.Close() // before the lingering close
		x.fail(err)
		return
	}
	x.relay()
}

// fail answers a request that no member answers. A client that is gone gets nothing.
func (x *exchange) fail(err error) {
	defer x.updateNow()
	x.reason = failure.ReasonOf(err)
	if !x.reason.IsIntended() {
		x.outcome.Err = err
	}
	switch x.reason {
	case failure.ClientGone:
		x.downstream.abort()
		return
	case failure.ClientTimeout, failure.BadBody, failure.BodyTooLarge, failure.TooLargeToBuffer, failure.BufferFailed:
		x.downstream.disableKeepAlive()
	}
	if x.hop != nil && x.refusalValue() != "" {
		if o := x.site.origin(x.hop.Farm); o != nil {
			o.Meter.Refuse()
		}
	}
	x.writeLocalResponse(err)
}

// end tells the outcome. What was sent last has read the clock.
func (x *exchange) end() {
	x.timeouts.stopWatch()
	o := &x.outcome
	o.Took = x.now.Sub(o.Start)
	o.Status, o.Bytes = x.status, x.bytesSent
	if o.Status == 0 && x.reason == failure.ClientGone {
		o.Status = StatusClientGone
	}
	o.Reason = x.reason.Label()
	if x.reason == failure.MalformedHead {
		o.Reason = failure.MalformedLabel(o.Err)
	}
	if x.routingCookies != nil {
		o.Cookies = x.routingCookies.results()
	}
	if x.h.cfg.Done != nil {
		x.h.cfg.Done(o)
	}
	x.finished = true
	x.releaseCounters()
}

// releaseCounters counts the request as under way no more.
func (x *exchange) releaseCounters() {
	if x.holdsRetryBudget {
		x.holdsRetryBudget = false
		x.h.retriesInFlight.Add(-1)
	}
	if x.countedInFlight {
		x.countedInFlight = false
		x.h.inFlight.end() // last, so that Drain returns after the last Done
	}
}

// downstream is the client's end of an exchange: a connection that speaks HTTP/1 (conn.go), or a stream of HTTP/2 (http2_front.go).
//
// All methods are called by the goroutine of the exchange, one after the other, except for readBody, which may run in
// another one meanwhile, and setBodyDeadline, which may be called while it does. An error of a method that sends means
// that the client is gone, or does not read: os.ErrDeadlineExceeded.
type downstream interface {
	// readBody reads the content of the request's body, without framing. At the end it returns io.EOF, perhaps with the
	// last bytes, and trailers holds. Malformed framing is an *h1.Error.
	readBody(p []byte) (int, error)
	// trailers returns those of the request's body, once readBody has returned io.EOF. They are as they came: which of
	// them may pass is the exchange's business.
	trailers() []h1.Field
	// setBodyDeadline makes a readBody that waits, and later ones, return os.ErrDeadlineExceeded at that time. It does not
	// break anything: with a later deadline, or with the zero time for none, reading goes on where it was.
	setBodyDeadline(t time.Time)
	// hasBufferedBody reports whether something has come behind the head already, so that the client need not be asked for its body.
	hasBufferedBody() bool

	// writeInterim passes an interim response on: 1xx, but not 101.
	writeInterim(res *h1.Response) error
	// writeHeader begins the response. Of its fields those pass for which passesBack holds; via, if not empty, is the value
	// of a Via field to be added. How the body ends for the client is the front's business: res.Framing says how it came,
	// and res.Length how long it is if that is known. Nothing need be sent before flush.
	writeHeader(res *h1.Response, via []byte) error
	// write sends a part of the body's content, or keeps it until flush. It does not hold on to p.
	write(p []byte) error
	// flush sends what was kept.
	flush() error
	// finish ends the body, with these trailers, and flushes. It is called for responses without a body, too.
	finish(trailers []h1.Field) error
	// abort breaks the response off such that the client cannot take it for complete.
	abort()
	// disableKeepAlive says that no further request is to be read from this connection.
	disableKeepAlive()

	// watchDisconnect calls gone, once, if the client goes away while it waits for its response. The request's body has been read
	// by then. stop ends that and returns when gone is not running any more.
	watchDisconnect(gone func()) (stop func())

	// observeWrites has r told, by write and flush, while the client keeps them waiting.
	observeWrites(r socket.Reader)

	// upgrade is called before respond with a 101. It returns the client's end of the tunnel, to be used after finish.
	upgrade() *socket.Stream
	// beginLocal is called before a page of ours answers, for which Shutdown does not wait. It returns where the request came in.
	beginLocal() (*Server, *trackedConn)
}

// What only some fronts can do. The exchange asks for these methods, never for which front it has.
type (
	splicer interface {
		// spliceTarget returns the socket to which the kernel may pass the rest of a body of known length, after flush; nil if there is none.
		spliceTarget() *net.TCPConn
	}
	responseChecker interface {
		// checkResponse returns why a member's response is not to be passed on to this client, as a problem; or nil.
		checkResponse(res *h1.Response) error
	}
)

// connInfo is how a request came to us.
type connInfo struct {
	peer        netip.Addr     // at the other end of the connection, or who the PROXY header says that is
	peerPort    uint16         // and its port
	socketPeer  netip.Addr     // at the other end of the connection, whatever a PROXY header says
	local       netip.AddrPort // at our end
	tls         bool
	noHops      bool                       // no hop is believed here
	proto       string                     // "HTTP/1.1"; "" for the version of the request's head
	pinnedConns *atomic.Pointer[pool.Ties] // of the connection; nil: there can be none

	proxiedTLS bool // the PROXY header reports that the client used TLS

	listener string      // its name
	cert     *clientCert // that the client has shown; nil: none
}
