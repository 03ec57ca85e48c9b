package proxy

import (
	"io"
	"net/http"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
)

// challengePath is where an authority asks whether a name is ours (RFC 8555, section 8.3).
const challengePath = "/.well-known/acme-challenge/"

// ownPage returns what answers a request that is for the agent itself, whatever routes and limits say: another agent's
// message, or an authority's challenge. It is nil for all others.
func (x *exchange) ownPage() http.Handler {
	cfg := &x.h.cfg
	if x.req.Has(h1.BackhandHop) {
		if string(x.req.Value(h1.BackhandHop)) == "channel" && !x.a.noHops && cfg.Accept != nil && cfg.Accept(x.a.socket) {
			return cfg.Channel
		}
		return nil
	}
	token, is := strings.CutPrefix(headers.UnsafeString(x.req.Path), challengePath)
	if !is || cfg.Challenge == nil || x.req.MethodID != h1.MethodGet {
		return nil
	}
	answer := cfg.Challenge(strings.Clone(headers.HostName(x.host)), strings.Clone(token))
	if answer == "" {
		return nil // a web server may have a client of its own
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		_, _ = io.WriteString(w, answer) // an error means that the client has gone
	})
}
