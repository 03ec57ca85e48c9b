package proxy

import (
	"backhand/proxy/errorpage"
	"backhand/proxy/internal/routing/filter/access"
	"backhand/proxy/internal/routing/filter/redirect"
	"backhand/proxy/internal/routing/router"
	"backhand/proxy/internal/routing/when"
	"backhand/proxy/route"
)

// The values of [route.Buffering].

// CheckAnswer validates a route.Route.Answer value, where 0 means unset.
func CheckAnswer(status int, redirects bool) error { return router.CheckAnswer(status, redirects) }

// CheckRedirect validates a route.Route.Redirect value.
func CheckRedirect(target string) error {
	if target == "" || target == route.RedirectHTTPS {
		return nil
	}
	_, err := redirect.Parse(target, "", 0)
	return err
}

// NewErrorPage returns the page for a file with the given content, which it retains. The file's
// extension determines the media type, unless the content is a complete HTTP response.
func NewErrorPage(file string, content []byte) (*errorpage.Page, error) {
	page, err := errorpage.Parse(file, content)
	if err != nil {
		return nil, err
	}
	return &page, nil
}

// CheckWhen validates a route.Route.When value.
func CheckWhen(condition string) error {
	_, err := when.Compile(condition)
	return err
}

// CheckRateBy validates a [route.Rules.RateBy] value.
func CheckRateBy(text string) error {
	_, err := access.ParseRateKey(text)
	return err
}
