package page

import (
	"cmp"
	"context"
	"encoding/json"
	"html/template"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"backhand/gossip/text/human"
	"backhand/status"
	"backhand/status/clientaddr"
)

// DefaultPrefix is the default path of the status page, as was customary with mod_backhand.
const DefaultPrefix = "/backhand/"

// Config configures the handler returned by [NewHandler].
type Config struct {
	// Prefix is the page's path, with leading and trailing slashes. Default: DefaultPrefix.
	Prefix string
	// Source supplies the current data for requests. Required.
	Source status.Source
	// Allow reports whether an address may access the endpoints. Default: loopback only.
	Allow func(netip.Addr) bool
	// Metrics serves the "metrics" endpoint. Optional.
	Metrics http.Handler
	// Explain explains URLs entered on the page. If nil, the page has no such form.
	Explain Explainer
	// Ready returns an error unless the agent accepts requests. Anybody can read that, and cause the
	// call. Optional.
	Ready func(context.Context) error
	// Now returns the current time. Default: time.Now.
	Now func() time.Time
}

// NewHandler returns a handler for the prefix, with or without its trailing slash, and these paths:
//
//	(empty)     the status page; query parameters select what it shows
//	view.json   the same data as JSON
//	metrics     Prometheus metrics
//	live        200 while the process runs
//	ready       200 if the agent accepts requests, 503 while it is starting, draining or stopping
//
// Except for live and ready, the TCP peer and every address in X-Forwarded-For, X-Real-Ip and
// Forwarded must be allowed. Otherwise the response is 403.
func NewHandler(cfg Config) http.Handler {
	if cfg.Prefix == "" {
		cfg.Prefix = DefaultPrefix
	}
	if cfg.Allow == nil {
		cfg.Allow = netip.Addr.IsLoopback
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	h := &handler{cfg: cfg, pageTemplate: sync.OnceValues(parseTemplates)}
	h.endpoints = map[string]http.HandlerFunc{
		"": h.servePage, "view.json": h.serveJSON, "live": h.serveLive, "ready": h.serveReady,
		"style.css": assetHandler("style.css", "text/css; charset=utf-8"),
		"page.js":   assetHandler("page.js", "text/javascript; charset=utf-8"),
		"icon.svg":  assetHandler("icon.svg", "image/svg+xml"),
	}
	if cfg.Metrics != nil {
		h.endpoints["metrics"] = cfg.Metrics.ServeHTTP
	}
	return h
}

type handler struct {
	cfg          Config
	pageTemplate func() (*template.Template, error) // parses on first use; an error would be a bug
	endpoints    map[string]http.HandlerFunc

	timelines historyCache[status.Timeline]
	pasts     historyCache[status.Past]

	mu         sync.Mutex
	cachedView *cachedView
}

// ServeHTTP implements [http.Handler].
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	name, ok := strings.CutPrefix(r.URL.Path, h.cfg.Prefix)
	if reason := h.denialReason(r); reason != "" && !(ok && (name == "live" || name == "ready")) {
		writeText(w, http.StatusForbidden, reason)
		return
	}
	serve := h.endpoints[name]
	if r.URL.Path+"/" == h.cfg.Prefix {
		serve, ok = h.redirectToSlash, true
	}
	switch {
	case !ok || serve == nil:
		writeText(w, http.StatusNotFound, "Not found. The status page is at "+h.cfg.Prefix)
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		header.Set("Allow", "GET, HEAD")
		writeText(w, http.StatusMethodNotAllowed, "The status page is read-only. Use GET or HEAD.")
	default:
		serve(w, r)
	}
}

// denialReason returns why access is denied, or "" if it is allowed.
func (h *handler) denialReason(r *http.Request) string {
	all, err := clientaddr.Append(nil, r)
	if err != nil {
		return "Cannot determine the client address: " + human.Printable(err.Error()) + "."
	}
	for _, a := range all {
		if !h.cfg.Allow(a) {
			return a.String() + " is not allowed. To allow it, add it to status.allow in the " +
				"agent's configuration file."
		}
	}
	return ""
}

// redirectToSlash adds the trailing slash, which the page's relative links need.
func (h *handler) redirectToSlash(w http.ResponseWriter, r *http.Request) {
	to := url.URL{Path: h.cfg.Prefix, RawQuery: r.URL.RawQuery}
	http.Redirect(w, r, to.String(), http.StatusFound)
}

func (h *handler) buildView(r *http.Request) status.View {
	s, info := h.cfg.Source()
	info.Viewer = describeClient(r)
	return status.NewView(s, info, h.cfg.Now())
}

// describeClient returns the peer address (mod_backhand's REMOTE_ADDR) and any forwarded addresses.
func describeClient(r *http.Request) string {
	all, err := clientaddr.Append(nil, r)
	if err != nil {
		return ""
	}
	var text strings.Builder
	text.WriteString(all[0].String())
	for i, a := range all[1:] {
		if i == 0 {
			text.WriteString(" for " + a.String())
		} else {
			text.WriteString(", " + a.String())
		}
	}
	return text.String()
}

// viewCacheTTL is how long polling pages share a view, so ten viewers cost little more than one.
const viewCacheTTL = 800 * time.Millisecond

// loadView returns the cached view if shared is set and the view is fresh. Otherwise it rebuilds
// it.
func (h *handler) loadView(shared bool) *cachedView {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now := h.cfg.Now(); !shared || h.cachedView == nil || now.Sub(h.cachedView.createdAt) >= viewCacheTTL {
		s, info := h.cfg.Source()
		v := newCachedView(status.NewView(s, info, now), h.cfg.Prefix)
		v.createdAt, v.history, v.configuredRoutes, v.info = now, info.History, info.Routes, info
		h.cachedView = v
	}
	return h.cachedView
}

func (h *handler) newPage(r *http.Request) page {
	q := r.URL.Query()
	p := page{cachedView: h.loadView(q.Has("live")), Options: parsePageOptions(q), Viewer: describeClient(r), CanExplain: h.cfg.Explain != nil}
	if p.Options.moment().After(p.cachedView.Now) {
		p.Options.Moment = ""
	}
	p.IsTunneled = isLoopbackHost(r.Host)
	p.statusPort = p.findStatusPort(r)
	h.readHistory(&p, q.Get("live") == "poll")
	// A poll would give another random choice each second.
	if p.CanExplain && p.Options.ExplainURL != "" && q.Get("live") != "poll" {
		p.Explanation = h.cfg.Explain.explainInput(p.Options.ExplainURL, cmp.Or(p.narrow().findDefaultSite(r.Host), r.Host), r)
	}
	return p
}

func (h *handler) servePage(w http.ResponseWriter, r *http.Request) {
	tmpl, err := h.pageTemplate()
	var body []byte
	if err == nil {
		body, err = h.newPage(r).render(tmpl)
	}
	if err != nil {
		writeText(w, http.StatusInternalServerError, "Cannot render the status page: "+human.Printable(err.Error())+".")
		return
	}
	writeResponse(w, "text/html; charset=utf-8", http.StatusOK, body)
}

func (h *handler) serveJSON(w http.ResponseWriter, r *http.Request) {
	body, err := json.MarshalIndent(h.buildView(r), "", "  ")
	if err != nil {
		writeText(w, http.StatusInternalServerError, "Cannot encode the status as JSON: "+human.Printable(err.Error())+".")
		return
	}
	writeResponse(w, "application/json", http.StatusOK, append(body, '\n'))
}

func (h *handler) serveLive(w http.ResponseWriter, _ *http.Request) {
	writeText(w, http.StatusOK, "live")
}

func (h *handler) serveReady(w http.ResponseWriter, r *http.Request) {
	if h.cfg.Ready != nil {
		if err := h.cfg.Ready(r.Context()); err != nil {
			writeText(w, http.StatusServiceUnavailable, err.Error())
			return
		}
	}
	writeText(w, http.StatusOK, "ready")
}

func assetHandler(name, contentType string) http.HandlerFunc {
	body, err := assets.ReadFile(name)
	return func(w http.ResponseWriter, _ *http.Request) {
		if err != nil {
			writeText(w, http.StatusInternalServerError, human.Printable(err.Error()))
			return
		}
		writeResponse(w, contentType, http.StatusOK, body)
	}
}

func writeText(w http.ResponseWriter, status int, message string) {
	writeResponse(w, "text/plain; charset=utf-8", status, []byte(message+"\n"))
}

// writeResponse writes a complete response. It ignores write errors: the client may be gone.
func writeResponse(w http.ResponseWriter, contentType string, status int, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}
