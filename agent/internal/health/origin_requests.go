package health

import (
	"context"
	"net/http"
	"time"

	"backhand/agent/healthcheck"
)

// Check runs the health check once, and returns why it fails, or "". Unlike that of s.Health, its
// result cannot date from before the call.
func (s *Origin) Check(ctx context.Context) (problem string, status int) {
	problem, status = s.probe(ctx, s.check)
	if problem == "" && s.Config.CheckPort != 0 { // the port for requests must be open too
		return s.probe(ctx, s.pageCheck)
	}
	return problem, status
}

// CheckApplication is like Check with another timeout, and passes with any status below 500. If the
// check only connects, it requests the home page.
func (s *Origin) CheckApplication(ctx context.Context, timeout time.Duration) (problem string, status int) {
	check := s.check
	if check.Check == "" {
		check = s.pageCheck
		check.Check = "/"
	}
	check.Timeout, check.Good = timeout, func(status int) bool { return status < http.StatusInternalServerError }
	return s.probe(ctx, check)
}

func (s *Origin) probe(ctx context.Context, check healthcheck.Config) (problem string, status int) {
	check.Schedule = s.checks.schedule(s.site, func() time.Duration { return check.Timeout })
	check.OnResponse = func(res *http.Response) { status = res.StatusCode }
	origin, err := healthcheck.New(check)
	if err != nil {
		return err.Error(), 0
	}
	origin.Probe(ctx)
	_, problem = origin.Ready()
	return problem, status
}

// CheckHangs reports whether a health check is overdue.
func (s *Origin) CheckHangs() bool { return s.checks.findOverdue(1) != nil }

// PageHangs reports whether a page is overdue.
func (s *Origin) PageHangs() bool { return s.pages.findOverdue(1) != nil }

// HurryCheck shortens the wait for a health check that hangs, because that wait keeps visitors
// away.
func (s *Origin) HurryCheck() { s.checks.giveUp(shortHold) }

// GiveUpPage ends the wait for a page that hangs, because its cause has probably ended.
func (s *Origin) GiveUpPage() { s.pages.giveUp(1) }

// NoteServed records that a client has got a page. If a request for its site hangs, the web server
// has probably dropped the answer.
func (s *Origin) NoteServed(host string) {
	s.checks.noteServed(host)
	s.pages.noteServed(host)
}

// GiveUpRequests frees both slots, because the application has been replaced.
func (s *Origin) GiveUpRequests() {
	s.checks.giveUp(0)
	s.pages.giveUp(0)
}
