package proxy

import (
	"cmp"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/copies"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
)

// routeAnonymous routes the handler's own request for k without sending it. The result has no Keep
// unless the request is admitted to a route with copies. status is set if it is not admitted.
func (h *Proxy) routeAnonymous(k copies.Key) (to copies.Destination, status int) {
	x := h.newExchange()
	defer x.release()
	x.connInfo, x.isExplain = newCopierConn(k, copies.AnonymousAddr, netip.AddrPort{}), true
	x.listener, x.client.Client = x.site.listener(k.Listener), copies.AnonymousAddr
	x.updateNow()
	if _, err := h1.ParseRequest(copies.RequestHead(k), &x.site.agentLimits, &x.req); err != nil {
		return copies.Destination{Key: k}, http.StatusBadRequest
	}
	x.setHost()
	if err := x.admit(); err != nil {
		status, _ = failure.Response(failure.ReasonOf(err), err, "")
		return copies.Destination{Key: k}, status
	}
	key, spelling := x.copyKey()
	to.Key, to.Spelling = key.Clone(), strings.Clone(spelling)
	if x.keepsCopies() {
		to.Keep = x.rules.KeepCopies
	}
	return to, 0
}

// findKeep implements copies.Options.Keep. A maintenance page hides whether a copy could still be
// fetched, so the reload that removes the page decides.
func (h *Proxy) findKeep(k copies.Key, before time.Duration) time.Duration {
	switch to, status := h.routeAnonymous(k); {
	case status == http.StatusServiceUnavailable && h.site.Load().hasCopies:
		return before
	case to.Key == k:
		return to.Keep
	}
	return 0
}

// isNamedPage implements copies.Options.IsNamed.
func (h *Proxy) isNamedPage(k copies.Key) (isNamed, isKnown bool) {
	s := h.site.Load()
	if !k.IsPage || slices.Contains(s.NamedPages[k.Farm], k.Target) {
		return k.IsPage, true
	}
	hash := node.PageHash(k.Farm, k.Target)
	for _, m := range s.farmOf(h.cfg.Snapshot(), k.Farm).Members {
		if m.Node != nil && slices.Contains(m.Node.CheckedPages, hash) {
			return true, true
		}
		isKnown = isKnown || m.Node != nil
	}
	return false, isKnown
}

// locateURL implements copies.Options.Locate.
func (h *Proxy) locateURL(u *url.URL, isPage bool) copies.Destination {
	s := h.site.Load()
	host := strings.ToLower(u.Host)
	if port := u.Port(); port == "80" || port == "443" {
		host = strings.TrimSuffix(host, ":"+port)
	}
	l, scheme := s.findVisitorsListener(u.Scheme, headers.Port(host))
	to, _ := h.routeAnonymous(copies.Key{
		Listener: l.Name, Scheme: scheme, Host: host, Target: copies.Target(cmp.Or(u.EscapedPath(), "/"), u.RawQuery), IsPage: isPage,
	})
	to.Local = netip.AddrPortFrom(netip.IPv4Unspecified(), l.Port)
	return to
}

// findVisitorsListener returns where visitors arrive, and with which scheme, for a URL whose scheme
// and port may be empty. It prefers HTTPS, because applications behind a proxy often write http://.
func (s *site) findVisitorsListener(scheme, port string) (best Listener, _ string) {
	rank := func(l Listener) int {
		hasPort := strconv.Itoa(int(l.Port)) == cmp.Or(port, "443")
		return slices.Index([]bool{hasPort, l.TLS || l.BehindTLS, l.Port == 80, true}, true)
	}
	if open := slices.DeleteFunc(slices.Clone(s.Listeners), func(l Listener) bool { return l.NoClients }); len(open) > 0 {
		best = slices.MinFunc(open, func(a, b Listener) int { return rank(a) - rank(b) })
	}
	isSecuredByProxy := len(s.Trusted) > 0 && (scheme != "http" || s.ClientHeader == cloudflareClientHeader)
	if best.TLS || best.BehindTLS || isSecuredByProxy {
		return best, "https"
	}
	return best, "http"
}
