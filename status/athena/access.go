package athena

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"backhand/status/internal/clientaddr"
)

// authorize returns an error if one of those who ask may not use a part, or has not the token that it takes. Where there is nothing,
// whoever may use some part is told so.
func (h *handler) authorize(x *exchange, part Part, pathExists bool) error {
	var err error
	if x.clientAddrs, err = clientaddr.Append(x.clientAddrs, x.req); err != nil {
		return &httpError{http.StatusForbidden, "cannot determine the client address: " + err.Error()}
	}
	for _, a := range x.clientAddrs {
		switch {
		case pathExists && !h.cfg.Allow(part, a):
			return &httpError{http.StatusForbidden, fmt.Sprintf("%v may not use %v: see athena.allow "+
				"and athena.allow_%v in the agent's configuration file", a, part, part)}
		case !pathExists && !h.allowsAnyPart(a):
			return &httpError{http.StatusForbidden, fmt.Sprintf("%v may not use the Athena API: see "+
				"athena.allow in the agent's configuration file", a)}
		}
	}
	if (part == PartUpdate || part == PartMirror) && isCrossSiteRequest(x.req) {
		return &httpError{http.StatusForbidden, "browser requests from another site, or of unknown " +
			"origin, cannot make changes; use curl or 'backhand set'"}
	}
	if !pathExists {
		return h.checkToken(x, allParts)
	}
	return h.checkToken(x, newPartSet(part))
}

func (h *handler) allowsAnyPart(a netip.Addr) bool {
	for p := PartBalance; p <= PartMirror; p++ {
		if h.cfg.Allow(p, a) {
			return true
		}
	}
	return false
}

// isCrossSiteRequest reports whether a browser sent the request for a page that is not ours, or may have. Writes are GETs here, which
// any page in the browser of somebody on the right network could send. Browsers say for whom they ask only where they trust the way:
// over https, and to loopback by its own name.
func isCrossSiteRequest(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "none", "same-origin":
		return false
	case "":
		return r.Header.Get("Origin") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/") // as that of every browser begins
	}
	return true
}

// Bounds of a token, in visible ASCII characters: what is shorter can be guessed.
const (
	MinToken = 16
	MaxToken = 256
)

// Token is a secret that programs send for the parts that it opens, as "Authorization: Bearer TOKEN". A part that any token opens
// is closed to whoever sends none of those that do.
type Token struct {
	Name  string            // of who has it, for logs and pages; trusted. Several tokens may have one name
	Hash  [sha256.Size]byte // SHA-256 of the token: what we hold opens nothing
	Parts []Part            // that it opens
}

// partSet is a set of partSet.
type partSet uint8

const allParts partSet = 1<<PartBalance | 1<<PartStatus | 1<<PartUpdate | 1<<PartMirror

func newPartSet(list ...Part) (s partSet) {
	for _, p := range list {
		s |= 1 << p
	}
	return s
}

// bearerChallenge is what a challenge is for, as RFC 6750 has it.
const bearerChallenge = `Bearer realm="athena"`

// checkToken returns an error unless one of these parts needs no token, or the request has sent a token for one of them. Who may
// not by address has been refused before.
func (h *handler) checkToken(x *exchange, wanted partSet) error {
	if wanted&^h.tokenParts != 0 {
		return nil
	}
	const send = "send Authorization: Bearer TOKEN, with a token from the agent's athena.token_file"
	text, sent := parseBearerToken(x.req.Header["Authorization"])
	if !sent {
		x.authChallenge = bearerChallenge
		return &httpError{http.StatusUnauthorized, "a token is required: " + send}
	}
	t := h.findToken(text)
	switch {
	case t == nil:
		x.authChallenge = bearerChallenge + `, error="invalid_token"`
		if strings.Trim(text, `"'`) != text {
			return &httpError{http.StatusUnauthorized, "unknown token: send it without the quotes"}
		}
		return &httpError{http.StatusUnauthorized, "unknown token: " + send}
	case newPartSet(t.Parts...)&wanted == 0:
		x.authChallenge = bearerChallenge + `, error="insufficient_scope"`
		return &httpError{http.StatusForbidden, "the token of " + t.Name + " does not cover this path: " +
			"use a token that athena.token_file lists for it"}
	}
	x.tokenName = t.Name
	return nil
}

// findToken returns the token of that text; nil if there is none. How long it takes says nothing about those there are.
func (h *handler) findToken(text string) (found *Token) {
	sum := sha256.Sum256([]byte(text))
	for i := range h.cfg.Tokens {
		if t := &h.cfg.Tokens[i]; subtle.ConstantTimeCompare(sum[:], t.Hash[:]) == 1 {
			found = t
		}
	}
	return found
}

// parseBearerToken returns the token of the values of Authorization, of which there must be one; false if that is none.
func parseBearerToken(values []string) (token string, ok bool) {
	if len(values) != 1 {
		return "", false
	}
	scheme, token, ok := strings.Cut(values[0], " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return "", false
	}
	token = strings.Trim(token, " ")
	return token, ValidToken(token)
}

// ValidToken reports whether a text may be a token: MinToken to MaxToken visible ASCII characters.
func ValidToken(s string) bool {
	if len(s) < MinToken || len(s) > MaxToken {
		return false
	}
	for i := range len(s) {
		if s[i] <= ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}
