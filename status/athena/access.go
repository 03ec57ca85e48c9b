package athena

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"backhand/status/internal/asking"
)

// admit returns an error if one of those who ask may not use a part, or has not the token that it takes. Where there is nothing,
// whoever may use some part is told so.
func (h *handler) admit(x *exchange, part Part, there bool) error {
	var err error
	if x.asking, err = asking.Append(x.asking, x.r); err != nil {
		return &failure{http.StatusForbidden, "cannot determine the client address: " + err.Error()}
	}
	for _, a := range x.asking {
		switch {
		case there && !h.cfg.Allow(part, a):
			return &failure{http.StatusForbidden, fmt.Sprintf("%v may not use %v: see athena.allow "+
				"and athena.allow_%v in the agent's configuration file", a, part, part)}
		case !there && !h.anyPart(a):
			return &failure{http.StatusForbidden, fmt.Sprintf("%v may not use the Athena API: see "+
				"athena.allow in the agent's configuration file", a)}
		}
	}
	if (part == PartUpdate || part == PartMirror) && fromAnotherSite(x.r) {
		return &failure{http.StatusForbidden, "browser requests from another site, or of unknown " +
			"origin, cannot make changes; use curl or 'backhand set'"}
	}
	if !there {
		return h.prove(x, allParts)
	}
	return h.prove(x, setOf(part))
}

func (h *handler) anyPart(a netip.Addr) bool {
	for p := PartBalance; p <= PartMirror; p++ {
		if h.cfg.Allow(p, a) {
			return true
		}
	}
	return false
}

// fromAnotherSite reports whether a browser sent the request for a page that is not ours, or may have. Writes are GETs here, which
// any page in the browser of somebody on the right network could send. Browsers say for whom they ask only where they trust the way:
// over https, and to loopback by its own name.
func fromAnotherSite(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "none", "same-origin":
		return false
	case "":
		return r.Header.Get("Origin") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/") // as that of every browser begins
	}
	return true
}
