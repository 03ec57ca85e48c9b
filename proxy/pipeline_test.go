package proxy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/headers"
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

// addTicketRule adds a ticketGuard to the table of rule kinds until the test ends. The guard
// applies to routes named "tickets".
func addTicketRule(t *testing.T) ticketGuard {
	guard, before := ticketGuard{make(chan error, 1)}, ruleKinds
	t.Cleanup(func() { ruleKinds = before })
	ruleKinds = slices.Insert(slices.Clone(ruleKinds), 1, ruleKind{
		"ticket", true, routesInEffect,
		func(r *ruleInput) (filter.Filter, bool) { return guard, r.Name == "tickets" },
	})
	return guard
}

func siteWithTickets(l *lab) *Site {
	return l.ruledSite(
		Route{Name: "tickets", Path: "/a"},
		Route{PathRegex: "^/old/(.*)", Farm: "web", To: "/a/{path.1}"},
		Route{Farm: "web"},
	)
}

func TestNewRuleTakesPartInEveryPhase(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		addTicketRule(t)
		l.withHop(siteWithTickets(l), func(w http.ResponseWriter, r *http.Request) {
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
		guard, site := addTicketRule(t), siteWithTickets(l)
		site.Total = time.Minute
		l.withHop(site, echo)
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

func TestNewRuleIsExplainedAndAudited(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		unrelated := func() uint16 {
			return l.ruledSite(Route{Farm: "web", Rules: Rules{ClientCert: true}}).AccessDigests()["web"]
		}
		before := unrelated()
		addTicketRule(t)
		site := siteWithTickets(l)
		if got := site.AccessDigests()["web"]; got == 0 || unrelated() != before {
			t.Errorf("its digest is %d, and that of another site changed from %d to %d", got, before, unrelated())
		}
		h := l.withHop(site, echo)
		for path, from := range map[string]string{"/a": "route tickets", "/old/x": "route tickets, for the rewritten path"} {
			rules := h.Explain(Question{Host: "x.test", Target: path, RouteOnly: true}).Rules
			if !slices.Contains(rules, Met{"ticket", "required", from}) {
				t.Errorf("%s is explained as %v", path, rules)
			}
		}
		bypasses := l.ruledSite(Route{Name: "tickets", Path: "/a"}, Route{Path: "/a/b", Farm: "web"}).Bypasses()
		if len(bypasses) != 1 || !bypasses[0].Inheritable || !slices.Equal(bypasses[0].Settings, []string{"ticket"}) {
			t.Errorf("got the bypasses %+v", bypasses)
		}
	})
}

// Every rule setting must have an entry in ruleKinds. A setting without one would be accepted and
// then ignored.
func TestEveryRuleSettingHasAKind(t *testing.T) {
	var responses ResponseRules
	rules := Rules{}
	check := func(name string) {
		r := &compiledRoute{Route: Route{Rules: rules}}
		switch { // these settings only modify another one
		case name != "Rate" && strings.HasPrefix(name, "Rate"):
			r.Rate = Rate{Requests: 1, Per: time.Second}
		case name == "Body", name == "ContentType":
			r.Answer = 200
		case name == "InterceptStatuses":
			r.Responses = &ResponseRules{InterceptErrors: new(true), InterceptStatuses: responses.InterceptStatuses}
		}
		r.compileFilters("", newServiceFarm)
		set := slices.DeleteFunc(r.rules, func(rule *filter.Rule) bool { return rule == nil })
		if len(set) != 1 || rules.IsZero() {
			t.Errorf("%s gives %d rules, and IsZero is %v", name, len(set), rules.IsZero())
		} else if _, isGuard := set[0].Filter.(filter.Guard); set[0].Access && !isGuard {
			t.Errorf("the filter of %s is not a filter.Guard", name)
		}
	}
	for _, settings := range []reflect.Value{reflect.ValueOf(&rules).Elem(), reflect.ValueOf(&responses).Elem()} {
		for field, value := range settings.Fields() {
			if field.Name != "Inherit" && field.Name != "Responses" {
				setNonZero(value)
				check(field.Name)
				value.SetZero()
			}
		}
		rules.Responses = &responses
	}
}

// setNonZero gives v, and all of its fields, a value other than zero.
func setNonZero(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("a")
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Struct:
		for _, field := range v.Fields() {
			setNonZero(field)
		}
	default:
		v.SetInt(1)
	}
}
