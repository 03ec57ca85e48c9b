package proxy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/router"
	"backhand/proxy/route"
)

// ticketGuard is an access rule that exists only in this test. It uses every part of the filter
// interface that a rule backed by an external service needs.
type ticketGuard struct{ ended chan error }

func (ticketGuard) Explain(e *filter.Explanation) { e.Add("required") }
func (ticketGuard) Identity() string              { return "" }
func (ticketGuard) Outline() string               { return "true" }

func (g ticketGuard) Admit(r *filter.Request) error {
	switch ticket, _ := r.Head.Lookup("X-Ticket"); {
	case r.IsExplain:
	case string(ticket) == "slow":
		ctx, done := r.Context()
		defer done()
		<-ctx.Done()
		g.ended <- ctx.Err()
		return failure.New(failure.TotalTimeout, ctx.Err())
	case len(ticket) == 0:
		r.AddAnswerHeader("X-Login", "/login")
		r.AnswerBody = []byte("no ticket")
		return failure.New(failure.NoPassword, failure.RouteStatus(http.StatusPaymentRequired))
	default:
		r.User = string(ticket)
		r.Attach(ticketHolder(ticket))
	}
	return nil
}

// ticketHolder is the state of one admitted request.
type ticketHolder string

func (ticketHolder) Explain(*filter.Explanation) {}

func (h ticketHolder) EditRequest(_ *filter.Request, _ string, b []byte, from int) []byte {
	return h1.AppendField(headers.RemoveLines(b, from, "x-user"), "X-User", string(h))
}

func (h ticketHolder) EditResponse(_ *filter.Request, res *filter.Response) {
	headers.Add(res.Head, "Set-Cookie", "ticket="+string(h))
}

// siteWithTickets returns a site in which a ticketGuard protects /a. The guard takes the place of
// another access rule, because only the router's own tests can add a kind of rule.
func siteWithTickets(l *lab) (*Settings, ticketGuard) {
	site := l.siteWithRoutes(
		route.Route{Name: "tickets", Path: "/a", ClientCert: true},
		route.Route{PathRegex: "^/old/(.*)", Farm: "web", To: "/a/{path.1}"},
		route.Route{Farm: "web"},
	)
	guard := ticketGuard{make(chan error, 1)}
	rule := router.AppendRules(nil, nil, site.Routes.set.All()[:1], 0)[0]
	rule.Filter, rule.Setting = guard, "ticket"
	return site, guard
}

func TestNewRuleTakesPartInEveryPhase(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		site, _ := siteWithTickets(l)
		l.startHopWithSite(site, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Set-Cookie", "app=1")
			fmt.Fprint(w, r.Header["X-User"])
		})
		for _, path := range []string{"/a/x", "/old/x"} {
			if r := l.get(path); r.StatusCode != 402 || r.body != "no ticket" || r.Header.Get("X-Login") != "/login" {
				t.Errorf("%s without a ticket: got %d %q with %v", path, r.StatusCode, r.body, r.Header)
			}
			r := l.get(path, "X-Ticket: ann", "X-User: forged", "Connection: X-User")
			if cookies := fmt.Sprint(r.Header["Set-Cookie"]); r.body != "[ann]" || cookies != "[app=1 ticket=ann]" {
				t.Errorf("%s with a ticket: got the user %s and the cookies %s", path, r.body, cookies)
			}
		}
		if r := l.get("/b"); r.body != "[]" || len(r.Header["Set-Cookie"]) != 1 {
			t.Errorf("the next request got the user %s and the headers %v", r.body, r.Header)
		}
	})
}

func TestAdmissionContextEnds(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		site, guard := siteWithTickets(l)
		site.Total = time.Minute
		l.startHopWithSite(site, echo)
		if r := l.get("/a", "X-Ticket: slow"); r.StatusCode != 504 || <-guard.ended != context.DeadlineExceeded {
			t.Errorf("got %d, want 504 after the total timeout", r.StatusCode)
		}
		c := l.conn(clientAddr, frontAddr)
		_, _ = io.WriteString(c, "GET /a HTTP/1.1\r\nHost: x\r\nX-Ticket: slow\r\n\r\n")
		synctest.Wait()
		_ = c.Close()
		if err := <-guard.ended; err != context.Canceled {
			t.Errorf("after a disconnect, the context ended with %v", err)
		}
	})
}

func TestNewRuleIsExplained(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		site, _ := siteWithTickets(l)
		h := l.startHopWithSite(site, echo)
		for path, from := range map[string]string{"/a": "route tickets", "/old/x": "route tickets, for the rewritten path"} {
			rules := h.Explain(Question{Host: "x.test", Target: path, RouteOnly: true}).Rules
			if !slices.Contains(rules, AppliedRule{"ticket", "required", from}) {
				t.Errorf("%s is explained as %v", path, rules)
			}
		}
	})
}
