package proxy

import (
	"bytes"
	"errors"
	"net/http"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
)

// When members run their own ACME clients, such as certbot, only the member that placed an order
// can answer its challenge. The front therefore asks one member after another.
const (
	maxChallengeMembers = 32

	// The limit on additional attempts for each client, because anyone can request such a path.
	challengeAttemptBurst    = 1000
	challengeAttemptInterval = 100 * time.Millisecond

	minChallengeTokenLen = 22 // 128 bits in base64url (RFC 8555, section 8.3)
)

// challengeSearch is the state of the search for the member that can answer an ACME challenge.
type challengeSearch struct {
	misses int
	// best is the member to ask again if none has the answer: the first that redirected, because
	// the CA follows redirects, usually to HTTPS, or else the last that responded.
	best           *decision
	bestRedirects  bool
	isFinalAttempt bool
}

// canReturn reports whether the search has begun and can still return to its best member.
func (s *challengeSearch) canReturn() bool { return s.best != nil && !s.isFinalAttempt }

var errChallengeMissed = errors.New("the member cannot answer the ACME challenge")

// missedChallenge reports whether the request is an ACME challenge and the response is not its
// answer. Some applications respond to every path with 200 and a page.
func (x *exchange) missedChallenge() bool {
	token, ok := strings.CutPrefix(headers.UnsafeString(x.req.Path), urlpath.ACMEChallenge)
	if !ok || x.hop != nil || x.route == nil || x.req.MethodID != h1.MethodGet ||
		!isChallengeToken(token) || !x.canResend() {
		return false
	}
	return x.res.Status != http.StatusOK ||
		bytes.HasPrefix(x.res.Value(h1.ContentType), []byte("text/html"))
}

func isChallengeToken(token string) bool {
	const base64URL = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	return len(token) >= minChallengeTokenLen && strings.TrimLeft(token, base64URL) == ""
}

// retryChallenge chooses another member and discards the response, which does not count as a
// failure. If the search is over, it keeps the response and returns false.
//
//go:noinline
func (x *exchange) retryChallenge() bool {
	s := &x.challenge
	if s.isFinalAttempt || x.res.Status < http.StatusOK ||
		x.h.challengeAttempts.Take(x.client.Client, x.now) > 0 {
		return false
	}
	redirected := x.res.Status/100 == 3
	if !s.bestRedirects {
		s.best, s.bestRedirects = new(x.chosen), redirected
	}
	x.markTried(&x.chosen)
	s.misses++
	found := s.misses < maxChallengeMembers && x.chooseUntriedMember()
	if !found && !redirected && s.bestRedirects {
		x.chosen = *s.best
		s.isFinalAttempt = true
		found = true
	}
	if found {
		x.at.discardBody()
		x.updateNow()
		x.at.end(node.GaveUp)
	}
	return found
}

// retryChallengeAfterError is retryAfterError for a search in which a member has responded already.
// A dead member must not replace that response with an error or a fallback.
func (x *exchange) retryChallengeAfterError(last error) error {
	if x.retryPolicyFor(last) == retryNever {
		return last
	}
	x.markTried(&x.chosen)
	x.recordUnreached(failure.ReasonOf(last))
	s := &x.challenge
	if !x.chooseUntriedMember() {
		x.chosen, s.isFinalAttempt = *s.best, true
	}
	return nil
}

// chooseUntriedMember sets x.chosen to another member of the farm, but never to a fallback.
func (x *exchange) chooseUntriedMember() bool {
	chosen := x.chosen
	outcome := x.outcome
	cookies := x.routingCookies.clone()
	if x.chooseNext(errChallengeMissed) == nil && x.chosen.fallback == noFallback {
		return true
	}
	x.chosen = chosen
	x.outcome = outcome
	x.routingCookies = cookies
	return false
}
