package page

import (
	"bytes"
	"cmp"
	"embed"
	"fmt"
	"html/template"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
	"backhand/status"
	"backhand/status/internal/cell"
)

// assets holds all files of the page, which loads nothing from other origins.
//
//go:embed *.tmpl style.css page.js icon.svg
var assets embed.FS

func parseTemplates() (*template.Template, error) {
	t, err := template.New("page.html.tmpl").Funcs(template.FuncMap{
		"clock": cell.FormatTimeOfDay, "dns": cell.DescribeDNSAddresses, "holder": cell.HolderText, "join": strings.Join, "number": human.Count, "percent": status.FormatPercent, "plural": human.Plural, "rate": status.FormatRate,
		"brief": status.ShortenName, "cells": renderCells, "span": status.FormatSeconds, "since": cell.FormatSince, "count": func(n int) string { return human.Count(uint64(n)) },

		"fault": finding.Finding.ProblemText, "forHow": cell.FindingAgeText,
		"headline": cell.ModeSummary, "herd": cell.HerdingClass, "k": cell.RequestsPerBeatText, "stream": chainFunnel, "farm": cell.FarmLabel,
		"room": spareCapacityText, "ends": cell.ExpiryText,
		"latency": status.FormatLatency, "wholePercent": status.FormatWholePercent,
		"breakable": breakAfterSeparators, "bars": utilizationBars, "commands": suggestedCommands, "copies": cell.DescribeCopies,
		"census": cell.ClusterSummary, "when": cell.TimeText, "capital": cell.Capitalize,
	}).ParseFS(assets, "*.tmpl")
	if err != nil {
		return nil, fmt.Errorf("page template: %w", err)
	}
	return t, nil
}

// cachedView is a View shared by several requests, with a cache of rendered HTML fragments.
type cachedView struct {
	status.View
	createdAt  time.Time
	pathPrefix string // the page's path here, and presumably on other nodes

	// A page reads the details of its selected member and route from the history, which may be nil.
	history          *status.History
	configuredRoutes []status.Route // correspond to status.View.Routes, whose names may be redacted
	info             status.Info    // for the timeline

	sharedNames map[string]bool // see findSharedNames

	mu        sync.Mutex
	fragments map[fragmentKey]template.HTML
}

func newCachedView(v status.View, pathPrefix string) *cachedView {
	return &cachedView{View: v, pathPrefix: pathPrefix, sharedNames: findSharedNames(v.Rows)}
}

type fragmentKey struct {
	name    string
	options pageOptions
}

const maxCachedFragments = 64

// page is the data passed to the templates.
type page struct {
	*cachedView
	status.View // the part of cachedView's that is selected; see narrow
	selection

	Options     pageOptions
	Viewer      string
	IsTunneled  bool // the viewer has asked a loopback address for the page
	CanExplain  bool
	Explanation *Explanation // nil unless requested

	statusPort string // see findStatusPort

	period   period
	timeline *status.Timeline // nil if the disk is too slow
	past     *status.Past     // nil unless the viewer has chosen a moment

	templates *template.Template
}

// render returns the complete page, or an error and no partial output.
func (p page) render(t *template.Template) ([]byte, error) {
	var b bytes.Buffer
	p.templates = t
	if err := t.Execute(&b, p.narrow()); err != nil {
		return nil, fmt.Errorf("page: %w", err)
	}
	return b.Bytes(), nil
}

// Fragment renders the named template and caches the escaped result for all viewers with the same
// options. The template must not call Fragment itself.
func (p page) Fragment(name string) (template.HTML, error) {
	p.Viewer, p.IsTunneled, p.Explanation = "", false, nil
	key := fragmentKey{name, p.Options}
	p.mu.Lock()
	defer p.mu.Unlock()
	if done, ok := p.fragments[key]; ok {
		return done, nil
	}
	var b strings.Builder
	if err := p.templates.ExecuteTemplate(&b, name, p); err != nil {
		return "", err
	}
	if p.fragments == nil || len(p.fragments) == maxCachedFragments {
		p.fragments = map[fragmentKey]template.HTML{}
	}
	p.fragments[key] = template.HTML(b.String())
	return p.fragments[key], nil
}

// IsStale reports whether the agent's own snapshot is out of date.
func (p page) IsStale() bool { return p.Snapshot > status.MaxSnapshotAge.Seconds() }

type link struct{ Text, Href string }

// PeerLinks returns links to the same view at a few other live agents, fronts first. A viewer
// behind a tunnel cannot follow them, and gets their addresses without an Href.
func (p page) PeerLinks() (out []link) {
	rows, options := p.cachedView.Rows, p.Options
	if p.route != nil { // a web server does not know the route
		options.Route, options.Farm = "", p.route.Farm
	}
	for _, front := range []bool{true, false} {
		for i := 0; i < len(rows) && len(out) < 4; i++ {
			r := &rows[i]
			if r.Host == nil || r.Self || r.Direct || r.Untrusted || r.Address == "" || front != (r.Farm == "" || r.Host.Dispatched > 0) ||
				(r.State != status.Up && r.State != status.Down && r.State != status.Draining) {
				continue
			}
			to := url.URL{Scheme: "http", Host: r.Address, Path: p.pathPrefix, RawQuery: options.QueryWithout("refresh").Encode()}
			if host, secure := strings.CutPrefix(r.Address, "https://"); secure {
				to.Scheme, to.Host = "https", host
			}
			if p.statusPort != "" {
				to.Scheme, to.Host = "http", net.JoinHostPort(to.Hostname(), p.statusPort)
			}
			l := link{p.HostLabel(r.Name), to.String()}
			if p.IsTunneled && !isLoopbackHost(to.Host) {
				l = link{Text: l.Text + " at " + to.Host}
			}
			if !slices.Contains(out, l) {
				out = append(out, l)
			}
		}
	}
	return out
}

// findStatusPort returns the port of a request for plain HTTP, unless it is that of this node's
// address. The other hosts then presumably open their pages on the same port, as after setup.
func (p page) findStatusPort(r *http.Request) string {
	port := (&url.URL{Host: r.Host}).Port()
	isOfNode := func(row status.Row) bool { return row.Self && strings.HasSuffix(row.Address, ":"+port) }
	if r.TLS != nil || p.IsTunneled || slices.ContainsFunc(p.cachedView.Rows, isOfNode) {
		return ""
	}
	return port
}

// isLoopbackHost reports whether the host of a URL is the viewer's own machine.
func isLoopbackHost(host string) bool {
	name := (&url.URL{Host: host}).Hostname()
	addr, err := netip.ParseAddr(name)
	return name == "localhost" || (err == nil && addr.IsLoopback())
}

type conditionCount struct {
	Condition status.Condition
	N         int
	Label     string
}

// ConditionCounts counts the hosts in each condition that occurs or is selected as the filter.
func (p page) ConditionCounts() (out []conditionCount) {
	n := map[status.Condition]int{}
	silent := 0
	for _, h := range p.groupByHost() {
		n[h.Condition]++
		if h.rows[0].State == status.Stale {
			silent++
		}
	}
	for _, c := range cell.AllConditions() {
		label := cell.ConditionLabel(c)
		if c == status.Lost && silent > 0 && silent == n[c] {
			label = status.Stale.Label()
		}
		if n[c] > 0 || c == p.Options.ConditionFilter {
			out = append(out, conditionCount{c, n[c], label})
		}
	}
	return out
}

// MatchingRows returns the rows that match the filter and the search.
func (p page) MatchingRows() (out []*status.Row) {
	for i := range p.Rows {
		if p.matchesRow(&p.Rows[i]) {
			out = append(out, &p.Rows[i])
		}
	}
	return out
}

// MatchCount returns the number of the table's rows, or of the map's hosts, that match.
func (p page) MatchCount() int {
	if p.Options.IsTable() {
		return len(p.MatchingRows())
	}
	return len(slices.DeleteFunc(p.groupByHost(), func(h *mapHost) bool { return h.FilteredOut }))
}

// truncatedList is the start of a list and the number of elements left out.
type truncatedList[T any] struct {
	List    []T
	Omitted int
}

// truncateList keeps the first n elements, or all if the viewer has expanded the named list.
func truncateList[T any](list []T, n int, c pageOptions, name string) truncatedList[T] {
	if c.ExpandedList == name || len(list) <= n {
		return truncatedList[T]{List: list}
	}
	return truncatedList[T]{list[:n], len(list) - n}
}

// Problems returns the verdict's problems. The first is the banner's.
func (p page) Problems() []cell.Problem { return cell.GroupProblems(&p.cachedView.View) }

// ListedProblems returns the problems of the selected farms, and those of no farm. If the banner's
// is another, the list has it too, because the banner does not show its details.
func (p page) ListedProblems() (listed []cell.Problem) {
	for i, problem := range p.Problems() {
		if i == 0 || slices.ContainsFunc(problem.Causes, func(c status.Cause) bool { return c.Farm == "" || p.hasFarm(c.Farm) }) {
			listed = append(listed, problem)
		}
	}
	return listed
}

// MemberLinks returns a link to each named member of a cause. They leave a view that lacks its farm.
func (p page) MemberLinks(c status.Cause) (links []link) {
	options := p.Options
	if c.Farm != "" && !p.hasFarm(c.Farm) {
		options.Farm, options.Route = "", ""
	}
	for _, name := range c.Members {
		links = append(links, link{status.ShortenName(name), options.LinkWith("member", name)})
	}
	return links
}

// WarningCount returns the number of findings and warnings that ask for an action.
func (p page) WarningCount() int {
	isInformation := func(f finding.Finding) bool { return f.Level == finding.LevelWell }
	return len(p.Warnings) + len(slices.DeleteFunc(slices.Concat(p.Findings, p.Outlook), isInformation))
}

// FindingsAndWarnings returns findings, risks and configuration warnings, worst first.
func (p page) FindingsAndWarnings() truncatedList[finding.Finding] {
	all := slices.Concat(p.Findings, p.Outlook)
	for _, w := range p.Warnings {
		all = append(all, finding.Finding{Kind: "warning", Text: w})
	}
	slices.SortStableFunc(all, func(a, b finding.Finding) int { return cmp.Compare(b.Level, a.Level) })
	return truncateList(all, 12, p.Options, "findings")
}

// VisibleRoutes returns the first routes in configuration order, those with a farm first.
func (p page) VisibleRoutes() truncatedList[status.RouteView] {
	sorted := slices.SortedStableFunc(slices.Values(p.Routes), func(a, b status.RouteView) int {
		return cmp.Compare(status.BoolToFloat(a.Farm == ""), status.BoolToFloat(b.Farm == ""))
	})
	return truncateList(sorted, 12, p.Options, "routes")
}

// VisibleCertificates returns the most urgent certificates.
func (p page) VisibleCertificates() truncatedList[status.Certificate] {
	return truncateList(cell.UrgentCertificates(&p.cachedView.View), cell.MaxCertificates, p.Options, "certificates")
}

var sharedTemplates = sync.OnceValues(parseTemplates)

// Render returns the page for a view and the parameters of a request, without the details that
// need the history.
func Render(v status.View, query url.Values) ([]byte, error) {
	tmpl, err := sharedTemplates()
	if err != nil {
		return nil, err
	}
	p := page{cachedView: newCachedView(v, DefaultPrefix), Options: parsePageOptions(query), Viewer: v.Viewer}
	p.info = status.Info{Cluster: v.Cluster, StoredEvents: func(since time.Time) []status.Event { return status.EventsSince(v.Events, since) }}
	new(handler).readHistory(&p, false)
	return p.render(tmpl)
}
