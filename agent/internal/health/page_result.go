package health

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strconv"
)

// ReasonHang is the [PageResult.Reason] of a request that is overdue.
const ReasonHang = "timeout"

// PageResult is what a page has given, after the redirects within its site.
type PageResult struct {
	Page
	Status int    // 0 without a response
	Reason string // for that: "connect", ReasonHang or "closed", as in the access log
	// MovedTo is the host and target to which its last redirect has led, or "".
	MovedTo string
	IsLoop  bool
	IsBlank bool // it is HTML without any text

	// Set by Interpret:
	Meaning Meaning
	// IsLost says that the page is Gone or Locked along with most of those that worked on its site.
	// Otherwise that is an edit. IsOnlyPage says that no other page of the round can tell them apart.
	IsLost, IsOnlyPage bool
}

// Meaning says what a result shows about its page.
type Meaning uint8

// The meanings of a result.
const (
	Unknown Meaning = iota // it is rate limited, or has never had anything but errors
	Works
	Gone   // it has been removed, or leads elsewhere
	Locked // it asks for a password
	Fails
)

// Past is the best that a page has given since it was last edited. The values are saved. Release
// 1.8 has stored 2 to 4, which all count as Answered.
type Past int

// The values of a Past, apart from 0 for a page that has only had errors.
const (
	Answered Past = 4 // without an error
	Worked   Past = 20
)

// IsError reports whether the request got a 5xx, or no response.
func (r PageResult) IsError() bool {
	return r.Reason != "" || r.Status >= http.StatusInternalServerError
}

// IsServed reports whether the application has sent a page, which may be that of its login.
func (r PageResult) IsServed() bool { return r.Status/100 == 2 && r.Meaning != Fails && !r.IsLost }

// IsFault reports whether a result would make a release bad. Outside a deployment, a site that is
// Locked has no fault.
func (r PageResult) IsFault() bool { return r.Meaning == Fails || r.IsLost }

// IsDead reports whether the page is an entry of check_pages that an edit has made useless.
func (r PageResult) IsDead() bool {
	return (r.Meaning == Gone || r.Meaning == Locked) && !r.IsLost && r.Target != "/"
}

// Past returns the past of the page after a result that is no error.
func (r PageResult) Past(before Past) Past {
	switch {
	case r.Meaning == Works:
		return Worked
	case r.IsLost, r.Meaning == Gone && r.Status >= http.StatusBadRequest && before == 0:
		return before
	}
	return Answered
}

// url returns the host and target at which the request has ended.
func (r PageResult) url() string { return cmp.Or(r.MovedTo, r.Host+r.Target) }

// IsLock reports whether a status asks for a password.
func IsLock(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// loginTarget matches the URLs of most login pages. If it matches another URL, a redirect to that
// URL is reported as a locked site instead of a missing page.
var loginTarget = regexp.MustCompile(`(?i)[^a-z](log|sign)[-_]?in\b`)

// Interpret sets the meanings of the results of one round, given the past of each page.
func Interpret(all []PageResult, pastOf func(Page) Past) {
	balance := map[string]int{} // by site: the pages that worked and are missing, less the others
	missing, worked := map[string]int{}, map[string]int{}
	for i, r := range all {
		sharesURL := slices.ContainsFunc(all, func(o PageResult) bool { return o.Page != r.Page && o.url() == r.url() })
		past := pastOf(r.Page)
		all[i].Meaning = r.interpret(past, sharesURL)
		if past != Worked {
			continue
		}
		worked[r.Host]++
		switch all[i].Meaning {
		case Gone, Locked:
			all[i].IsLost = true
			balance[r.Host]++
			missing[r.Host]++
		case Works:
			balance[r.Host]--
		}
	}
	for i, r := range all {
		// One page may be locked or moved on purpose, but a site rarely removes its only one.
		isRefused := r.Meaning == Gone && r.Status >= http.StatusBadRequest
		all[i].IsOnlyPage = r.IsLost && isRefused && worked[r.Host] == 1
		all[i].IsLost = all[i].IsOnlyPage || (r.IsLost && balance[r.Host] > 0 && missing[r.Host] > 1)
	}
}

// interpret returns the meaning of one result. sharesURL says that another page ends at its URL.
func (r PageResult) interpret(past Past, sharesURL bool) Meaning {
	// Applications send 400 for a host name that they do not allow. No edit explains these.
	isBroken := r.IsLoop || r.IsBlank || (r.Status == http.StatusBadRequest && r.Host != "")
	switch {
	case r.Status == http.StatusTooManyRequests, r.IsError() && past == 0:
		return Unknown
	case r.IsError(), isBroken && past == Worked:
		return Fails
	case IsLock(r.Status), loginTarget.MatchString(r.MovedTo):
		return Locked
	case isBroken, r.Status/100 != 2, sharesURL && r.MovedTo != "":
		return Gone
	}
	return Works
}

// Describe returns the result as a reason in the access log would, or in a few words.
func (r PageResult) Describe() string {
	status := strconv.Itoa(r.Status)
	switch {
	case r.IsError():
		return cmp.Or(r.Reason, status)
	case r.IsLoop:
		return status + " in a loop"
	case r.IsBlank:
		return status + " with an empty page"
	case r.Status/100 == 3:
		return status + " to " + describeURL(r.MovedTo)
	case r.MovedTo != "":
		return status + " after a redirect to " + describeURL(r.MovedTo)
	}
	return status
}
