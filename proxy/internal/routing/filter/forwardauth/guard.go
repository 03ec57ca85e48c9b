// Package forwardauth has the filter for forward_auth, which lets an external service decide on
// each request. It follows the conventions of Caddy and Traefik, which such services document.
package forwardauth

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/header"
	"backhand/proxy/internal/routing/filter/template"
)

// maxBody limits the service's response body, which is typically empty or a small login page.
const maxBody = 1 << 20

// Guard asks the service.
type Guard struct {
	settings Settings
	identity string
	copied   []string // sorted, and in the form that headers.SameName expects
	edits    header.Request
	host     template.Template // replaces settings.Host; may be nil
	login    *loginURL         // may be nil

	loggedHeader string // see findLoggedHeader
}

func (g *Guard) Identity() string { return g.identity }

// Outline omits the service's address, which may differ between hosts, and the query and the
// headers, which may hold a secret.
func (g *Guard) Outline() string { return fmt.Sprint(g.path(), g.copied) }

func (g *Guard) path() string {
	path, _, _ := strings.Cut(g.settings.Target, "?")
	return path
}

func (g *Guard) Explain(e *filter.Explanation) {
	text := "GET " + g.path() + " on farm " + g.settings.Farm.FarmName()
	if len(g.copied) > 0 {
		text += ", copies " + strings.Join(g.settings.CopyHeaders, " ")
	}
	e.Add(text)
}

func (g *Guard) Admit(r *filter.Request) error {
	if part := findAmbiguousPart(r.Path.Raw); part != "" && !g.settings.AmbiguousPaths {
		return failure.NewAmbiguousPath(strings.Clone(part), "the authentication service may read it "+
			"differently; see forward_auth.allow_ambiguous_paths")
	}
	if r.IsExplain {
		return nil
	}
	defer r.AddAuthDelay(time.Now())
	reply := g.findEarlierReply(r)
	if reply == nil {
		var err error
		reply, err = r.Fetch(g.newSubrequest(r))
		if err != nil {
			return err
		}
		if reply.Status/100 != 2 {
			recordRejection(r, reply.Status)
			return g.reject(r, reply)
		}
		r.Attach(&admission{g.identity, reply, g.settings.CopyHeaders})
	}
	r.Editor.Remove(r.Head, g.copied)
	for _, f := range reply.Header {
		// As in a request, a name with an underscore is an alias, unless it is the listed one.
		if slices.ContainsFunc(g.settings.CopyHeaders, func(name string) bool { return headers.EqualFold(f.Name, name) }) {
			r.Editor.Add(r.Head, f.Name, f.Value)
		}
		if r.Login.Name == "" && headers.EqualFold(f.Name, g.loggedHeader) {
			r.Login.Name = string(f.Value)
		}
	}
	return nil
}

// findEarlierReply returns the reply with which the same service has already admitted the request
// for another route, or nil.
func (g *Guard) findEarlierReply(r *filter.Request) *filter.Reply {
	for _, rule := range r.Rules {
		if a, ok := rule.Filter.(*admission); ok && a.identity == g.identity {
			return a.reply
		}
	}
	return nil
}

// recordRejection records a failed login if the service has refused a password or token.
func recordRejection(r *filter.Request, status int) {
	isChallenge := status == http.StatusUnauthorized || status == http.StatusProxyAuthRequired ||
		status == http.StatusFound || status == http.StatusSeeOther
	if status >= 500 {
		return
	}
	// The name in Proxy-Authorization wins, because Authorization is then for the application.
	for _, id := range [...]h1.ID{h1.Authorization, h1.ProxyAuthorization} {
		for i := range r.Head.Fields {
			if f := &r.Head.Fields[i]; f.ID == id && !f.Named {
				r.Login.Reject(f)
			}
		}
	}
	// After a status such as 403, the password may be right, and only the permission missing.
	r.Login.IsWrongPassword = r.Login.IsWrongPassword && isChallenge
}

// protectedLoginPage replaces a redirect that would never end.
const protectedLoginPage = "The login page requires a login itself. " +
	"Give its path a route with inherit = false.\n"

// reject answers with the service's response or with the login redirect.
func (g *Guard) reject(r *filter.Request, reply *filter.Reply) error {
	status, reason := reply.Status, failure.ForwardAuthRejected
	toLogin := g.redirectsToLogin(r, status)
	if toLogin && g.login.isRequestedBy(r) {
		r.AnswerBody = []byte(protectedLoginPage)
		r.AddAnswerHeader("Content-Type", "text/plain; charset=utf-8")
		return failure.New(reason, failure.RouteStatus(status))
	}
	for _, f := range reply.Header {
		if reply.IsBodyLost && describesBody(f.Name) {
			continue
		}
		if f.ID == h1.SetCookie || (!toLogin && f.ID != h1.Date && f.ID != h1.Via && f.ID != h1.Trailer) {
			r.AnswerHeaders = append(r.AnswerHeaders, f)
		}
	}
	if toLogin {
		status = http.StatusFound
		r.AddAnswerHeader("Location", g.login.expand(r))
		r.AddAnswerHeader("Cache-Control", "no-store")
	} else {
		r.AnswerBody = reply.Body
	}
	if status >= 500 {
		reason = failure.ServiceFailed
	}
	return failure.New(reason, failure.RouteStatus(status))
}

// redirectsToLogin reports whether the login redirect replaces a response of the service.
func (g *Guard) redirectsToLogin(r *filter.Request, status int) bool {
	return status == http.StatusUnauthorized && g.login != nil && isNavigation(r.Head)
}

// describesBody reports whether a header would be wrong with another body.
func describesBody(name []byte) bool {
	const prefix = "content-"
	return (len(name) > len(prefix) && headers.EqualFold(name[:len(prefix)], prefix)) || headers.EqualFold(name, "ETag")
}

// isNavigation reports whether a login page could be shown for the request. Scripts, images and
// WebSockets cannot log in, and each of their redirects would start a login of its own.
func isNavigation(req *h1.Request) bool {
	if purpose := classify.Of(req, ""); purpose.IsDeclared {
		return purpose.IsNavigation()
	}
	return (req.MethodID == h1.MethodGet || req.MethodID == h1.MethodHead) && len(req.Upgrade) == 0
}

// admission is the state of a request that a service has admitted.
type admission struct {
	identity string // of the Guard
	reply    *filter.Reply
	copied   []string
}

// User returns the user that the service has named, or nil. It is the value of the first copied
// header that has "user" in its name, or else of the first copied header.
func (a *admission) User() []byte {
	if len(a.copied) == 0 {
		return nil
	}
	namesUser := func(name string) bool { return strings.Contains(strings.ToLower(name), "user") }
	name := a.copied[max(0, slices.IndexFunc(a.copied, namesUser))]
	for _, f := range a.reply.Header {
		if headers.EqualFold(f.Name, name) {
			return f.Value
		}
	}
	return nil
}

func (*admission) Explain(*filter.Explanation) {}

// EditResponse passes the service's cookies on, so that it can refresh a session. They come first,
// because the last one wins, and the application may have ended that session.
func (a *admission) EditResponse(_ *filter.Request, res *filter.Response) {
	for _, f := range slices.Backward(a.reply.Header) {
		if f.ID == h1.SetCookie {
			res.Head.Fields = slices.Insert(res.Head.Fields, 0, h1.Field{Name: f.Name, Value: f.Value})
		}
	}
}
