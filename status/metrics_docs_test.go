package status

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"backhand/gossip/node"
)

// GatherAllMetrics returns all of backhand's metrics by name. It combines several test clusters,
// because no single cluster produces every metric.
func GatherAllMetrics(t *testing.T) map[string]*dto.MetricFamily {
	t.Helper()
	s, info := FarmsCluster()
	info.Mirrors = []Mirror{{To: "http://10.58.9.2:4446/athena", Updated: Now}}
	info.Listeners = []Listener{{Name: ":80", Refused: []Count{{"total", 1}}, HTTP2: []Count{{"resets", 1}}}}
	info.DNSAddresses = []DNSAddress{{Name: "example.com", Address: "192.0.2.1", Host: "www1"}}
	info.Copies = &Copies{}
	info.Routes[0].Split = &Split{Shares: map[string]int{"web": 100}}
	rare := newMetrics(func() (*node.Snapshot, Info) { return s, info }, FixedNow)
	o := sampleObservation()
	o.Empty, o.Reason, o.Hedge, o.Cookies = "503", "empty", "won", []string{"stick"}
	o.Hold, o.Retry404 = "released", "found"
	o.Faults = []Fault{bareLFFault("www1", false)}
	rare.Observe(o)

	all := map[string]*dto.MetricFamily{}
	for _, m := range []*Metrics{rare, sampleMetrics(), NewEventfulCluster(14, 30).Metrics} {
		families, err := m.registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if strings.HasPrefix(f.GetName(), "backhand_") {
				all[f.GetName()] = f
			}
		}
	}

	// A scrape omits metrics that have no series. To detect missing ones, compare the gathered
	// metrics with those that the registry declares.
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		rare.registry.Describe(descs)
	}()
	name := regexp.MustCompile(`fqName: "(backhand_\w+)"`)
	declared := 0
	for d := range descs {
		if m := name.FindStringSubmatch(d.String()); m != nil {
			declared++
			if all[m[1]] == nil {
				t.Errorf("%s has no series: extend gatherAllMetrics to produce one", m[1])
			}
		}
	}
	if declared != len(all) {
		t.Errorf("%d metrics are declared, but %d were gathered", declared, len(all))
	}
	return all
}

func TestMonitoringFilesUseExistingMetrics(t *testing.T) {
	metrics := GatherAllMetrics(t)
	for _, file := range []string{"monitoring/alerts.yml", "monitoring/grafana.json", "docs/monitoring.md"} {
		text, err := os.ReadFile("../contrib/" + file)
		names := regexp.MustCompile(`backhand_\w+`).FindAllString(string(text), -1)
		if err != nil || len(names) < 10 {
			t.Fatalf("%s: %d names, %v", file, len(names), err)
		}
		for _, name := range names {
			if metrics[name] == nil {
				t.Errorf("%s uses %s, which is not in a scrape", file, name)
			}
		}
	}
}
