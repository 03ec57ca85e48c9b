//go:build measure

package main

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

var classicRound = flag.Duration("classic.round", 9*time.Second, "length of a round in TestMeasureClassicChain")

const (
	modelCPUs        = 4 // per host
	modelUtilization = 0.7
	meanPageWork     = 100 * time.Millisecond
)

// TestMeasureClassicChain compares contrib/examples/mod-backhand.toml with HAProxy's leastconn, for
// contrib/docs/benchmarks.md.
func TestMeasureClassicChain(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "nginx", "php-fpm", "haproxy")
	t.Run("equal hosts", func(t *testing.T) { measureClassicChain(t, 0) })
	t.Run("other work", func(t *testing.T) { measureClassicChain(t, 2*modelCPUs) })
}

// measureClassicChain measures four members, of which the first also runs so many batch jobs.
func measureClassicChain(t *testing.T, batchJobs int) {
	const rounds = 4
	c := newHeartbeatLab(t, 4)
	c.start(t, c.front, "run", readExampleFrom(t, "mod-backhand.toml", "[[route]]"))
	haproxyConfig := `global
	maxconn 400
listen web
	bind :81
	mode http
	balance leastconn
	http-reuse always
	timeout connect 1s
	timeout client 20s
	timeout server 20s
`
	allUp, program, freeCPUs := map[string]status.State{}, c.program, 0
	for i, jobs := range []int{batchJobs, 0, 0, 0} {
		h := c.members[i]
		loadFile := startModelScheduler(t, h, jobs)
		startModelSite(t, h)
		c.program = writeMeasureFile(t, fmt.Sprintf(`#!/bin/sh
exec unshare -m sh -c 'mount --bind "$0" /proc/loadavg && exec "$@"' %q %q "$@"
`, loadFile, program))
		c.start(t, h, "run", readExampleFrom(t, "web.toml", "[[serve]]"))
		haproxyConfig += fmt.Sprintf("\tserver %s %s:8080\n", h.Name, h.Addr)
		allUp[h.Name], freeCPUs = status.Up, freeCPUs+max(modelCPUs-jobs, 0)
	}
	c.front.Start(t, "haproxy", "-db", "-f", writeMeasureFile(t, haproxyConfig))
	c.waitFor(t, allUp)
	transport := &http.Transport{DialContext: c.visitor.Dial, MaxIdleConnsPerHost: 64}
	client := &http.Client{Transport: transport, Timeout: 10 * time.Second}
	defer client.CloseIdleConnections()

	rate := modelUtilization * float64(freeCPUs) / meanPageWork.Seconds()
	urls := [2]string{c.url("/page.php"), c.url(":81/page.php")}
	for _, url := range urls {
		lab.Eventually(t, 10*time.Second, func() error {
			_, err := bodyOK(client.Get(url + "?work=0s"))
			return err
		})
		sendPageRound(t, client, url, rate, rounds) // warm up
	}
	var all [2][]timedPage
	for round := range rounds {
		var means [2]float64
		for _, i := range []int{round % 2, 1 - round%2} {
			pages := sendPageRound(t, client, urls[i], rate, uint64(round))
			all[i], means[i] = append(all[i], pages...), meanPageMillis(pages)
		}
		t.Logf("round %d: backhand %.1f ms, HAProxy %.1f ms, ratio %.2f", round+1, means[0], means[1], means[0]/means[1])
	}
	for i, name := range []string{"backhand", "HAProxy"} {
		var millis []float64
		served := map[string]int{}
		for _, p := range all[i] {
			millis = append(millis, p.millis)
			served[p.host]++
		}
		slices.Sort(millis)
		t.Logf("%s: %d pages at %.0f per second, mean %.1f ms, p99 %.0f ms, served by %v",
			name, len(millis), rate, meanPageMillis(all[i]), millis[len(millis)*99/100], served)
	}
}

type timedPage struct {
	host   string
	millis float64 // since the scheduled arrival
}

func meanPageMillis(pages []timedPage) (mean float64) {
	for _, p := range pages {
		mean += p.millis / float64(len(pages))
	}
	return mean
}

// sendPageRound sends Poisson arrivals with exponentially distributed work, both fixed by the seed.
func sendPageRound(t *testing.T, client *http.Client, url string, rate float64, seed uint64) []timedPage {
	random := rand.New(rand.NewPCG(seed, 1))
	pages := make([]timedPage, max(1, int(rate*classicRound.Seconds())))
	var wg sync.WaitGroup
	next := time.Now()
	for i := range pages {
		next = next.Add(time.Duration(random.ExpFloat64() / rate * float64(time.Second)))
		arrival, work := next, time.Duration(random.ExpFloat64()*float64(meanPageWork))
		time.Sleep(time.Until(arrival))
		wg.Go(func() {
			host, err := bodyOK(client.Get(fmt.Sprintf("%s?work=%dns", url, work)))
			if err != nil {
				t.Error(err)
			}
			pages[i] = timedPage{host, 1000 * time.Since(arrival).Seconds()}
		})
	}
	if wg.Wait(); t.Failed() {
		t.FailNow()
	}
	return pages
}

// startModelSite starts nginx and php-fpm with a page that waits for the host's modelScheduler.
func startModelSite(t *testing.T, host *lab.Host) {
	h := &phpHost{Host: host, fpmConfig: writeMeasureFile(t, `[global]
error_log = /dev/stderr
[www]
user = www-data
listen = 127.0.0.1:9000
pm = static
pm.max_children = 16
`)}
	h.startFPM(t)
	const page = `<?php readfile("http://127.0.0.1:9001/?" . $_GET["work"]) or http_response_code(500);`
	agenttest.StartNginx(t, host, agenttest.Site{Pages: map[string]string{"/page.php": page}, Config: `
		listen ` + host.Addr.String() + `:8080;
		location ~ \.php$ {
			include /etc/nginx/fastcgi.conf;
			fastcgi_pass 127.0.0.1:9000;
		}`})
}

// A modelScheduler stands for the CPUs of one host, because network namespaces share the real ones
// and their load average. Tasks take turns to hold a CPU while they sleep for a time slice.
type modelScheduler struct {
	cpus     chan struct{}
	runnable atomic.Int64
}

func (s *modelScheduler) run(work time.Duration) {
	const timeSlice = 10 * time.Millisecond
	s.runnable.Add(1)
	defer s.runnable.Add(-1)
	for work > 0 {
		s.cpus <- struct{}{}
		start := time.Now()
		time.Sleep(min(work, timeSlice))
		work -= time.Since(start)
		<-s.cpus
	}
}

// startModelScheduler runs batch jobs, and the work that pages request on port 9001. It returns a
// file like /proc/loadavg, which it updates from the runnable tasks with the kernel's formula.
func startModelScheduler(t *testing.T, h *lab.Host, batchJobs int) (loadFile string) {
	s := &modelScheduler{cpus: make(chan struct{}, modelCPUs)}
	ln, err := h.Listen(t.Context(), "tcp", "127.0.0.1:9001")
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "loadavg"))
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { ln.Close(); wg.Wait(); file.Close() })
	wg.Go(func() {
		_ = http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			work, err := time.ParseDuration(r.URL.RawQuery)
			if err != nil {
				t.Error(err)
			}
			s.run(work)
			fmt.Fprint(w, h.Name)
		}))
	})
	for range batchJobs {
		wg.Go(func() {
			for t.Context().Err() == nil {
				s.run(meanPageWork)
			}
		})
	}
	wg.Go(func() {
		const interval = 5 * time.Second
		// The average takes minutes to settle, so it starts near its final value.
		load := max(float64(batchJobs), modelUtilization*modelCPUs)
		for tick := time.Tick(interval); ; {
			if _, err := file.WriteAt(fmt.Appendf(nil, "%6.2f 0.00 0.00 1/100 100\n", load), 0); err != nil {
				t.Error(err)
			}
			select {
			case <-t.Context().Done():
				return
			case <-tick:
				load += (float64(s.runnable.Load()) - load) * (1 - math.Exp(-interval.Minutes()))
			}
		}
	})
	return file.Name()
}

// writeMeasureFile writes a temporary configuration file or script, and returns its path.
func writeMeasureFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}
