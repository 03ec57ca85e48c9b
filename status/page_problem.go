package status

import (
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

// reasonTimeout is the [PageProblem.Reason] of a page that gets no response.
const reasonTimeout = "timeout"

// PageProblem says that pages of a farm fail that used to succeed. Failed requests need an operator
// only while there is one. Its strings may be untrusted.
type PageProblem struct {
	Farm  string   `json:"farm,omitempty"`
	Sites []string `json:"sites,omitempty"` // the known host names, in the order in which they failed
	// Page is an example, such as "GET /cart". Reason is its status or error, as in [node.Traffic].
	Page   string `json:"page"`
	Reason string `json:"reason"`
	// LaterPage is a page that worked after this problem began, and now fails too. It may be "".
	LaterPage string `json:"later_page,omitempty"`
	// IsOutage is set if most pages fail.
	IsOutage bool `json:"outage,omitempty"`
	// IsRefusal is set if the outage consists of visitors who are turned away with a 4xx.
	IsRefusal bool `json:"refusal,omitempty"`
	// HitsClients is set if clients' requests fail, and not only the agents' own.
	HitsClients bool `json:"hits_clients,omitempty"`
	// Since is when it began, or became an outage. It is zero if pages fail only sometimes.
	Since time.Time `json:"since,omitzero"`
	// ServedAt is when any page of the farm last succeeded, or zero.
	ServedAt time.Time `json:"served_at,omitzero"`
}

func (f *farmStatus) hasOutage() bool { return f.pages != nil && f.pages.IsOutage }

// failsEverything reports whether pages fail, and next to no request succeeds. An outage takes
// longer to confirm.
func (f *farmStatus) failsEverything() bool { return f.pages != nil && f.errorRatio() > allErrorRatio }

// hasHarmlessPageProblem reports whether visitors get all their pages despite f.pages: occasional
// errors have ended, or only the agents' own requests wait behind slow work.
func (f *farmStatus) hasHarmlessPageProblem(now time.Time) bool {
	p := f.pages
	if p == nil {
		return false
	}
	// The rates cannot tell slow work from a hang whose clients look like long polls.
	return (!p.IsOutage && p.Since.IsZero() && f.failureRate() == 0) || (p.Reason == reasonTimeout && !p.HitsClients && f.isBusy(now))
}

// describeExample returns text such as "GET /cart: returns 500".
func (p *PageProblem) describeExample() string {
	return human.Printable(p.Page) + ": " + describeErrorReason(p.Reason)
}

// addPageProblem returns the causes of a farm with its failing pages. Rates show those only for
// seconds after a visit, and count files too.
func (f *farmStatus) addPageProblem(causes []trackedCause) []trackedCause {
	p, name := f.pages, f.problemLabel()
	if p == nil {
		return causes
	}
	isShown := false
	for i := range causes {
		c := &causes[i]
		if c.kind == causeFailedRequests {
			c.Level = finding.LevelErrors
			if p.IsOutage != (f.errorRatio() > mostErrorRatio) {
				c.Text = "Pages of " + name + " are failing"
			}
		}
		isShown = isShown || c.Level == finding.LevelErrors
	}
	if isShown {
		return causes
	}
	return append(causes, trackedCause{
		Level: finding.LevelErrors, Text: "Pages of " + name + " are failing", Farm: human.Printable(f.name),
		What:     p.describeExample(),
		causeKey: causeKey{causeFailedRequests, f.name}, resolvedText: "Requests to " + name + " failed recently",
	})
}
