package cell

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
	"backhand/status"
)

// MaxCertificates is the number of certificates that are shown at first.
const MaxCertificates = 5

// UrgentCertificates returns the certificates with errors first, and then the others by expiry.
func UrgentCertificates(v *status.View) []status.Certificate {
	return slices.SortedStableFunc(slices.Values(v.Certificates), func(a, b status.Certificate) int {
		return cmp.Or(cmp.Compare(status.BoolToFloat(b.Error != ""), status.BoolToFloat(a.Error != "")), a.Until.Compare(b.Until))
	})
}

// ExpiryText describes when the certificate expires and when it is ordered next.
func ExpiryText(c status.Certificate, now time.Time) string {
	text := "expires " + c.Until.Format(time.DateOnly) + ", in " + FormatRoughDuration(c.Until.Sub(now))
	switch {
	case c.Until.IsZero():
		text = "not issued yet"
	case c.Until.Before(now):
		text = "expired " + FormatRoughDuration(now.Sub(c.Until)) + " ago"
	}
	if c.Renew.After(now) {
		text += "; next order in " + FormatRoughDuration(c.Renew.Sub(now))
	}
	return text
}

func DescribeCopies(c *status.Copies) string {
	const mebibyte = 1 << 20
	return fmt.Sprintf("%d held in %.1f MiB; served %d in outages and %d in crowds; %d fetches",
		c.Held, float64(c.Bytes)/mebibyte, c.InOutage, c.InCrowd, c.Fetches)
}

// DescribeDNSAddresses returns a line for each name, such as "example.com points at 192.0.2.1
// (www1)", and one for each address that is not published.
func DescribeDNSAddresses(all []status.DNSAddress) (lines []string) {
	var published, others []string
	for i, a := range all {
		text := a.Address + " (" + a.Label() + ")"
		if a.Published {
			published = append(published, text)
		} else {
			others = append(others, strings.TrimSuffix(a.Name+" omits "+text+": "+a.Reason, ": "))
		}
		if i+1 == len(all) || all[i+1].Name != a.Name {
			lines = append(lines, a.Name+" points at "+cmp.Or(strings.Join(published, ", "), "no address"))
			lines = append(lines, others...)
			published = nil
			others = nil
		}
	}
	return lines
}

// DurationText returns text such as "for 34 s" or "2 min so far", or "" for an instantaneous event.
func DurationText(e status.Event, now time.Time) string {
	switch {
	case e.Until.IsZero():
		return FormatRoughDuration(now.Sub(e.At)) + " so far"
	case e.EndUnknown && e.Until.Sub(e.At) < time.Second:
		return "end unknown"
	case e.EndUnknown:
		return "for at least " + FormatRoughDuration(e.Until.Sub(e.At))
	case e.Until.Equal(e.At):
		return ""
	}
	return "for " + FormatRoughDuration(e.Until.Sub(e.At))
}

// FindingAgeText returns text such as "for 3 min", or "" if the finding's start is unknown.
func FindingAgeText(v status.View, f finding.Finding) string {
	if f.Since.IsZero() {
		return ""
	}
	return "for " + status.FormatSeconds(max(0, v.Now.Sub(f.Since)).Seconds())
}

func Capitalize(text string) string { return status.MapFirstRune(unicode.ToUpper, text) }

// HolderText returns text such as "192.0.2.1 is held by lb1".
func HolderText(a status.SharedAddress) string {
	return a.Address + " is held by " + cmp.Or(strings.Join(a.Holders, " and "), "no node")
}

// IsSingleHost reports whether the sites say more than the members, because each has only one.
func IsSingleHost(v *status.View) bool {
	isBalanced := func(f status.FarmFigures) bool { return f.Members > 1 }
	return len(v.Sites) > 0 && v.Nodes <= 1 && !slices.ContainsFunc(v.AllFarms, isBalanced)
}

// SubjectOf names the members of a cause, or else its site or farm. One host has no members to tell
// apart.
func SubjectOf(v *status.View, c status.Cause) string {
	i := slices.IndexFunc(v.AllFarms, func(f status.FarmFigures) bool { return f.Name == c.Farm && f.Label != "" })
	if i >= 0 && (len(c.Members) == 0 || IsSingleHost(v)) {
		isUnaffected := func(s status.Site) bool { return s.Farm != c.Farm || s.IsSpared }
		return status.LabelSites(slices.DeleteFunc(slices.Clone(v.Sites), isUnaffected), v.AllFarms[i].Label)
	}
	return cmp.Or(c.SubjectText(), v.Agent.Name)
}

// SiteLine is what a single host shows of a site.
type SiteLine struct {
	Name, Farm, Version           string
	Condition                     status.Condition
	State, Why                    string
	LastPage, Certificate, Copies string
}

func (l *SiteLine) setState(c status.Condition, state, why string) {
	l.Condition, l.State, l.Why = c, state, why
}

// SiteLines returns a line for each site, and for each farm that has none.
func SiteLines(v *status.View) (lines []SiteLine) {
	for _, s := range v.Sites {
		lines = append(lines, newSiteLine(v, s))
	}
	for _, f := range v.AllFarms {
		if f.Label == "" {
			line := newSiteLine(v, status.Site{Name: f.Name, Farm: f.Name})
			line.LastPage = tabular.Missing
			lines = append(lines, line)
		}
	}
	return lines
}

func newSiteLine(v *status.View, s status.Site) SiteLine {
	line := SiteLine{Name: s.Label(), Farm: s.Farm, LastPage: "none yet", Certificate: tabular.Missing, Copies: "off"}
	line.setState(status.Well, "up", "")
	if !s.ServedAt.IsZero() {
		line.LastPage = FormatRoughDuration(v.Now.Sub(s.ServedAt)) + " ago"
	}
	if s.Copies != nil {
		line.Copies = strconv.Itoa(*s.Copies)
	}
	for _, r := range v.Rows {
		if r.Farm != s.Farm {
			continue
		}
		line.Version = VersionLabel(r)
		if r.Condition == status.Aside {
			line.setState(status.Aside, StateLabel(r), r.Why)
		}
	}
	if c := findCause(v, s); c != nil {
		switch {
		case s.IsSpared:
			line.setState(status.Full, "warning", "another site of its farm is down, which may delay it")
		case c.Alert == status.AlertOutage:
			line.setState(status.Lost, "down", c.What)
		case c.Level == finding.LevelErrors:
			line.setState(status.Failing, "failing", c.What)
		case line.Condition == status.Well:
			line.setState(status.Full, "warning", c.What)
		}
	}
	if c := findCertificate(v, s); c != nil {
		line.Certificate = FormatRoughDuration(c.Until.Sub(v.Now)) + " left"
		if !c.Until.After(v.Now) {
			line.Certificate = ExpiryText(*c, v.Now)
		}
		if !c.Until.After(v.Now) && line.Condition != status.Lost {
			line.setState(status.Failing, "no HTTPS", "")
		}
	}
	return line
}

// findCause returns the worst ongoing problem of a site, or nil.
func findCause(v *status.View, s status.Site) *status.Cause {
	hasMember := slices.ContainsFunc(v.AllFarms, func(f status.FarmFigures) bool { return f.Name == s.Farm && f.CanServe > 0 })
	for i, c := range v.Verdict.Causes {
		isOfOtherSites := hasMember && len(c.Sites) > 0 && !slices.ContainsFunc(c.Sites, s.HasName)
		namesSite := c.Farm == "" && c.Subject == s.Name
		isOfSite := (c.Farm == s.Farm && !isOfOtherSites) || namesSite
		if isOfSite && c.Until.IsZero() {
			return &v.Verdict.Causes[i]
		}
	}
	return nil
}

// findCertificate returns the site's certificate that expires first, or nil.
func findCertificate(v *status.View, s status.Site) (first *status.Certificate) {
	_, parent, _ := strings.Cut(s.Name, ".")
	covers := func(name string) bool { return name == s.Name || name == "*."+parent }
	for i, c := range v.Certificates {
		if slices.ContainsFunc(c.Names, covers) && (first == nil || c.Until.Before(first.Until)) {
			first = &v.Certificates[i]
		}
	}
	return first
}

// splitLabel returns text such as "canary 5%, web 95%". It names the operator of an override.
func splitLabel(s *status.Split) string {
	farms := slices.Sorted(maps.Keys(s.Shares))
	for i, farm := range farms {
		farms[i] = fmt.Sprintf("%s %d%%", farm, s.Shares[farm])
	}
	text := strings.Join(farms, ", ")
	if s.Overridden {
		text += " (override by " + s.By + ")"
	}
	return human.Printable(text)
}

// FarmLabel returns the route's farm, with its state unless it is up: "reports (off)". For a
// split, it returns the shares.
func FarmLabel(r status.RouteView) string {
	if r.Split != nil {
		return splitLabel(r.Split)
	}
	if r.FarmState == "" {
		return r.Farm
	}
	return r.Farm + " (" + string(r.FarmState) + ")"
}
