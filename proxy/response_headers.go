package proxy

import (
	"backhand/proxy/internal/compression"
	"backhand/proxy/internal/errorpage"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
)

// sendHeader completes the headers in x.res and starts the response. Every response passes through
// it, except for those of local handlers. page replaces the body, and may be nil.
func (x *exchange) sendHeader(source filter.Source, page *errorpage.Page) (*compression.Writer, error) {
	var via []byte // stays empty in the agent's own responses, so that a front can recognize them
	refusal := ""
	if source == filter.FromAgent {
		x.h.date.AddIfMissing(x.res, x.h.cfg.Now())
		refusal = x.refusalValue()
	} else {
		if source != filter.FromTunnel {
			x.h.date.AddIfMissing(x.res, x.at.respondedAt)
		}
		via = x.responseVia()
		x.rewriteResponseURLs()
	}
	if source == filter.FromMember || x.reason == failure.RouteRedirect {
		x.watchForRedirectLoop()
	}
	x.prepareHopHeaders(refusal)
	if source != filter.FromAgent {
		x.addSessionCookie()
	}
	if page != nil {
		page.SetHeaders(x.res)
	}
	if source == filter.FromMember && x.compresses() {
		return x.writeCompressibleHeader(via)
	}
	return nil, x.writeResponseHeader(via)
}

// responseVia returns the value to add to the response's Via header.
func (x *exchange) responseVia() []byte {
	switch {
	case x.at.dest.H2C:
		return x.h.via20
	case x.res.Minor == 0:
		return x.h.via10
	}
	return x.h.via11
}
