package proxy

import (
	"fmt"
	"strconv"
	"strings"

	"backhand/proxy/internal/errorpage"
	"backhand/proxy/internal/filter/access"
	"backhand/proxy/internal/filter/redirect"
	"backhand/proxy/internal/router"
	"backhand/proxy/internal/when"
	"backhand/proxy/route"
)

// Route maps requests to a farm and a chain, a redirect, or a fixed response.
// It is documented at [backhand/proxy/route.Route].
type Route = route.Route

// Rules are a route's access rules, limits and header changes.
// It is documented at [backhand/proxy/route.Rules].
type Rules = route.Rules

// Field is a rule that sets, adds or removes a request or response header.
// It is documented at [backhand/proxy/route.Field].
type Field = route.Field

// Rate is a rate limit.
// It is documented at [backhand/proxy/route.Rate].
type Rate = route.Rate

// ForwardAuth lets an external service decide on each request.
// It is documented at [backhand/proxy/route.ForwardAuth].
type ForwardAuth = route.ForwardAuth

// ResponseRules select error pages and compression for a site or a route.
// It is documented at [backhand/proxy/route.ResponseRules].
type ResponseRules = route.ResponseRules

// ErrorPage is an immutable body for error responses.
// It is documented at [backhand/proxy/route.ErrorPage].
type ErrorPage = route.ErrorPage

// Split gives each of several farms a percentage of a route's clients.
// It is documented at [backhand/proxy/route.Split].
type Split = route.Split

// Buffering selects the bodies that the agent stores for slow clients.
// It is documented at [backhand/proxy/route.Buffering].
type Buffering = route.Buffering

// The values of [route.Buffering].
const (
	BufferNone     Buffering = route.BufferNone
	BufferRequest  Buffering = route.BufferRequest
	BufferResponse Buffering = route.BufferResponse
	BufferBoth     Buffering = route.BufferBoth
)

// RedirectHTTPS is the Route.Redirect value that redirects http requests to https and passes
// others.
const RedirectHTTPS = route.RedirectHTTPS

// CheckAnswer validates a Route.Answer value, where 0 means unset.
func CheckAnswer(status int, redirects bool) error { return router.CheckAnswer(status, redirects) }

// CheckRedirect validates a Route.Redirect value.
func CheckRedirect(target string) error {
	if target == "" || target == RedirectHTTPS {
		return nil
	}
	_, err := redirect.Parse(target, "", 0)
	return err
}

// NewErrorPage returns the page for a file with the given content, which it retains. The file's
// extension determines the media type, unless the content is a complete HTTP response.
func NewErrorPage(file string, content []byte) (*ErrorPage, error) {
	page, err := errorpage.Parse(file, content)
	if err != nil {
		return nil, err
	}
	return new(ErrorPage(errorpage.Wrap(page))), nil
}

// CheckWhen validates a Route.When value.
func CheckWhen(condition string) error {
	_, err := when.Compile(condition)
	return err
}

// CheckRateBy validates a [route.Rules.RateBy] value.
func CheckRateBy(text string) error {
	_, err := access.ParseRateKey(text)
	return err
}

// ParseSplit parses and validates the result of [route.Split.String], such as "canary=5 web=95". A
// percentage may end with a percent sign.
func ParseSplit(text string) (Split, error) {
	s := Split{}
	for word := range strings.FieldsSeq(text) {
		farm, number, _ := strings.Cut(word, "=")
		percent, err := strconv.Atoi(strings.TrimSuffix(number, "%"))
		if err != nil {
			return nil, fmt.Errorf("invalid share %q: want a farm and a whole percentage, "+
				"such as canary=5", word)
		}
		if _, isRepeated := s[farm]; isRepeated {
			return nil, fmt.Errorf("farm %q has two shares", farm)
		}
		s[farm] = percent
	}
	if err := s.Check(); err != nil {
		return nil, err
	}
	return s, nil
}
