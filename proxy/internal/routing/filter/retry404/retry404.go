// Package retry404 has the filter for retry_404. During a rolling deployment, a page from one
// version refers to files that only the members of that version have, or that the others have with
// another content.
package retry404

import (
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/rate"
)

// The values of Dispatch.Retry404.
const (
	Found   = "found"   // a member of another version responded
	Missing = "missing" // the client got the first response
	Limited = "limited" // likewise, because of a rate limit
)

const (
	// maxRepeats bounds the attempts for one request, in case each member has its own version.
	maxRepeats = 8

	// A client pays only for repeats that find nothing, because many users may share its address.
	clientBurst    = 1000
	clientInterval = time.Second / 50

	totalBurst    = 100_000
	totalInterval = time.Second / 20_000
)

// NewLimiters returns the values for filter.Shared.
func NewLimiters(t *rate.Table) (client, all *rate.Limiter) {
	return t.NewLimiter("retry_404", clientInterval, clientBurst),
		t.NewLimiter("retry_404 total", totalInterval, totalBurst)
}

// Enabled is the setting. False overrides the setting of a broader route.
type Enabled bool

func (on Enabled) Explain(e *filter.Explanation) {
	if e.Forwarded {
		e.Add(strconv.FormatBool(bool(on)))
	}
}

func (on Enabled) appliesTo(r *filter.Request) bool { return bool(on) && isRead(r.Head) }

// ApplyDefault enables the filter for an admitted request, unless one of its routes has the
// setting. It is for the requests that IsAsset selects, while their farm has several versions.
func ApplyDefault(r *filter.Request) {
	isSetting := func(rule *filter.Rule) bool {
		_, ok := rule.Filter.(Enabled)
		return ok
	}
	if !slices.ContainsFunc(r.Rules, isSetting) {
		r.Rules, r.HasDispatcher = append(r.Rules, defaultRule), true
	}
	if bool(filter.Find[Enabled](r)) && hasVersionInQuery(r) {
		r.Rules = append(r.Rules, revalidationRule) // after the header rules
	}
}

var defaultRule = &filter.Rule{Filter: Enabled(true), Setting: "retry_404", From: "proxy"}

func (on Enabled) Admit(r *filter.Request) error {
	r.HasDispatcher = r.HasDispatcher || on.appliesTo(r)
	return nil
}

// Excuses404 reports whether the farm has several versions. With only one, a member that lacks the
// files of the others is broken.
func (on Enabled) Excuses404(r *filter.Request, farm *node.Farm) bool {
	return on.appliesTo(r) && farm.MixedVersions
}

func (on Enabled) Dispatch(r *filter.Request, d *filter.Dispatch) error {
	if err := d.Next(); err != nil || !on.appliesTo(r) || !lacksFile(r, d) {
		return err
	}
	return searchVersions(r, d)
}

// lacksFile reports whether the current response shows that its member lacks the file.
func lacksFile(r *filter.Request, d *filter.Dispatch) bool {
	isCatchAllPage := d.Status() == http.StatusOK && d.IsHTML() && rulesOutHTML(r)
	return d.Status() == http.StatusNotFound || isCatchAllPage
}

// searchVersions repeats the request on one member of each other version until one has the file.
func searchVersions(r *filter.Request, d *filter.Dispatch) error {
	client := r.Client.Client
	first, farm, isSticky := d.Responder()
	if first == nil {
		return nil
	}
	versions := []string{first.Version()}
	tried := []string{first.Key}
	now := d.Now()
	isUntried := func(m *node.Member) bool {
		return !slices.Contains(versions, m.Version()) && !slices.Contains(tried, m.Key) && !m.IsSilent(now)
	}
	for repeats := 1; repeats <= maxRepeats; repeats++ {
		m := d.Choose(farm, isUntried)
		if m == nil {
			break
		}
		if d.ClientRepeats.Take(client, d.Now()) > 0 || d.AllRepeats.Take(netip.IPv4Unspecified(), d.Now()) > 0 {
			d.Retry404 = Limited
			break
		}
		d.Retry404 = Missing
		err := d.Repeat()
		if err == nil && !lacksFile(r, d) && isAnswer(d.Status(), isSticky) {
			d.Retry404 = Found
			d.ClientRepeats.Refund(client, d.Now(), repeats)
			return nil
		}
		if err != nil && failure.ReasonOf(err) == failure.ClientGone {
			return err
		}
		tried = append(tried, m.Key)
		if err == nil || !wasUnreached(err) {
			versions = append(versions, m.Version())
		}
	}
	d.Revert()
	return nil
}

// wasUnreached reports whether another member of the same version may still be asked.
func wasUnreached(err error) bool {
	switch failure.ReasonOf(err) {
	case failure.ConnectFailed, failure.ConnectTimeout, failure.QueueFull, failure.MembersRefused,
		failure.MembersDistrustUs:
		return true
	}
	return false
}

// isAnswer reports whether a repeat's response is better than the first. A member that does not
// know a sticky session may ask for a login, which would end that session.
func isAnswer(status int, isSticky bool) bool {
	switch {
	case status < 200, status >= 500, status == http.StatusTooManyRequests:
		return false
	case status/100 == 3 && status != http.StatusNotModified, status == http.StatusUnauthorized,
		status == http.StatusForbidden:
		return !isSticky
	}
	return true
}
