package filter

import (
	"errors"
	"slices"

	"backhand/proxy/errorpage"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// ErrAdmitted ends admission successfully. An Admitter that needs the results of the later rules
// runs them itself with Request.Admit, and then returns their error or ErrAdmitted.
var ErrAdmitted = errors.New("all rules have admitted the request")

// Rejection is the error of an Admitter, with its rule.
type Rejection struct {
	Rule *Rule
	Err  error
}

// Error implements error.
func (r *Rejection) Error() string { return r.Err.Error() }

// Unwrap returns the Admitter's error.
func (r *Rejection) Unwrap() error { return r.Err }

// Admit runs the admitters in r.Rules[from:] until one fails. The error is a *Rejection.
func (r *Request) Admit(from int) error {
	for _, rule := range r.Rules[from:] {
		if f, ok := rule.Filter.(Admitter); ok {
			if err := f.Admit(r); err != nil {
				if err == ErrAdmitted {
					return nil
				}
				if _, isNested := err.(*Rejection); isNested { // the rule has run the later ones
					return err
				}
				return &Rejection{rule, err}
			}
		}
	}
	return nil
}

// EditRequest runs the request editors.
func (r *Request) EditRequest(member string, b []byte, from int) []byte {
	for _, rule := range r.Rules {
		if f, ok := rule.Filter.(RequestEditor); ok {
			b = f.EditRequest(r, member, b, from)
		}
	}
	return b
}

// EditInterim runs the interim editors. r may be nil.
func (r *Request) EditInterim(member string, head *h1.Response) {
	for i := 0; r != nil && i < len(r.Rules); i++ {
		if f, ok := r.Rules[i].Filter.(InterimEditor); ok {
			f.EditInterim(r, member, head)
		}
	}
}

// FindPage returns the first page that a filter finds, or nil. r may be nil.
func (r *Request) FindPage(status int, byAgent bool) (page *errorpage.Page) {
	for i := 0; r != nil && i < len(r.Rules) && page == nil; i++ {
		if f, ok := r.Rules[i].Filter.(PageFinder); ok {
			page = f.FindPage(r, status, byAgent)
		}
	}
	return page
}

// EditResponse runs the response editors, and returns the resulting Via and Body. Before that,
// it makes a guarded response private, because a cache in front would give it to everybody.
func (r *Request) EditResponse(res Response) (via []byte, body Body) {
	r.response = res
	if (r.Client.PeerTrusted || r.Client.ViaCDN) && res.Source != FromTunnel && r.IsGuarded() {
		headers.MakePrivate(res.Head)
	}
	for _, rule := range r.Rules {
		if f, ok := rule.Filter.(ResponseEditor); ok {
			f.EditResponse(r, &r.response)
		}
	}
	return r.response.Via, r.response.Body
}

// IsGuarded reports whether a rule admits only known clients.
func (r *Request) IsGuarded() bool {
	return slices.ContainsFunc(r.Rules, func(rule *Rule) bool {
		if !rule.Has(KnownClients) {
			return false
		}
		list, isList := rule.Filter.(interface{ HasEverybody() bool })
		return !isList || !list.HasEverybody()
	})
}

// Overrides reports whether a filter sets or removes a header. r may be nil.
func (r *Request) Overrides(name []byte, inResponse bool) bool {
	if r == nil {
		return false
	}
	return (!inResponse && HasName(r.Reserved, name)) || slices.ContainsFunc(r.Rules, func(rule *Rule) bool {
		f, ok := rule.Filter.(Overrider)
		return ok && f.Overrides(name, inResponse)
	})
}

// Release drops the rules and all that they have produced, except for the values that are logged.
// No phase may run afterwards. r may be nil.
func (r *Request) Release() {
	if r != nil {
		clear(r.Rules)
		r.Rules = r.Rules[:0]
		r.AnswerHeaders = nil
		r.AnswerBody = nil
		r.response = Response{}
	}
}
