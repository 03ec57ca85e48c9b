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

	"backhand/gossip/text/human"
)

// DefaultPath is the default path prefix of the API, as in mod_athena.
const DefaultPath = "/athena"

// Part is a section of the API with its own access control.
type Part uint8

// The parts correspond to mod_athena's directories.
const (
	PartBalance Part = iota
	PartStatus
	PartUpdate
	PartMirror
)

// String returns the name used in paths and in the configuration.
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

// Config configures the handler returned by [New].
type Config struct {
	// Path is the path prefix of all endpoints. Default: DefaultPath.
	Path string
	// Engine answers queries and applies updates. Required.
	Engine Engine
	// Allow reports whether an address may use a part. It is called for the TCP peer and for every
	// address in X-Forwarded-For, X-Real-Ip and Forwarded. Default: loopback only.
	Allow func(part Part, addr netip.Addr) bool
	// Tokens are required, in addition, for the parts that they list. The slice is not modified.
	Tokens []Token
	// Mirror applies state sent by other agents. If nil, mirroring is disabled.
	Mirror Mirror
	// Log receives unexpected engine errors. Default: discard.
	Log *slog.Logger
	// Now returns the current time. Default: time.Now.
	Now func() time.Time
	// Counts lets a new handler continue the counters of an old one. Default: new counters.
	Counts *Counts
}

// Counts holds the API's usage counters.
type Counts struct {
	Queries atomic.Uint64 // farms queried for members
	Updates atomic.Uint64 // accepted updates of a farm or physical
	Refused atomic.Uint64 // HTTP requests that got an error response

	Mirrored atomic.Uint64 // mirrored entries received for locally configured farms and physicals
}

// New returns a handler that serves the API under cfg.Path and responds with 404 elsewhere.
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
	pathPrefix   string // begins and ends with a slash
	farmCodes    *codeTable[Farm]
	physCodes    *codeTable[Phys]
	engineCodes  *codeTable[Self]
	endpoints    map[string]endpoint
	tokenParts   partSet   // parts that require a token
	exchangePool sync.Pool // of *exchange

	textContentType, jsonContentType, noStore, noSniff []string // shared header values; read-only

	counts *Counts

	mirrorMu sync.Mutex // serializes applyMirrorBody
}

type endpoint struct {
	part           Part
	allowedMethods string // value of the Allow header
	serve          func(*exchange) error
	startsRequest  func(*arg) bool // reports whether a form argument starts an embedded request
}

const (
	readMethods     = "GET, HEAD"
	writeMethods    = "GET, POST" // no HEAD, which must not have side effects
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
		"check/phys":    {PartUpdate, writeMethods, h.servePhysCheck, h.physCodes.isNameArg},
		"mirror/farm":   {PartMirror, postOnlyMethods, h.serveMirrorFarm, nil},
		"mirror/phys":   {PartMirror, postOnlyMethods, h.serveMirrorPhys, nil},
	}
}

// endpointNames lists the endpoints for error messages.
const endpointNames = "balance, status/farm, status/phys, status/engine, status/debug, update/farm, update/phys, " +
	"check/phys, mirror/farm and mirror/phys"

// exchange holds one HTTP request and its response. It is pooled, so balance queries do not
// allocate.
type exchange struct {
	query
	req            *http.Request
	clientAddrs    []netip.Addr // the TCP peer, then the forwarded addresses
	tokenName      string       // owner of the token; empty if none was required
	balanceOptions []balanceOptions
	results        []balanceResult
	doneReports    []Ended
	receivedAt     time.Time // when reading of mirrorBody began
	mirrorBody     []byte

	status        int
	authChallenge string // WWW-Authenticate value, if any
	respondJSON   bool
	responseBody  []byte
}

// Exchanges that have grown beyond these limits are not returned to the pool.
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
	_, _ = w.Write(x.responseBody) // the client may be gone
	if cap(x.responseBody) <= maxPooledBodyBytes && cap(x.args) <= maxPooledArgs {
		clear(x.results)
		clear(x.doneReports)
		x.reset("")
		x.req, x.mirrorBody = nil, nil
		h.exchangePool.Put(x)
	}
}

// serve authorizes, parses and dispatches the request.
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

// relativePath strips the API's prefix and a trailing slash. It returns "" for other paths.
func (h *handler) relativePath(path string) string {
	name, ok := strings.CutPrefix(path, h.pathPrefix)
	if !ok {
		return ""
	}
	return strings.TrimSuffix(name, "/")
}

// containsMethod reports whether the comma-separated list contains method.
func containsMethod(list, method string) bool {
	for m := range strings.SplitSeq(list, ", ") {
		if m == method {
			return true
		}
	}
	return false
}

// writeError replaces the response with an error message.
func (h *handler) writeError(x *exchange, err error) {
	h.counts.Refused.Add(1)
	x.status = errorStatusCode(err)
	text := human.Printable(strings.ReplaceAll(err.Error()+x.escapingHint(err), "\n", "; "))
	x.responseBody = x.responseBody[:0]
	if x.respondJSON && x.writeJSON(map[string]string{"error": text}) == nil {
		return
	}
	x.respondJSON = false
	x.responseBody = append(append(x.responseBody, "error: "+text...), '\n')
}

// writeJSON appends v to the response as JSON.
func (x *exchange) writeJSON(v any) error {
	x.respondJSON = true
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	x.responseBody = append(append(x.responseBody, text...), '\n')
	return nil
}
