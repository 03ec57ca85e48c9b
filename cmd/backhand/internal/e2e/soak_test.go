//go:build long && linux

package e2e

import (
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

var (
	soakDuration = flag.Duration("soak", 8*time.Second, "how long TestSoak sends requests")
	soakRate     = flag.Int("soak-rate", 20, "operations per second of each client in TestSoak")
)

// soakCluster is three agents that each have an origin server. Clients connect only to the first
// agent, which acts as the front.
type soakCluster struct {
	t          *testing.T
	agents     []*installation
	origins    *soakOrigins
	config     string // common to all agents
	frontOnly  string // its listeners and the routes with optional features
	generation int    // of the configuration
}

func startSoakCluster(t *testing.T) (*soakCluster, *soakLoad) {
	c := &soakCluster{t: t, origins: startSoakOrigins(t)}
	for _, name := range []string{"www1", "www2", "www3"} {
		c.agents = append(c.agents, install(t, name, ""))
	}
	front := c.agents[0]
	load := &soakLoad{t: t, plainAddr: reserveAddress(), tlsAddr: reserveAddress(), roots: x509.NewCertPool()}
	c.frontOnly = fmt.Sprintf("[[listen]]\naddress = %q\n[[listen]]\naddress = %q\ncertificates = [{ cert = %q }]\nclient_ca = %[3]q\nhttp3 = true\n",
		load.plainAddr, load.tlsAddr, writeSoakCertificate(front, load.roots))
	_, port, _ := net.SplitHostPort(load.tlsAddr)
	c.frontOnly += strings.ReplaceAll(soakFeatureRoutes, "{port}", port)
	for farm, url := range c.origins.urls {
		c.config += fmt.Sprintf("[[serve]]\nfarm = %q\norigin = %q\nidle = \"300ms\"\n", farm, url)
		if farm == "h1" {
			c.config += startHealthPort(t)
		}
	}
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Connection", "close") // an idle connection would look like a leak
	}))
	t.Cleanup(collector.Close)
	c.config += fmt.Sprintf("[tracing]\nendpoint = %q\nsample_ratio = 0.05\n", collector.URL)
	c.config += "[notify]\nprogram = \"/bin/true\"\n"
	c.config += "[proxy]\nconnect = \"10s\"\n" + featureSettings + "[log]\naccess = \"{dir}/access\"\nformat = \"json\"\n" + signedHopConfig(t, "1s") + unicastGossip(c.agents...)
	for _, h := range c.agents {
		c.writeConfig(h)
		h.start(fmt.Sprintf("export GOGC=%d", soakGCPercent))
	}
	for _, h := range c.agents {
		h.waitForPeers(status.Up, c.agents...)
	}
	return c, load
}

// writeSoakCertificate writes a certificate for example.com with its key, and adds it to roots.
func writeSoakCertificate(h *installation, roots *x509.CertPool) (path string) {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	roots.AddCert(s.Certificate())
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	h.must(err)
	path = filepath.Join(h.dir, "site.pem")
	h.must(os.WriteFile(path, append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600))
	return path
}

// writeConfig writes a host's configuration file. Each call writes slightly different contents.
func (c *soakCluster) writeConfig(h *installation) {
	c.generation++
	text := ""
	if h == c.agents[0] {
		text = c.frontOnly
		writeFeatureFiles(h, c.generation)
	}
	for _, route := range []string{
		"host = \"h1.test\"\nfarm = \"h1\"",
		"host = \"h1.test\"\npath = \"/chunks\"\nfarm = \"h1\"\nchain = [\"byAge 6b\", \"byRandom\"]",
		"host = \"h2c.test\"\nfarm = \"h2c\"\nchain = [\"byAge 6b\", \"byRandom\"]",
		"host = \"grpc.test\"\nfarm = \"grpc\"\nchain = [\"byAge 6b\", \"byRandom\"]",
	} {
		text += fmt.Sprintf("[[route]]\n%s\nresponse_headers = { X-Generation = \"%d\" }\n", route, c.generation)
	}
	// Every reload restarts DNS failover, and turns TLS between agents on or off.
	text += featureDNSFailover(h) + fmt.Sprintf("ttl = \"%ds\"\n", 60+c.generation%2)
	h.writeConfig(text + c.config + fmt.Sprintf("tls = %v\n", c.generation%2 == 0))
	h.obeyBans()
}

// round sends requests for at least the duration d. Meanwhile it reloads each agent in turn, or
// upgrades each one if upgrade is true.
func (c *soakCluster) round(load *soakLoad, d time.Duration, upgrade bool) {
	for _, h := range c.agents {
		h.must(os.Truncate(filepath.Join(h.dir, "access"), 0))
	}
	stop := load.start(d)
	defer stop()
	var replaced []int
	pause := d / time.Duration(len(c.agents)+1)
	for _, h := range c.agents {
		time.Sleep(pause)
		h.mustRun("unban", "203.0.113.0/24") // the previous agent's ban
		h.mustRun("ban", "203.0.113.0/24", "--for", "1m")
		c.writeConfig(h)
		if upgrade {
			replaced = append(replaced, h.upgrade().OldPID)
		} else {
			h.mustRun("reload")
		}
	}
	time.Sleep(pause)
	stop()
	for _, pid := range replaced {
		c.agents[0].waitUntil(fmt.Sprint("the replaced process ", pid, " has exited"), func() bool { return hasEnded(pid) })
	}
}

// explainFailure logs the server errors in the access logs of the last round, if the test has
// failed.
func (c *soakCluster) explainFailure() {
	for _, h := range c.agents {
		log, _ := os.ReadFile(filepath.Join(h.dir, "access"))
		for line := range strings.Lines(string(log)) {
			if c.t.Failed() && strings.Contains(line, `"status":5`) {
				c.t.Logf("%s: %s", h.name, line)
			}
		}
	}
}

// soakUsage is the resource use of an idle agent, not counting its pooled connections to other
// agents.
type soakUsage struct{ heapKiB, goroutines, files int }

// soakGCPercent makes collections frequent, so that the live heap can be measured.
const soakGCPercent = 25

// soakTolerance is how far an agent's resource use may exceed the baseline. It allows for health
// checks in progress and for caches that fill slowly. It is the same for any test duration, so a
// longer run finds smaller leaks.
var soakTolerance = soakUsage{heapKiB: 768, goroutines: 3, files: 3}

// scrape returns an agent's metrics by name and labels. It does not ask for gzip, because one
// compressor in the agent's pool is larger than soakTolerance.
func scrape(h *installation) map[string]float64 {
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true}}
	text, err := bodyOK(client.Get(h.url + "/backhand/metrics"))
	h.must(err)
	metrics := map[string]float64{}
	for line := range strings.Lines(text) {
		if i := strings.LastIndexByte(line, ' '); i > 0 && line[0] != '#' {
			metrics[line[:i]], _ = strconv.ParseFloat(strings.TrimSpace(line[i:]), 64)
		}
	}
	return metrics
}

// measure returns each agent's usage, once the origins have no connections left.
func (c *soakCluster) measure() []soakUsage {
	front := c.agents[0]
	front.waitUntil("the connections to the origins are closed", func() bool { return c.origins.open.Load() == 0 })
	usage, allHops := make([]soakUsage, len(c.agents)), 0
	for i, h := range c.agents {
		// Scrape the metrics until the resulting garbage has caused five collections. The first two
		// empty the buffer pools. Of the later readings, use the lowest, which is the least
		// affected by the scraping itself.
		const cycles, collections = "go_gc_duration_seconds_count", 5
		u, m := soakUsage{math.MaxInt, math.MaxInt, math.MaxInt}, scrape(h)
		hops := 0
		for first, n := m[cycles], 0; m[cycles] < first+collections; n++ {
			m = scrape(h)
			if n == 1000 {
				c.t.Fatalf("%s does not collect garbage", h.name)
			}
			hops = int(m[fmt.Sprintf("backhand_connections{listener=%q}", h.addr)]) - 1 // and the scrape
			u.heapKiB = min(u.heapKiB, int(m["go_memstats_next_gc_bytes"])*100/(100+soakGCPercent)>>10)
			u.goroutines = min(u.goroutines, int(m["go_goroutines"])-hops)
			u.files = min(u.files, int(m["process_open_fds"])-hops)
		}
		if hops < 0 || hops > 2*len(soakClients) {
			c.t.Fatalf("%s has %d connections from the front, for %d clients", h.name, hops, len(soakClients))
		}
		usage[i], allHops = u, allHops+hops
	}
	usage[0].files -= allHops
	return usage
}

// checkFlat waits until each agent's resource use is back at the baseline, and fails the test if it
// stays higher. It waits longer than the 30 s for which the front pools an idle connection to an
// agent, because measure cannot subtract the connections that a replaced process has closed.
func (c *soakCluster) checkFlat(baseline []soakUsage) (usage []soakUsage) {
	lab.Eventually(c.t, 50*time.Second, func() error {
		usage = c.measure()
		for i, u := range usage {
			if b := baseline[i]; u.heapKiB > b.heapKiB+soakTolerance.heapKiB ||
				u.goroutines > b.goroutines+soakTolerance.goroutines || u.files > b.files+soakTolerance.files {
				return fmt.Errorf("%s leaks: it uses %+v, after %+v", c.agents[i].name, u, b)
			}
		}
		return nil
	})
	return usage
}

// TestSoak sends a mix of protocols and optional features through three agents, and checks every
// response. After each round of load it compares the agents' resource use with a baseline.
//
// An upgrade starts a new process, which would hide a leak. The agents are therefore upgraded only
// in the first quarter of the rounds.
func TestSoak(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	t.Attr("rerun", "never") // a rare wrong response is what this test looks for
	c, load := startSoakCluster(t)
	defer c.explainFailure()
	rounds := max(8, int(*soakDuration/(20*time.Second)))
	lastUpgrade := rounds/4 - 1
	var baseline []soakUsage
	for i := 0; i < rounds && !t.Failed(); i++ {
		c.round(load, *soakDuration/time.Duration(rounds), i > 0 && i <= lastUpgrade)
		var usage []soakUsage
		if i == 0 {
			usage = c.measure()
		} else {
			usage = c.checkFlat(baseline) // also finds descriptors that upgrades pass on
		}
		if i == 0 || i == lastUpgrade+1 { // the processes have warmed up
			baseline = usage
		}
		t.Logf("round %d of %d: %d operations so far; %+v", i+1, rounds, load.operations.Load(), usage)
	}
	for _, h := range c.agents {
		if log := h.logText(); strings.Contains(log, "level=ERROR") || strings.Contains(log, "panic") {
			t.Errorf("%s has logged an error", h.name)
		}
	}
}
