package agent

import (
	"errors"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/gossip/finding"
)

// missingResourceFindings reports configured resources that are missing, and expiring certificates.
func missingResourceFindings(cfg *config.Config, now time.Time) (out []finding.Finding) {
	for _, x := range cfg.Absent {
		switch {
		case x.Closes != "":
			out = append(out, newFinding(finding.Closed, x.String()+"; until then "+x.Closes,
				"fix the file that this setting names").About(x.What))
		case x.Certificate && x.Listen != "" && !slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return l.Address == x.Listen }):
			f := newFinding(finding.Certificate, x.Message+"; the listener has no other certificate, so it is closed",
				"fix the certificate's files, which the agent keeps retrying")
			f.Subject, f.Level = x.Listen, finding.LevelErrors
			out = append(out, f)
		case x.Certificate:
			out = append(out, newFinding(finding.Certificate, x.Message+"; other certificates are not affected",
				"fix the certificate's files, which the agent keeps retrying"))
		case x.ErrorPage:
			out = append(out, newFinding(finding.ErrorPage, x.Message+"; until then the page is not used",
				"fix the file, which the agent keeps retrying"))
		case x.Listen == "": // otherwise the listener reports it
			out = append(out, newFinding(finding.Address, x.Message+"; the agent runs without the address "+
				"until it appears", "add the address to an interface, or correct the setting"))
		}
	}
	for _, l := range cfg.Listen {
		for _, c := range l.Certificates {
			if text := c.Expiry(l.Certificates, now); text != "" {
				out = append(out, finding.Finding{Kind: finding.Certificate.Name, Subject: c.Cert, Text: text, Remedy: c.ExpiryRemedy(now)})
			}
		}
	}
	return out
}

// checkMissingResources returns an error if reloading to cfg would lose an address, a secret, a CA
// or all certificates of a listener. Startup tolerates these.
func (a *Agent) checkMissingResources(old, cfg *config.Config) error {
	var errs []error
	for _, x := range cfg.Absent {
		if !isAbsent(old, x) && !a.listenerSurvives(cfg, x) {
			errs = append(errs, errors.New(x.String()))
		}
	}
	return errors.Join(errs...)
}

func isAbsent(cfg *config.Config, x config.Absent) bool {
	return slices.ContainsFunc(cfg.Absent, func(o config.Absent) bool { return o.What == x.What && o.Listen == x.Listen })
}

// listenerSurvives reports whether a listener can continue without x: it has other certificates, or
// it already exists and another host holds its address for now.
func (a *Agent) listenerSurvives(cfg *config.Config, x config.Absent) bool {
	if x.Certificate {
		return slices.ContainsFunc(cfg.Listen, func(l config.Listen) bool { return l.Address == x.Listen })
	}
	return a.ports.Has(x.Listen)
}

// retainOldCertificates lets a listener with an unusable new certificate keep its old certificates
// for the names that the usable ones do not cover.
func retainOldCertificates(old, cfg *config.Config) {
	for i := range cfg.Listen {
		l := &cfg.Listen[i]
		broken := slices.ContainsFunc(cfg.Absent, func(x config.Absent) bool { return x.Certificate && x.Listen == l.Address })
		j := slices.IndexFunc(old.Listen, func(o config.Listen) bool { return o.Key() == l.Key() })
		if !broken || j < 0 {
			continue
		}
		read := l.Certificates
		for _, c := range old.Listen[j].Certificates {
			if !c.Covered(read) {
				l.Certificates = append(l.Certificates, c)
			}
		}
	}
}
