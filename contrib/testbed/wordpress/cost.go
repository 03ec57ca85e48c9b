package main

import (
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// pageCost is a line of the log that conf/plugin.php writes.
type pageCost struct {
	path    string
	seconds float64 // of CPU time
}

// readCosts returns the log's new lines, except malformed ones.
func readCosts(log io.Reader) (costs []pageCost, err error) {
	text, err := io.ReadAll(log)
	for line := range strings.Lines(string(text)) {
		path, number, _ := strings.Cut(strings.TrimSpace(line), " ")
		if micros, err := strconv.Atoi(number); err == nil && micros > 0 {
			costs = append(costs, pageCost{path, float64(micros) / 1e6})
		}
	}
	return costs, err
}

// costModel estimates the CPU time of an average page. On a shared machine, that time drifts by 30%
// within a minute, so the quotas must follow it to keep the farm's capacity constant.
type costModel struct {
	average float64              // seconds at calibration, including nginx and one file
	byPath  map[string][]float64 // seconds at calibration
	drift   []float64            // the latest pages' costs, relative to byPath
}

// newCostModel returns a model of pages for which the hosts used hostSeconds of CPU time in total.
func newCostModel(kinds []pageKind, pages []pageCost, hostSeconds float64) *costModel {
	m := &costModel{byPath: map[string][]float64{}}
	phpSeconds := 0.0
	for _, p := range pages {
		m.byPath[p.path] = append(m.byPath[p.path], p.seconds)
		phpSeconds += p.seconds
	}
	for _, k := range kinds {
		var seconds []float64
		for path, s := range m.byPath {
			if slices.Contains(k.paths, path) {
				seconds = append(seconds, s...)
			}
		}
		m.average += float64(k.percent) / 100 * mean(seconds) * hostSeconds / phpSeconds
	}
	return m
}

// update records more pages and returns the current estimate, in seconds.
func (m *costModel) update(pages []pageCost) float64 {
	const window = 30
	for _, p := range pages {
		if usual := m.byPath[p.path]; usual != nil {
			m.drift = append(m.drift, p.seconds/mean(usual))
		}
	}
	if len(m.drift) == 0 {
		return m.average
	}
	m.drift = m.drift[max(0, len(m.drift)-window):]
	return m.average * mean(m.drift)
}

// calibrate measures the cost of 250 pages, on busy hosts without a load balancer.
func (b *benchmark) calibrate() error {
	random := rand.New(rand.NewPCG(0, 0))
	paths := make(chan string, 250)
	for range cap(paths) {
		paths <- b.site.drawPage(random)
	}
	close(paths)
	used, _, err := b.farm.measureCPU(func() error {
		return b.farm.runClients((*host).MaxConn, func(h *host) error {
			for path := range paths {
				if err := fetchAll(h.Origin(), path, b.site.Files[0]); err != nil {
					return err
				}
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	pages, err := readCosts(b.costLog)
	b.costs = newCostModel(b.site.pageKinds(), pages, used)
	return err
}

// adjustQuota gives the farm the real cores that its capacity needs now, and returns their number.
func (b *benchmark) adjustQuota() (float64, error) {
	pages, err := readCosts(b.costLog)
	if err != nil {
		return 0, err
	}
	cores := min(b.capacity*b.costs.update(pages), b.cores)
	return cores, b.farm.setQuota(cores)
}
