package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"os"
	"path/filepath"
	"strings"

	"backhand/contrib/internal/repo"
)

// The published files, relative to the repository, and the bounds of the page's generated part.
const (
	headlineFile = "contrib/bench/headline.json"
	pageFile     = "contrib/docs/internals/benchmarks.md"
	chartFile    = "contrib/docs/internals/benchmarks.svg"

	beginMarker = "<!-- Begin headline, generated from " + headlineFile + " -->\n"
	endMarker   = "<!-- End headline -->\n"
)

// publish writes the data file, the manual's table and the chart.
func (h headline) publish() error {
	root, err := repo.FindRoot()
	if err != nil {
		return err
	}
	files, err := h.renderFiles(root)
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(root, name), []byte(text), 0o644))
	}
	return err
}

// renderFiles returns the content of each published file by name.
func (h headline) renderFiles(root string) (map[string]string, error) {
	if len(h.Rows) != len(headlineLayouts) {
		return nil, fmt.Errorf("cannot publish: only %d of %d layouts were compared with HAProxy; see the notes", len(h.Rows), len(headlineLayouts))
	}
	data, jsonErr := json.MarshalIndent(h, "", " ")
	page, err := os.ReadFile(filepath.Join(root, pageFile))
	if err := errors.Join(jsonErr, err); err != nil {
		return nil, err
	}
	before, rest, _ := strings.Cut(string(page), beginMarker)
	_, after, found := strings.Cut(rest, endMarker)
	if !found {
		return nil, fmt.Errorf("%s: add the lines %q and %q", pageFile, beginMarker, endMarker)
	}
	return map[string]string{
		headlineFile: string(data) + "\n",
		pageFile:     before + beginMarker + h.formatSection() + endMarker + after,
		chartFile:    h.drawChart(),
	}, nil
}

func (h headline) formatSection() string {
	const fence = "```\n"
	conditions := append([]string{h.Machine, h.HAProxy}, h.Notes...)
	return `
The [headline load](../../bench/README.md#the-headline-load) has TLS, HTTP/2, a browser's headers,
5,000 URLs of mixed size and an access log. All proxies run on one core, and agents use keys.
Figures are medians with 95% confidence intervals. Below 1, backhand is cheaper than HAProxy.

` + h.formatTable() + "\n![Bar chart of the CPU ratios in the table](" + filepath.Base(chartFile) + ")\n\n" + fence +
		fmt.Sprintf("go run -C contrib/bench . -reps %d -secs %v\n", h.Reps, h.Secs) +
		"# " + strings.Join(conditions, "\n# ") + "\n" + fence + "\n"
}

// drawChart returns an SVG bar chart. It has its own background, because the theme of the page
// around it may differ from the browser's.
func (h headline) drawChart() string {
	const left, top, maxBarWidth, rowHeight = 350, 64, 320, 36
	largest := 1.0
	for _, r := range h.Rows {
		largest = max(largest, r.CPU.High)
	}
	x := func(ratio float64) int { return left + int(ratio/largest*maxBarWidth) }
	bottom := top + rowHeight*len(h.Rows)
	var w strings.Builder
	fmt.Fprintf(&w, `<svg xmlns="http://www.w3.org/2000/svg" width="740" height="%d" viewBox="0 0 740 %[1]d" font-family="sans-serif" font-size="14" role="img">
<title>CPU per request relative to HAProxy</title>
<style>
svg { color: #1f2328; fill: currentColor } path { stroke: currentColor } .page { fill: #fff }
@media (prefers-color-scheme: dark) { svg { color: #e6edf3 } .page { fill: #0d1117 } }
</style>
<rect class="page" width="100%%" height="100%%" rx="6"/>
<text x="16" y="28" font-weight="bold">CPU per request relative to HAProxy</text>
<text x="16" y="48" font-size="12">Lower is better. Whiskers show 95%% confidence intervals.</text>
`, bottom+30)
	for i, r := range h.Rows {
		fmt.Fprintf(&w, `<g transform="translate(0 %d)">
<text x="16" y="23">%s</text>
<rect x="%d" y="7" width="%d" height="22" fill="#4489dd"/>
<path d="M%d 13v10m0 -5H%dm0 -5v10" fill="none"/>
<text x="724" y="23" text-anchor="end" font-weight="bold">%.2f</text>
</g>
`, top+i*rowHeight, html.EscapeString(r.Layout), left, x(r.CPU.Median)-left, x(r.CPU.Low), x(r.CPU.High), r.CPU.Median)
	}
	fmt.Fprintf(&w, `<path d="M%d %dV%d" stroke-dasharray="4 3"/>
<text x="%[1]d" y="%[4]d" text-anchor="middle" font-size="12">HAProxy = 1</text>
</svg>
`, x(1), top, bottom, bottom+16)
	return w.String()
}
