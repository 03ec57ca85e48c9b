package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

// Certificate is a TLS certificate that this agent uses or is waiting for.
type Certificate struct {
	Names     []string  `json:"names"`
	From      time.Time `json:"from,omitzero"`        // start of validity; zero if not issued yet
	Until     time.Time `json:"until,omitzero"`       // expiry; zero if not issued yet
	Renew     time.Time `json:"renew,omitzero"`       // next order; zero if not managed here
	Source    string    `json:"source,omitempty"`     // file name or issuing CA
	OrderedBy string    `json:"ordered_by,omitempty"` // ordering node; empty if from a file
	Error     string    `json:"error,omitempty"`      // from the last order or load, if any
	// Missing is set if an automatic certificate is not issued yet, or has expired.
	Missing bool `json:"missing,omitempty"`
}

func newCertificates(all []Certificate) (out []Certificate) {
	for _, c := range all {
		out = append(out, Certificate{
			Names: sanitizeAll(c.Names), From: c.From.Round(0), Until: c.Until.Round(0), Renew: c.Renew.Round(0),
			Source: human.Printable(c.Source), OrderedBy: human.Printable(c.OrderedBy), Error: human.Printable(c.Error), Missing: c.Missing,
		})
	}
	return out
}

// missingCertificateCause returns the cause for names whose automatic certificate is not issued or
// has expired, or nil.
func (cs *clusterStatus) missingCertificateCause() []trackedCause {
	var names []string
	for _, c := range cs.info.Certificates {
		if c.Missing {
			names = append(names, c.Names...)
		}
	}
	if len(names) == 0 {
		return nil
	}
	text := shortenName(human.Printable(names[0])) + " has no certificate"
	if len(names) > 1 {
		text = fmt.Sprintf("%s and %d more have no certificate", shortenName(human.Printable(names[0])), len(names)-1)
	}
	return []trackedCause{{causeKey: causeKey{kind: causeMissingCertificate}, Cause: Cause{
		Level: finding.LevelErrors, Text: text, Finding: finding.Certificate.Name, What: "clients fail the TLS handshake",
		Subject: human.Printable(slices.Min(names)),
	}}}
}

// urgentCertificates returns the first few certificates: those with errors, then by expiry.
func (v *View) urgentCertificates(c pageOptions) truncatedList[Certificate] {
	return truncateList(slices.SortedStableFunc(slices.Values(v.Certificates), func(a, b Certificate) int {
		return cmp.Or(cmp.Compare(boolToFloat(b.Error != ""), boolToFloat(a.Error != "")), a.Until.Compare(b.Until))
	}), 5, c, "certificates")
}

// expiryText describes when the certificate expires and when it is ordered next.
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
