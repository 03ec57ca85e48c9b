package status

import (
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestCertificatesWithTheSameNamesShareOneSeries(t *testing.T) {
	names := []string{"a.test", "b.test"}
	text := Scrape(t, newMetrics(func() (*node.Snapshot, Info) {
		s, info := SampleSource()
		info.Certificates = []Certificate{
			{Names: names, Error: "not issued"},
			{Names: names, From: time.Unix(10, 0), Until: time.Unix(900, 0)},
			{Names: names, From: time.Unix(20, 0), Until: time.Unix(800, 0)},
			{Names: names, From: time.Unix(30, 0), Until: time.Unix(850, 0)},
		}
		return s, info
	}, FixedNow))
	for _, want := range []string{
		`start_timestamp_seconds{names="a.test,b.test"} 20`,
		`end_timestamp_seconds{names="a.test,b.test"} 800`,
		`failing{names="a.test,b.test"} 1`,
	} {
		if !strings.Contains(text, "\nbackhand_certificate_"+want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
}
