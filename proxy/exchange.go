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
	h1   h1Front // the front, if the request came over HTTP/1
	at   attempt // the present one
	wait waits
	perRequest
	req h1.Request // the request's head
	h2  h2Front    // the front, if it came over HTTP/2

	load   []byte // what tellLoad has written
	proof  []byte // what tellAgent has written
	target []byte // see targetBetween
	goal   []byte // see rewrite
	full   []byte // see pathAt
	values []byte // see written

	room  [4]*route // for layers
	id    [32]byte  // see requestID
	asked *asked    // see conditions; nil until a route has one

	spareClass requestClass // see class

	hopSeen hop.Info // over which the request came, if it is believed; written before it is read, as the next one
	claimed Claim    // that is being signed, or checked
}

// perRequest is what is forgotten with a request. The rest of an exchange keeps memory for the next one. A hedge runs on a
// copy of it: an attempt changes nothing that it points to.
type perRequest struct {
	h    *Handler
	site *site
	f    front

	now time.Time // when the clock was last read: reading it is not free, and little time passes without a wait

	over     bool // it has come to its end
	isStatus bool
	together bool // with others of its connection: it is a stream of HTTP/2
	ruled    bool // its layers have rules
	counted  bool // as under way
	again    bool // counted as handed over again
	orphan   bool // its member died, see noteDeath
	isTwin   bool // it is the copy on which a hedge runs
	isStream bool // see expectsStream
	reason   failure.Reason
	key      uint64       // see classKey; 0: not computed yet
	status   int          // that was sent; 0: none
	sent     int64        // bytes of the response's body
	res      *h1.Response // the head of the response; nil: nothing of it has come
	hop      *hop.Info    // over which the request came: hopSeen; nil: from a client
	route    *route       // that has the farm; nil: none
	listener *listener    // at which a client came in, if that makes a difference
	orders   *orders      // of its cookies; nil: none
	hedge    *hedge       // beside the present attempt; nil: none
	body     requestBody

	out Outcome

	// What is not needed any more when the response is there.

	a      *arrival
	path   urlpath.Path
	query  string // without question mark
	host   string // as it came
	to     []byte // path as members get it, below that of their own URL; nil: as it came
	client headers.Forwarding

	layers    layers
	access    layers // the routes whose access rules apply
	terms     hop.RouteLimits
	otherHost string // that members are told; "": the client's
	supposed  bool   // nobody has sent it, see Explain

	chosen   decision       // to whom it goes; here, since it is hot, and the stack of one connection among many is not
	tried    []*node.Member // who was asked
	ownTried []*Origin      // of our own, those that were asked
	limited  bool           // some member got a limit
	missed   missed         // of tried, those that it did not get through to
	bounces  []*node.Member // of tried, those that refused for their limit
	insists  bool           // no member gets a limit any more

	own        http.Handler // see ownPage
	resOptions []byte       // what the response's Connection field says, if trailers may come
	location   string       // where a redirect leads
}

// newExchange returns an exchange for a request that is about to be read into req. It goes back by release.
func (h *Handler) newExchange() *exchange {
	x := h.exchanges.Get().(*exchange)
	x.forget()
	x.h, x.site = h, h.site.Load()
	return x
}

// forget forgets the request before. That is done when the next one begins and not when that ended, when most of it was cold.
func (x *exchange) forget() {
	x.perRequest, x.wait = perRequest{}, waits{}
	x.at.perAttempt = perAttempt{}
	x.values = x.values[:0]
	x.req.Reset()
}

// release gives back what the request has used. It is called after a mistake of ours, too.
func (x *exchange) release() {
	if x.f != nil && !x.over {
		x.giveUp()
		return
	}
	x.body.release()
	if x.together {
		x.h2 = h2Front{}
	} else {
		x.h1.release()
	}
	x.at.body.reset()
	x.at.x = nil
	putResponse(x.res)
	x.h.exchanges.Put(x)
}

// giveUp ends an exchange that a mistake of ours has broken off, so that nothing stays counted and no connection open. It
// is not used again: nobody knows who still holds what of it.
func (x *exchange) giveUp() {
	defer x.uncount()
	x.endHedge()
	x.wait.end()
	x.body.stop()
	x.body.spooled.Close()
	if x.at.x != nil {
		x.at.drop()
		x.at.end(node.GaveUp)
	}
}

// serve carries the request in req from the client's end to its end.
func (x *exchange) serve(f front, a *arrival) {
	x.begin(f, a)
	err := x.admit()
	switch {
	case err != nil:
		x.fail(err)
	case x.isStatus:
		x.servePage()
	default:
		x.counted = true
		x.h.inFlight.begin()
		x.forward()
	}
	x.end()
}

// refuse answers what is no request.
func (x *exchange) refuse(f front, a *arrival, err error) {
	method, target := x.req.Method, x.req.Target // as far as there were any
	x.req.Reset()
	x.req.Minor = 1
	x.begin(f, a)
	if len(method) > 0 && len(target) > 0 {
		x.out.Method, x.out.Target = headers.UnsafeString(method), headers.UnsafeString(target) // for the log, which escapes them
	}
	x.f.closeAfter()
	x.fail(err)
	x.end()
}

// tick reads the clock. Whoever has waited calls it.
func (x *exchange) tick() time.Time {
	x.now = x.h.cfg.Now()
	return x.now
}

func (x *exchange) begin(f front, a *arrival) {
	x.f, x.a, x.listener = f, a, x.site.listener(a.listener)
	f.tellWaits(x)
	x.client.Client = a.peer
	x.host = headers.UnsafeString(x.req.Host)
	x.body.begin(x)
	o := &x.out // one by one: a literal would be made on the stack, and copied
	o.Start, o.Client, o.Method, o.Target = x.tick(), a.peer, headers.UnsafeString(x.req.Method), headers.UnsafeString(x.req.Target)
	o.Proto, o.Host, o.Referer, o.UserAgent = a.proto, x.host, headers.UnsafeString(x.req.Value(h1.Referer)), headers.UnsafeString(x.req.Value(h1.UserAgent))
	switch {
	case a.proto != "" || len(x.req.Method) == 0:
	case x.req.Minor == 0:
		o.Proto = "HTTP/1.0"
	default:
		o.Proto = "HTTP/1.1"
	}
	x.wait.begin(o.Start, x.site.Total)
}

// admit finds out what the request is, and refuses what goes nowhere.
func (x *exchange) admit() error {
	x.own = x.ownPage()
	if x.own != nil {
		x.isStatus = true
		return nil
	}
	err := x.identify()
	if most := x.maxBody(); err == nil && most > 0 && x.req.Length > most {
		return failure.New(failure.BodyTooLarge, nil)
	}
	return err
}

// identify finds out whether the request is for a page of ours, came over a hop, or takes a route.
func (x *exchange) identify() error {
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
	x.isStatus, err = x.site.findStatus(&x.path)
	if err != nil {
		return err
	}
	if x.isStatus {
		return x.guardStatus()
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
		x.orders = x.site.Cookie.read(&x.req.Section, x.now)
	}
	return x.findRoute()
}

// lastForwarder refuses to pass on what may not go further (RFC 9110, section 7.6.2).
func (x *exchange) lastForwarder() error {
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
	err := x.body.fill()
	if err == nil {
		err = x.attempts()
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
	defer x.tick()
	x.reason = failure.ReasonOf(err)
	if !x.reason.IsIntended() {
		x.out.Err = err
	}
	switch x.reason {
	case failure.ClientGone:
		x.f.abort()
		return
	case failure.ClientTimeout, failure.BadBody, failure.BodyTooLarge, failure.TooLargeToBuffer, failure.BufferFailed:
		x.f.closeAfter()
	}
	if x.hop != nil && x.refusedAs() != "" {
		if o := x.site.origin(x.hop.Farm); o != nil {
			o.Meter.Refuse()
		}
	}
	x.answer(err)
}

// end tells the outcome. What was sent last has read the clock.
func (x *exchange) end() {
	x.wait.end()
	o := &x.out
	o.Took = x.now.Sub(o.Start)
	o.Status, o.Bytes = x.status, x.sent
	if o.Status == 0 && x.reason == failure.ClientGone {
		o.Status = StatusClientGone
	}
	o.Reason = x.reason.Label()
	if x.reason == failure.MalformedHead {
		o.Reason = failure.MalformedLabel(o.Err)
	}
	if x.orders != nil {
		o.Cookies = x.orders.results()
	}
	if x.h.cfg.Done != nil {
		x.h.cfg.Done(o)
	}
	x.over = true
	x.uncount()
}

// uncount counts the request as under way no more.
func (x *exchange) uncount() {
	if x.again {
		x.again = false
		x.h.again.Add(-1)
	}
	if x.counted {
		x.counted = false
		x.h.inFlight.end() // last, so that Drain returns after the last Done
	}
}

// front is the client's end of an exchange: a connection that speaks HTTP/1 (conn.go), or a stream of HTTP/2 (http2_front.go).
//
// All methods are called by the goroutine of the exchange, one after the other, except for readBody, which may run in
// another one meanwhile, and setBodyDeadline, which may be called while it does. An error of a method that sends means
// that the client is gone, or does not read: os.ErrDeadlineExceeded.
type front interface {
	// readBody reads the content of the request's body, without framing. At the end it returns io.EOF, perhaps with the
	// last bytes, and trailers holds. Malformed framing is an *h1.Error.
	readBody(p []byte) (int, error)
	// trailers returns those of the request's body, once readBody has returned io.EOF. They are as they came: which of
	// them may pass is the exchange's business.
	trailers() []h1.Field
	// setBodyDeadline makes a readBody that waits, and later ones, return os.ErrDeadlineExceeded at that time. It does not
	// break anything: with a later deadline, or with the zero time for none, reading goes on where it was.
	setBodyDeadline(t time.Time)
	// hasReadAhead reports whether something has come behind the head already, so that the client need not be asked for its body.
	hasReadAhead() bool

	// inform passes an interim response on: 1xx, but not 101.
	inform(res *h1.Response) error
	// respond begins the response. Of its fields those pass for which passesBack holds; via, if not empty, is the value
	// of a Via field to be added. How the body ends for the client is the front's business: res.Framing says how it came,
	// and res.Length how long it is if that is known. Nothing need be sent before flush.
	respond(res *h1.Response, via []byte) error
	// write sends a part of the body's content, or keeps it until flush. It does not hold on to p.
	write(p []byte) error
	// flush sends what was kept.
	flush() error
	// finish ends the body, with these trailers, and flushes. It is called for responses without a body, too.
	finish(trailers []h1.Field) error
	// abort breaks the response off such that the client cannot take it for complete.
	abort()
	// closeAfter says that no further request is to be read from this connection.
	closeAfter()

	// watch calls gone, once, if the client goes away while it waits for its response. The request's body has been read
	// by then. stop ends that and returns when gone is not running any more.
	watch(gone func()) (stop func())

	// tellWaits has r told, by write and flush, while the client keeps them waiting.
	tellWaits(r socket.Reader)

	// upgrade is called before respond with a 101. It returns the client's end of the tunnel, to be used after finish.
	upgrade() *socket.Stream
	// page is called before a page of ours answers, for which Shutdown does not wait. It returns where the request came in.
	page() (*Server, *tracked)
}

// What only some fronts can do. The exchange asks for these methods, never for which front it has.
type (
	splicer interface {
		// spliceTo returns the socket to which the kernel may pass the rest of a body of known length, after flush; nil if there is none.
		spliceTo() *net.TCPConn
	}
	choosy interface {
		// objects returns why a member's response is not to be passed on to this client, as a problem; or nil.
		objects(res *h1.Response) error
	}
)

// arrival is how a request came to us.
type arrival struct {
	peer   netip.Addr     // at the other end of the connection, or who the PROXY header says that is
	port   uint16         // and its port
	socket netip.Addr     // at the other end of the connection, whatever a PROXY header says
	local  netip.AddrPort // at our end
	tls    bool
	noHops bool                       // no hop is believed here
	proto  string                     // "HTTP/1.1"; "" for the version of the request's head
	ties   *atomic.Pointer[pool.Ties] // of the connection; nil: there can be none

	proxiedTLS bool // the PROXY header reports that the client used TLS

	listener string      // its name
	cert     *clientCert // that the client has shown; nil: none
}
