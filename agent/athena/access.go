package athena

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"backhand/status/clientaddr"
)

// authorize checks that every client address may use the part and that the request has the required
// token. For an unknown path, access to any part is enough to be told about the 404.
func (h *handler) authorize(x *exchange, part Part, pathExists bool) error {
	var err error
	x.clientAddrs, err = clientaddr.Append(x.clientAddrs, x.req)
	if err != nil {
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

// isCrossSiteRequest reports whether a browser sent, or may have sent, the request on behalf of
// another site. This guards against CSRF, because this API accepts updates by GET. Browsers send
// Sec-Fetch-Site only over HTTPS and to localhost, but their User-Agent always starts
// with "Mozilla/".
func isCrossSiteRequest(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "none", "same-origin":
		return false
	case "":
		return r.Header.Get("Origin") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/")
	}
	return true
}

// Length limits of a token, in visible ASCII characters. Shorter tokens could be guessed.
const (
	MinToken = 16
	MaxToken = 256
)

// Token is a bearer token, sent as "Authorization: Bearer TOKEN". Once any token lists a part,
// requests for that part require one of the tokens that list it.
type Token struct {
	Name  string            // owner, for logs and pages; trusted; need not be unique
	Hash  [sha256.Size]byte // SHA-256 of the token, so that the secret is not stored
	Parts []Part            // the parts that it grants access to
}

// partSet is a bit set of Part values.
type partSet uint8

const allParts partSet = 1<<PartBalance | 1<<PartStatus | 1<<PartUpdate | 1<<PartMirror

func newPartSet(list ...Part) (s partSet) {
	for _, p := range list {
		s |= 1 << p
	}
	return s
}

// bearerChallenge is the WWW-Authenticate challenge (RFC 6750).
const bearerChallenge = `Bearer realm="athena"`

// checkToken returns an error unless one of the wanted parts needs no token or the request has a
// token for one of them. The caller has already checked the client addresses.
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

// findToken returns the configured token that matches text, or nil. It runs in constant time.
func (h *handler) findToken(text string) (found *Token) {
	sum := sha256.Sum256([]byte(text))
	for i := range h.cfg.Tokens {
		if t := &h.cfg.Tokens[i]; subtle.ConstantTimeCompare(sum[:], t.Hash[:]) == 1 {
			found = t
		}
	}
	return found
}

// parseBearerToken extracts a valid token from exactly one Authorization header value.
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

// ValidToken reports whether s has MinToken to MaxToken visible ASCII characters.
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
