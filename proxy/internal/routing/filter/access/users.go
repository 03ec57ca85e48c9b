package access

import (
	"errors"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/htpasswd"
)

// Users checks basic authentication (RFC 7617) against the htpasswd file at a path. It needs HTTPS.
type Users string

func (u Users) Explain(e *filter.Explanation) { e.Add(string(u)) }
func (u Users) Identity() string              { return string(u) }
func (Users) Outline() string                 { return "true" }

func (u Users) Admit(r *filter.Request) error {
	if r.Scheme != "https" {
		return failure.New(failure.PasswordNeedsHTTPS, nil)
	}
	if r.IsExplain {
		return nil
	}
	line, one := headers.Single(&r.Head.Section, h1.Authorization)
	name, password, ok := filter.ParseBasicAuth(headers.UnsafeString(line))
	if !one || !ok {
		return askForPassword(r, failure.NoPassword, nil)
	}
	defer r.AddAuthDelay(time.Now())
	file := r.Site.Users[string(u)]
	err := file.Check(name, password, node.ClientKey(r.Client.Client), r.Time)
	switch {
	case errors.Is(err, htpasswd.ErrBusy):
		return failure.New(failure.PasswordChecksBusy, err)
	case errors.Is(err, htpasswd.ErrUnusable): // not a failed login, for which clients get banned
		return askForPassword(r, failure.WrongPassword, err)
	case err != nil:
		r.Login.Reject(&h1.Field{ID: h1.Authorization, Value: line})
		return askForPassword(r, failure.WrongPassword, err)
	}
	r.User = strings.Clone(name) // do not retain the password, which shares its memory
	r.Login.Name = r.User
	r.Editor.Withhold(r.Head, h1.Authorization)
	return nil
}

func askForPassword(r *filter.Request, reason failure.Reason, cause error) error {
	r.AddAnswerHeader("WWW-Authenticate", `Basic realm="Restricted", charset="UTF-8"`)
	return failure.New(reason, cause)
}
