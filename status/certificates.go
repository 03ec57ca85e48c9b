package status

import (
	"fmt"
	"slices"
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
	text := ShortenName(human.Printable(names[0])) + " has no certificate"
	if len(names) > 1 {
		text = fmt.Sprintf("%s and %d more have no certificate", ShortenName(human.Printable(names[0])), len(names)-1)
	}
	return []trackedCause{{
		kind:  causeMissingCertificate,
		Level: finding.LevelErrors, Text: text, Finding: finding.Certificate.Name, What: "clients fail the TLS handshake",
		Subject: human.Printable(slices.Min(names)),
	}}
}
