package status_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/status"
)

// newClusterWithSites returns a healthy cluster with so many sites, and 500 redirects.
func newClusterWithSites(hosts, sites int) *status.SimCluster {
	s := status.NewSimCluster(hosts)
	for i := range sites {
		name, farm := fmt.Sprint("site", i, ".example.com"), fmt.Sprint("farm", i)
		for _, n := range s.Nodes[1:] {
			s.ServeAlso(n.Name, farm, 0.1)
		}
		s.SetTraffic("lb", farm, 0.3, 0, time.Millisecond)
		s.Info.Routes = append(s.Info.Routes, status.Route{Name: name, Farm: farm})
		s.Info.Sites = append(s.Info.Sites, status.Site{Name: name, Farm: farm})
		s.Info.Certificates = append(s.Info.Certificates, status.Certificate{Names: []string{name}, From: s.Now, Until: s.Now.AddDate(0, 2, 0)})
		s.Info.DNSAddresses = append(s.Info.DNSAddresses, status.DNSAddress{Name: name, Address: "203.0.113.1", Host: "lb", Published: true})
	}
	for i := range 500 {
		s.Info.Routes = append(s.Info.Routes, status.Route{Name: fmt.Sprint("/old/", i), Chain: []string{"redirect"}})
	}
	return s.Advance(2)
}

func TestHealthyStatusFitsOnAScreen(t *testing.T) {
	single := newClusterWithSites(1, 100).View()
	single.Nodes = 1
	for name, v := range map[string]status.View{
		"100 sites": newClusterWithSites(3, 100).View(), "40 hosts": newClusterWithSites(40, 0).View(), "one host": single,
	} {
		text := terminalText(v, 80)
		if n := strings.Count(text, "\n"); n > 24 || !strings.HasPrefix(text, "Healthy") {
			t.Errorf("%s: %d lines:\n%s", name, n, text)
		}
		if name != "one host" {
			status.WantTexts(t, name, text, "BUSY", "P50", "www1")
		}
		status.WantTexts(t, name, terminalText(v, 0), "/old/499", "BUSY: ")
	}
}

func TestStatusOmitsNoProblem(t *testing.T) {
	s := newClusterWithSites(12, 100)
	s.Node("www12").Services[100].Ready = false
	s.Info.Certificates[77].Error, s.Info.DNSAddresses[88].Failing = "rate limited", true
	text := strings.Join(strings.Fields(terminalText(s.Advance(2).View(), 100)), " ")
	status.WantTexts(t, "the status", text, "www12 farm99 down", "site99.example.com 0.3", "rate limited", "site88.example.com points at")
}
