package forwardauth

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/header"
	"backhand/proxy/internal/routing/filter/template"
)

const defaultTimeout = 10 * time.Second

// Settings is a route.ForwardAuth.
type Settings struct {
	Farm           filter.Farm
	Host, Target   string
	CopyHeaders    []string
	RequestHeaders []header.Field
	Login          string
	Timeout        time.Duration
	AmbiguousPaths bool
}

// Compile returns the filter for s. With an error, it also returns the name of the invalid setting.
func Compile(s Settings) (g *Guard, setting string, err error) {
	g, setting, err = newGuard(s)
	g.identity = fmt.Sprintf("%q %q %q %#v %t", s.Farm.FarmName(), s.Host, s.Target, s.RequestHeaders, s.AmbiguousPaths)
	return g, setting, err
}

// Check is like Compile, but only validates the settings. It ignores Farm.
func Check(s Settings) (setting string, err error) {
	_, setting, err = newGuard(s)
	return setting, err
}

func newGuard(s Settings) (g *Guard, setting string, err error) {
	s.Timeout = cmp.Or(s.Timeout, defaultTimeout)
	g = &Guard{settings: s, loggedHeader: findLoggedHeader(s.CopyHeaders)}
	if err := checkURL(s.Host, s.Target); err != nil {
		return g, "url", err
	}
	for _, name := range s.CopyHeaders {
		if err := checkCopiedHeader(name); err != nil {
			return g, "copy_headers", fmt.Errorf("%q: %w", name, err)
		}
		g.copied = append(g.copied, strings.ReplaceAll(strings.ToLower(name), "_", "-"))
	}
	slices.Sort(g.copied)
	for _, f := range s.RequestHeaders {
		rule, err := header.Compile(f, false)
		if err != nil {
			return g, "request_headers", fmt.Errorf("%q: %w", f.Name, err)
		}
		g.edits = append(g.edits, rule)
		if strings.EqualFold(f.Name, "host") {
			if f.Regex != "" {
				return g, "request_headers", errors.New("the service's Host is fixed: set it without regex")
			}
			g.host = rule.Template()
		}
	}
	g.login, err = parseLoginURL(s.Login)
	if err != nil {
		return g, "login", err
	}
	return g, "", nil
}

// findLoggedHeader returns the copied header that names the user in the access log, or "". Headers
// with other names may hold a token.
func findLoggedHeader(copied []string) string {
	for _, suffix := range []string{"user", "username", "login", "email", "user-id", "name", "subject"} {
		for _, name := range copied {
			if strings.HasSuffix(strings.ToLower(name), suffix) {
				return name
			}
		}
	}
	return ""
}

func checkURL(host, target string) error {
	head := h1.AppendEnd(h1.AppendField(h1.AppendRequestLine(nil, "GET", target, ""), "Host", host))
	_, err := h1.ParseRequest(head, nil, new(h1.Request))
	switch {
	case strings.ContainsAny(target, "{}"):
		return errors.New("the URL is fixed: remove the placeholder; the service finds the " +
			"original URL in X-Forwarded-Proto, X-Forwarded-Host and X-Forwarded-Uri")
	case err != nil || !strings.HasPrefix(target, "/") || !headers.IsVisible(host+target):
		return errors.New("invalid URL: percent-encode spaces and #, and use the form http://HOST/PATH")
	}
	return nil
}

func checkCopiedHeader(name string) error {
	if strings.Contains(name, "*") {
		return errors.New("wildcards are not supported: list each header name")
	}
	if _, err := header.Compile(header.Field{Name: name, Value: "x"}, false); err != nil {
		return err
	}
	plain := strings.ReplaceAll(strings.ToLower(name), "_", "-")
	switch id := h1.IDOf(plain); {
	case id == h1.SetCookie:
		return errors.New("remove it; the service's cookies always go to the client")
	case id == h1.Authorization, id == h1.XForwardedOther && !isSetByAgent(plain):
	case id != h1.Unknown, headers.CarriesClientIP([]byte(name)):
		return errors.New("this header does not carry an identity: remove it")
	}
	return nil
}

func isSetByAgent(name string) bool {
	return name == "x-forwarded-port" || name == "x-forwarded-method" || name == "x-forwarded-uri"
}

// loginURL is the target of the login redirect. Its two parts are escaped differently.
type loginURL struct{ base, query template.Template }

// parseLoginURL returns nil for the empty string.
func parseLoginURL(text string) (*loginURL, error) {
	if text == "" {
		return nil, nil
	}
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(text, prefix) }
	if !slices.ContainsFunc([]string{"/", "http://", "https://", "{scheme}://"}, hasPrefix) || !headers.IsVisible(text) {
		return nil, errors.New(`use a path or a URL without spaces, such as "/oauth2/start?rd={uri}"`)
	}
	end := strings.IndexByte(text+"?", '?')
	base, errBase := template.Parse(text[:end])
	query, errQuery := template.Parse(text[end:])
	return &loginURL{base, query}, cmp.Or(errBase, errQuery)
}

func (u *loginURL) expand(r *filter.Request) string {
	b := u.base.Append(nil, r, template.Options{Escaping: template.InPath + template.InOrigin})
	return string(u.query.Append(b, r, template.Options{Escaping: template.InQuery}))
}

// isRequestedBy reports whether r is a request for the login page.
func (u *loginURL) isRequestedBy(r *filter.Request) bool {
	page, _, _ := strings.Cut(u.expand(r), "?")
	return page == r.Path.Raw || page == r.Scheme+"://"+r.Authority+r.Path.Raw
}
