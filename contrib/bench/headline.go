package main

import (
	"fmt"
	"strings"

	"backhand/contrib/internal/proc"
	"backhand/contrib/internal/stats"
)

// headline is the result of the site rows, and the format of headlineFile.
type headline struct {
	Machine  string        `json:"machine"`
	Commit   string        `json:"commit"`
	HAProxy  string        `json:"haproxy"`
	Reps     int           `json:"reps"`
	Secs     float64       `json:"secs"`
	Notes    []string      `json:"notes,omitempty"`
	Rows     []headlineRow `json:"rows"`
	Refusals stats.Spread  `json:"refusals"` // per 100 requests
	// Shares has the percentage of the busier member of each measurement, and that of the other.
	// Grouping by name would hide an imbalance that changes sides when the agents restart.
	Shares [2]stats.Spread `json:"shares"`
	Hops   stats.Spread    `json:"hops"` // per 100 requests to identical hosts
}

type headlineRow struct {
	Layout      string       `json:"layout"`
	CPU         stats.Spread `json:"cpu"`  // relative to HAProxy
	Body        int          `json:"body"` // bytes per response
	HAProxyBody int          `json:"haproxy_body"`
}

var headlineLayouts = []struct{ title, row, metric string }{
	{"One agent, static servers", siteRow, "cpu"},
	{"Front alone, forwarding to agents", siteAgentsRow, "front"},
	{"Front and members' agents", siteAgentsRow, "cpu"},
	{"Compression, against HAProxy's gzip", siteCompressRow, "cpu"},
	{"Three identical hosts, against three HAProxies", siteHostsRow, "cpu"},
}

// headline summarizes the samples. It omits the layouts that were not compared with HAProxy.
func (b *bench) headline() headline {
	h := headline{
		Machine: proc.DescribeMachine(), Commit: b.commit, HAProxy: b.versions["haproxy"],
		Reps: b.opt.reps, Secs: b.opt.duration.Seconds(), Notes: b.notes,
	}
	body := func(of series) int { return int(metricSpread(b.samples, of, "body").Median) }
	for _, l := range headlineLayouts {
		mine, theirs := series{l.row, siteTest, backhandName}, series{l.row, siteTest, "haproxy"}
		if cpu := ratio(b.samples, mine, theirs, l.metric); cpu.N > 0 {
			h.Rows = append(h.Rows, headlineRow{Layout: l.title, CPU: cpu, Body: body(mine), HAProxyBody: body(theirs)})
		}
	}
	var refusals, busier, other []float64
	for _, s := range b.samples {
		if n, ok := s.Values["refusals"]; ok && s.Proxy == backhandName && s.Bad == 0 {
			x, y := s.Values["share-"+siteMembers[0]], s.Values["share-"+siteMembers[1]]
			refusals = append(refusals, n)
			busier = append(busier, max(x, y))
			other = append(other, min(x, y))
		}
	}
	h.Refusals, h.Shares = stats.SpreadOf(refusals), [2]stats.Spread{stats.SpreadOf(busier), stats.SpreadOf(other)}
	h.Hops = metricSpread(b.samples, series{siteHostsRow, siteTest, backhandName}, "hops")
	return h
}

// formatTable returns the result as Markdown.
func (h headline) formatTable() string {
	var w strings.Builder
	w.WriteString("| Layout | CPU per request / HAProxy | Mean body, bytes | HAProxy's |\n| --- | --- | --- | --- |\n")
	for _, r := range h.Rows {
		fmt.Fprintf(&w, "| %s | %v | %d | %d |\n", r.Layout, r.CPU, r.Body, r.HAProxyBody)
	}
	if h.Refusals.N > 0 {
		fmt.Fprintf(&w, "\nPer 100 requests to the members' agents, there were %v refusals.\n"+
			"The busier member served %v, and the other %v.\n", h.Refusals, h.Shares[0], h.Shares[1])
	}
	if h.Hops.N > 0 {
		fmt.Fprintf(&w, "\nPer 100 requests to the identical hosts, %v went to another host.\n", h.Hops)
	}
	return w.String()
}
