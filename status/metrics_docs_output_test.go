package status_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"backhand/status"
)

// metricSections lists the sections of reference/metrics.md. Each metric is documented in the first
// section whose regular expression matches its name.
var metricSections = []struct{ title, names string }{
	{"Requests and routes", `request|attempts|refusals|answer|decision|hedges|cookies|unproved|chain|route`},
	{"Farms", `farm_|fronts|verdict`},
	{"Members", `member_`},
	{"DNS failover", `dns_address`},
	{"Connections and TLS", `connections|http2|tls|certificate`},
	{"Nodes, beats and keys", `node|peer|beat|load_|snapshot|unauthenticated`},
	{"Mirroring", `mirror_`},
	{"Agent", ``},
}

func TestMetricsPage(t *testing.T) {
	all := status.GatherAllMetrics(t)
	var page strings.Builder
	for _, section := range metricSections {
		fmt.Fprintf(&page, "\n## %s\n\n", section.title)
		var shared []string
		if section.title == "Members" {
			shared = []string{"farm", "id", "member"}
			page.WriteString("All of these also have the labels `farm`, `id` and `member`.\n\n")
		}
		page.WriteString("| Metric | Type | Labels | Meaning |\n| --- | --- | --- | --- |\n")
		belongs := regexp.MustCompile(`^backhand_(` + section.names + `)`)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if !belongs.MatchString(name) {
				continue
			}
			f := all[name]
			delete(all, name)
			var labels []string
			for _, l := range f.GetMetric()[0].GetLabel() {
				if !slices.Contains(shared, l.GetName()) {
					labels = append(labels, "`"+l.GetName()+"`")
				}
			}
			if len(labels)+len(shared) != len(f.GetMetric()[0].GetLabel()) {
				t.Errorf("%s lacks one of the labels %q", name, shared)
			}
			fmt.Fprintf(&page, "| `%s` | %s | %s | %s |\n", name, strings.ToLower(f.GetType().String()),
				strings.Join(labels, ", "), f.GetHelp())
		}
	}
	status.CheckGeneratedPage(t, "reference/metrics.md", page.String())
}
