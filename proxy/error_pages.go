package proxy

import (
	"bytes"

	"backhand/proxy/h1"
	"backhand/proxy/internal/errorpage"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/headers"
)

// ErrorPage is an immutable body for error responses.
type ErrorPage struct{ page errorpage.Page }

// NewErrorPage returns the page for a file with the given content, which it retains. The file's
// extension determines the media type, unless the content is a complete HTTP response.
func NewErrorPage(file string, content []byte) (*ErrorPage, error) {
	page, err := errorpage.Parse(file, content)
	if err != nil {
		return nil, err
	}
	return &ErrorPage{page}, nil
}

// findErrorPage returns the page for a status, which may be nil, with its key and its route.
func (x *exchange) findErrorPage(status int) (page *ErrorPage, key string, from *route) {
	keys := errorpage.Keys(status)
	rules, from := x.findResponseRules(func(r *ResponseRules) bool {
		_, found := r.pageKey(keys)
		return found
	})
	key, _ = rules.pageKey(keys)
	return rules.ErrorPages[key], key, from
}

// pageKey returns the first of keys that ErrorPages has.
func (r *ResponseRules) pageKey(keys [2]string) (key string, found bool) {
	for _, key := range keys {
		if _, found := r.ErrorPages[key]; found {
			return key, true
		}
	}
	return "", false
}

// errorPageFor returns the page for a response with the status, or nil. gRPC clients get none,
// because they would show its text as the error message.
func (x *exchange) errorPageFor(status int) *errorpage.Page {
	if status < 400 || !x.mayHaveResponseRules() || x.isGRPC() || x.reason == failure.HTTP1Required {
		return nil
	}
	if p, _, _ := x.findErrorPage(status); p != nil {
		return &p.page
	}
	return nil
}

// replacementPage returns the page that replaces the body of the member's response, or nil.
func (x *exchange) replacementPage() *errorpage.Page {
	page := x.errorPageFor(x.res.Status)
	if page == nil || x.forwardStatus() != 0 {
		return nil
	}
	// Agents of all versions add Via to the responses that they relay, and not to their own.
	if x.at.toAgent && !x.res.Has(h1.Via) {
		return page
	}
	rules, _ := x.findResponseRules(hasInterceptErrors)
	if x.res.Status >= 500 && rules.InterceptErrors != nil && *rules.InterceptErrors {
		return page
	}
	return nil
}

// relayWithPage sends the member's status and headers with the page as the body.
func (x *exchange) relayWithPage(page *errorpage.Page) {
	x.status, x.res.Reason = x.res.Status, nil
	for i := range x.res.Fields { // they point into the buffer that the body will overwrite
		f := &x.res.Fields[i]
		f.Name, f.Value = bytes.Clone(f.Name), bytes.Clone(f.Value)
	}
	x.at.discardBody()
	x.updateNow()
	x.at.end(x.resultOfStatus())
	x.writeWholeResponse(filter.FromPage, page, page.Body)
	x.updateNow()
}

// forwardStatus returns the status to send with the page from the attempt's fallback URL, or 0.
func (x *exchange) forwardStatus() int {
	if x.at.fallbackURL == nil {
		return 0
	}
	return x.site.ForwardStatus[x.at.member.Farm]
}

// applyForwardStatus turns the page from a fallback URL into an error. A redirect stays one.
func (x *exchange) applyForwardStatus() {
	if status := x.forwardStatus(); status != 0 && x.res.Status/100 != 3 {
		x.res.Status, x.res.Reason, x.status = status, nil, status
		errorpage.ForbidCaching(x.res)
	}
}

// fallbackMethod returns the method for a fallback URL. An error page is fetched with GET, because
// servers reject other methods for files.
func (x *exchange) fallbackMethod() []byte {
	if x.forwardStatus() != 0 && x.req.MethodID != h1.MethodHead {
		return []byte("GET")
	}
	return x.req.Method
}

// removeConditions removes the headers in b[from:] that could make a page partial or empty.
func removeConditions(b []byte, from int) []byte {
	for _, name := range []string{
		"range", "if-range", "if-match", "if-none-match", "if-modified-since", "if-unmodified-since",
	} {
		b = headers.RemoveLines(b, from, name)
	}
	return b
}
