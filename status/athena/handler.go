package athena

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
)

// DefaultPath is where the interface is unless the file says otherwise, as in mod_athena.
const DefaultPath = "/athena"

// Part is a part of the interface to which access is given.
type Part uint8

// The parts, as mod_athena's directories had them.
const (
	PartBalance Part = iota
	PartStatus
	PartUpdate
	PartMirror
)

// String returns the word that stands in the path and in the file.
func (p Part) String() string {
	switch p {
	case PartBalance:
		return "balance"
	case PartStatus:
		return "status"
	case PartUpdate:
		return "update"
	}
	return "mirror"
}

// Config is what New needs.
type Config struct {
	// Path is below which everything is. Default: DefaultPath.
	Path string
	// Engine is asked and told. Required.
	Engine Engine
	// Allow says who may use a part. It is asked for the TCP peer and for every address that the request names in
	// X-Forwarded-For, X-Real-Ip or Forwarded. Default: loopback only, for all parts.
	Allow func(part Part, addr netip.Addr) bool
	// Tokens are what has to be sent besides, for the parts that they open. They are only read. Default: none, and nothing has to.
	Tokens []Token
	// Mirror takes in what other engines tell. Default: mirroring is not enabled.
	Mirror Mirror
	// Log hears of what the engine should not have done. Default: nobody does.
	Log *slog.Logger
	// Now is the time. Default: time.Now.
	Now func() time.Time
	// Counts is where it counts, so that a handler can go on where another one has stopped. Default: from 0.
	Counts *Counts
}

// Counts is what was done.
type Counts struct {
	Queries atomic.Uint64 // farms for which members were asked
	Updates atomic.Uint64 // of a farm or a physical, that were taken
	Refused atomic.Uint64 // requests over HTTP that were answered by an error

	Mirrored atomic.Uint64 // farms and physicals of which other engines told, and that are listed here
}

// New returns what answers below the path, as the package's documentation has it; everywhere else it answers 404.
func New(cfg Config) http.Handler {
	if cfg.Allow == nil {
		cfg.Allow = func(_ Part, a netip.Addr) bool { return a.IsLoopback() }
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	h := &handler{
		cfg: cfg, pathPrefix: "/", farmCodes: newFarmTable(), physCodes: newPhysTable(), engineCodes: newEngineTable(),
		textContentType: []string{"text/plain; charset=utf-8"}, jsonContentType: []string{"application/json"},
		noStore: []string{"no-store"}, noSniff: []string{"nosniff"}, counts: cmp.Or(cfg.Counts, new(Counts)),
	}
	if path := strings.Trim(cmp.Or(cfg.Path, DefaultPath), "/"); path != "" {
		h.pathPrefix = "/" + path + "/"
	}
	h.exchangePool.New = func() any { return new(exchange) }
	for i := range cfg.Tokens {
		h.tokenParts |= newPartSet(cfg.Tokens[i].Parts...)
	}
	h.endpoints = h.newEndpoints()
	return h
}

type handler struct {
	cfg          Config
	pathPrefix   string // path below which everything is, with a slash at either end
	farmCodes    *codeTable[Farm]
	physCodes    *codeTable[Phys]
	engineCodes  *codeTable[Self]
	endpoints    map[string]endpoint
	tokenParts   partSet   // that need a token
	exchangePool sync.Pool // of *exchange

	textContentType, jsonContentType, noStore, noSniff []string // values of fields, shared by all replies and never written to

	counts *Counts

	mirrorMu sync.Mutex // held while what another engine tells is taken in
}

// endpoint is a path of the interface.
type endpoint struct {
	part           Part
	allowedMethods string // methods
	serve          func(*exchange) error
	startsRequest  func(*arg) bool // begins the next embedded request of a form
}

const (
	readMethods     = "GET, HEAD"
	writeMethods    = "GET, POST" // no HEAD: nobody expects that it changes something
	postOnlyMethods = "POST"
)

func (h *handler) newEndpoints() map[string]endpoint {
	return map[string]endpoint{
		"balance":       {PartBalance, writeMethods, h.serveBalance, isFarmArg},
		"status/farm":   {PartStatus, readMethods, h.serveFarmStatus, nil},
		"status/phys":   {PartStatus, readMethods, h.servePhysStatus, nil},
		"status/engine": {PartStatus, readMethods, h.serveEngineStatus, nil},
		"status/debug":  {PartStatus, readMethods, h.serveDebugStatus, nil},
		"update/farm":   {PartUpdate, writeMethods, h.serveFarmUpdate, h.farmCodes.isNameArg},
		"update/phys":   {PartUpdate, writeMethods, h.servePhysUpdate, h.physCodes.isNameArg},
		"mirror/farm":   {PartMirror, postOnlyMethods, h.serveMirrorFarm, nil},
		"mirror/phys":   {PartMirror, postOnlyMethods, h.serveMirrorPhys, nil},
	}
}

// endpointNames are the paths, in the order in which they are told.
const endpointNames = "balance, status/farm, status/phys, status/engine, status/debug, update/farm, update/phys, mirror/farm and " +
	"mirror/phys"

// exchange is one request over HTTP and its reply. It is used again, so that a query for members takes no memory.
type exchange struct {
	query
	req            *http.Request
	clientAddrs    []netip.Addr // the TCP peer, and for whom it asks
	tokenName      string       // who has the token that was asked for; "": none was
	balanceOptions []balanceOptions
	results        []balanceResult
	doneReports    []Ended
	receivedAt     time.Time // when the body of another engine began to come
	mirrorBody     []byte    // of another engine

	status        int
	authChallenge string // WWW-Authenticate; "": none
	respondJSON   bool   // the reply is JSON
	responseBody  []byte
}

// Exchanges that grew larger are not used again.
const (
	maxPooledBodyBytes = 64 << 10
	maxPooledArgs      = 1024
)

// ServeHTTP implements [http.Handler].
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x, _ := h.exchangePool.Get().(*exchange)
	*x = exchange{
		query: x.query, clientAddrs: x.clientAddrs[:0], balanceOptions: x.balanceOptions[:0], results: x.results[:0], doneReports: x.doneReports[:0],
		responseBody: x.responseBody[:0],
	}
	x.req, x.status = r, http.StatusOK
	x.reset("")
	x.respondJSON = strings.HasPrefix(r.Header.Get("Accept"), "application/json")
	if err := h.serve(x, w); err != nil {
		h.writeError(x, err)
	}
	header := w.Header()
	header["Cache-Control"], header["X-Content-Type-Options"] = h.noStore, h.noSniff
	header["Content-Type"] = h.textContentType
	if x.respondJSON && len(x.responseBody) > 0 {
		header["Content-Type"] = h.jsonContentType
	}
	if x.authChallenge != "" {
		header.Set("WWW-Authenticate", x.authChallenge)
	}
	w.WriteHeader(x.status)
	_, _ = w.Write(x.responseBody) // whether the client still waits for it is nobody's business
	if cap(x.responseBody) <= maxPooledBodyBytes && cap(x.args) <= maxPooledArgs {
		clear(x.results)
		clear(x.doneReports)
		x.reset("")
		x.req, x.mirrorBody = nil, nil
		h.exchangePool.Put(x)
	}
}

// serve finds out what is asked for, and whether this may be.
func (h *handler) serve(x *exchange, w http.ResponseWriter) error {
	name := h.relativePath(x.req.URL.Path)
	p, pathExists := h.endpoints[name]
	if err := h.authorize(x, p.part, pathExists); err != nil {
		return err
	}
	if !pathExists {
		return &httpError{http.StatusNotFound, "unknown path " + quoteTruncated(x.req.URL.Path) +
			": the paths under " + h.pathPrefix + " are " + endpointNames}
	}
	if p.part == PartMirror && h.cfg.Mirror == nil {
		return &httpError{http.StatusForbidden, mirrorDisabledMessage}
	}
	if m := x.req.Method; (m != http.MethodGet || p.part == PartMirror) && !containsMethod(p.allowedMethods, m) {
		w.Header().Set("Allow", p.allowedMethods)
		return &httpError{http.StatusMethodNotAllowed, "method " + quoteTruncated(m) + " is not allowed for " +
			name + ": use one of " + p.allowedMethods}
	}
	var err error
	switch {
	case p.part == PartMirror:
		err = h.readMirrorBody(x, w)
	case x.req.Method == http.MethodPost:
		err = x.parseBody(w, x.req, p.startsRequest)
	default:
		err = x.parseQueryString(x.req.URL.RawQuery)
	}
	if err != nil {
		return err
	}
	return p.serve(x)
}

// relativePath returns the part of a path that is relativePath ours, without a slash at its end; "" if it is not.
func (h *handler) relativePath(path string) string {
	name, ok := strings.CutPrefix(path, h.pathPrefix)
	if !ok {
		return ""
	}
	return strings.TrimSuffix(name, "/")
}

// containsMethod reports whether a list of methods has one.
func containsMethod(list, method string) bool {
	for m := range strings.SplitSeq(list, ", ") {
		if m == method {
			return true
		}
	}
	return false
}

// writeError makes a reply of an error.
func (h *handler) writeError(x *exchange, err error) {
	h.counts.Refused.Add(1)
	x.status = errorStatusCode(err)
	text := node.Printable(strings.ReplaceAll(err.Error()+x.escapingHint(err), "\n", "; "))
	x.responseBody = x.responseBody[:0]
	if x.respondJSON && x.writeJSON(map[string]string{"error": text}) == nil {
		return
	}
	x.respondJSON = false
	x.responseBody = append(append(x.responseBody, "error: "+text...), '\n')
}

// writeJSON appends a value to the reply as JSON.
func (x *exchange) writeJSON(v any) error {
	x.respondJSON = true
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	x.responseBody = append(append(x.responseBody, text...), '\n')
	return nil
}
