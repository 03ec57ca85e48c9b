package status

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Certificate is one that this agent shows to clients, or wants to.
type Certificate struct {
	Names     []string  `json:"names"`
	Until     time.Time `json:"until,omitzero"`       // when it ends; zero: there is none yet
	Renew     time.Time `json:"renew,omitzero"`       // when it is ordered next; zero: not by this cluster
	Source    string    `json:"source,omitempty"`     // its file, or the authority that issued it
	OrderedBy string    `json:"ordered_by,omitempty"` // name of the node that ordered it; "" for one from a file
	Error     string    `json:"error,omitempty"`      // what went wrong when it was last ordered or read; "" if nothing did
}

func newCertificates(all []Certificate) (out []Certificate) {
	for _, c := range all {
		out = append(out, Certificate{
			Names: sanitizeAll(c.Names), Until: c.Until.Round(0), Renew: c.Renew.Round(0),
			Source: sanitize(c.Source), OrderedBy: sanitize(c.OrderedBy), Error: sanitize(c.Error),
		})
	}
	return out
}

// urgentCertificates returns a few: first those with which something went wrong, then by when they end.
func (v *View) urgentCertificates(c pageOptions) truncatedList[Certificate] {
	return truncateList(slices.SortedStableFunc(slices.Values(v.Certificates), func(a, b Certificate) int {
		return cmp.Or(cmp.Compare(boolToFloat(b.Error != ""), boolToFloat(a.Error != "")), a.Until.Compare(b.Until))
	}), 5, c, "certificates")
}

// expiryText says until when the certificate holds, and when it is ordered next.
func (c Certificate) expiryText(now time.Time) string {
	text := "expires " + c.Until.Format(time.DateOnly) + ", in " + formatRoughDuration(c.Until.Sub(now))
	switch {
	case c.Until.IsZero():
		text = "not issued yet"
	case c.Until.Before(now):
		text = "expired " + formatRoughDuration(now.Sub(c.Until)) + " ago"
	}
	if c.Renew.After(now) {
		text += "; next order in " + formatRoughDuration(c.Renew.Sub(now))
	}
	return text
}

// terminalLine is all of it, for a terminal.
func (c Certificate) terminalLine(now time.Time) string {
	text := strings.Join(c.Names, ", ") + ": " + c.expiryText(now)
	if c.OrderedBy != "" {
		text += "; ordered by " + c.OrderedBy
	}
	if c.Error != "" {
		text += "; " + c.Error
	}
	return text
}
