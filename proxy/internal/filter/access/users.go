package access

import (
	"encoding/base64"
	"errors"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/htpasswd"
	"backhand/proxy/internal/rate"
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
	name, password, ok := parseBasicAuth(headers.UnsafeString(line))
	if !one || !ok {
		return askForPassword(r, failure.NoPassword, nil)
	}
	err := r.Site.Users[string(u)].Check(name, password, uint64(rate.KeyOf(r.Client.Client)), r.Time)
	switch {
	case errors.Is(err, htpasswd.ErrBusy):
		return failure.New(failure.PasswordChecksBusy, err)
	case err != nil:
		return askForPassword(r, failure.WrongPassword, err)
	}
	r.User = strings.Clone(name) // do not retain the password, which shares its memory
	for i := range r.Head.Fields {
		if f := &r.Head.Fields[i]; f.ID == h1.Authorization {
			f.Named = true // not forwarded
		}
	}
	return nil
}

func askForPassword(r *filter.Request, reason failure.Reason, cause error) error {
	r.AddAnswerHeader("WWW-Authenticate", `Basic realm="Restricted", charset="UTF-8"`)
	return failure.New(reason, cause)
}

func parseBasicAuth(line string) (name, password string, ok bool) {
	scheme, rest, _ := strings.Cut(line, " ")
	if !strings.EqualFold(scheme, "Basic") {
		return "", "", false
	}
	both, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(rest), "="))
	name, password, ok = strings.Cut(headers.UnsafeString(both), ":")
	return name, password, ok && err == nil
}
