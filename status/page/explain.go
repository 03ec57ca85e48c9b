package page

import (
	"cmp"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"backhand/candidacy"
	"backhand/gossip/text/human"
	"backhand/status"
)

// An Explainer reports how a GET from the client would be routed, without side effects.
type Explainer func(host, target string, client netip.Addr) Explanation

// Explanation says where a request would go and why. Its strings are printable; see human.Printable.
type Explanation struct {
	URL         string   // the question, with its host
	Route, Farm string   // empty if none applies
	Chosen      string   // member name; empty if the request goes to no member
	Answer      string   // describes the response in that case
	Notes       []string // fallbacks followed, and the action taken if the chain selected no member
	Stages      []candidacy.Stage
}

// explainInput explains user input: a path on the given host, or a URL with an optional scheme.
func (explain Explainer) explainInput(text, host string, r *http.Request) *Explanation {
	text, _, _ = strings.Cut(strings.TrimSpace(text), "#")
	if !strings.HasPrefix(text, "/") && !strings.HasPrefix(strings.ToLower(text), "http://") && !strings.HasPrefix(strings.ToLower(text), "https://") {
		text = "http://" + text
	}
	u, err := url.ParseRequestURI(text)
	if err != nil {
		return &Explanation{Answer: "Invalid URL. Examples: /cart, www.example.org/cart."}
	}
	client, _ := netip.ParseAddrPort(r.RemoteAddr) // access control has already validated it
	host = cmp.Or(strings.ToLower(u.Host), host)
	e := explain(host, u.RequestURI(), client.Addr().Unmap())
	e.URL = human.Printable(host + u.RequestURI())
	return &e
}

// findDefaultSite returns the site to which a bare path belongs: that of the selected route or farm,
// or else the one that shows the page, or else the first. It returns "" if the page's own host will do.
func (p page) findDefaultSite(pageHost string) string {
	sites, name := p.cachedView.Sites, (&url.URL{Host: pageHost}).Hostname()
	i := slices.IndexFunc(sites, func(s status.Site) bool { return p.route != nil && strings.HasPrefix(p.route.Name, s.Name) })
	if i < 0 && p.farms != nil {
		i = slices.IndexFunc(sites, func(s status.Site) bool { return p.hasFarm(s.Farm) && s.HasName(name) })
	}
	if i < 0 && p.farms != nil {
		i = slices.IndexFunc(sites, func(s status.Site) bool { return p.hasFarm(s.Farm) })
	}
	if len(sites) == 0 || (i < 0 && slices.ContainsFunc(sites, func(s status.Site) bool { return s.HasName(name) })) {
		return ""
	}
	return strings.Replace(sites[max(i, 0)].Name, "*", "www", 1)
}

// ExplainExample returns a URL for the empty field.
func (p page) ExplainExample() string { return p.findDefaultSite("") + "/cart" }

// FormatRemarks lists the first two remarks: "www1 (3 busy of 8), www2 and 4 more".
func (p page) FormatRemarks(all []candidacy.Mark) string {
	var words []string
	for i, r := range all[:min(len(all), 2)] {
		if i == 0 && len(all) > 1 && all[1].Note == r.Note {
			r.Note = "" // show a shared note only once
		}
		words = append(words, strings.TrimSpace(p.HostLabel(r.Name)+" "+status.Parenthesize(r.Note)))
	}
	return strings.Join(words, ", ") + human.AndMore(len(all)-len(words))
}
