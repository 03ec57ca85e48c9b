package access

import (
	"strconv"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/filter"
)

// Answer responds with a fixed status and body.
type Answer struct {
	Status      int
	Body        []byte // read-only; nil selects an error page, or else no body
	ContentType string
}

func (a *Answer) Admit(r *filter.Request) error {
	if a.Body != nil {
		r.AnswerBody = a.Body
		r.AddAnswerHeader("Content-Type", a.ContentType)
	}
	return failure.New(failure.RouteResponse, failure.RouteStatus(a.Status))
}

// Explain omits the text of the body, which may be long or meant only for some clients.
func (a *Answer) Explain(e *filter.Explanation) {
	if e.Rule.Access { // otherwise it is the route's own response
		e.Add(a.Identity())
	}
	isFirst := filter.Find[*Answer](e.Request) == a // a later answer is never reached
	if a.Body != nil && isFirst {
		value := strconv.Itoa(len(a.Body)) + " bytes of " + a.ContentType
		e.Lines = append(e.Lines, filter.Line{Key: "body", Value: value, From: e.Rule.From})
	}
}

func (a *Answer) Identity() string { return strconv.Itoa(a.Status) }
func (*Answer) Outline() string    { return "true" }
