package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// siteMembers names the members of the site's farm.
var siteMembers = [2]string{"a", "b"}

// measureBalancing is measureLoad for a load balancer in front of agents. It adds the refusals and
// each member's share, from the load balancer's metrics.
func (b *bench) measureBalancing(ctx context.Context, srv *server, t test, s *sample) error {
	before, beforeErr := srv.fetchMetrics()
	if err := b.measureLoad(ctx, srv, t, s); err != nil {
		return err
	}
	after, afterErr := srv.fetchMetrics()
	err := errors.Join(beforeErr, afterErr)
	if err == nil {
		err = s.recordBalancing(before, after)
	}
	if err != nil {
		s.recordFailures(1, err.Error())
	}
	return nil
}

func (s *server) fetchMetrics() (string, error) {
	res, err := s.fetch("/backhand/metrics", readyTimeout)
	if err == nil && res.status != http.StatusOK {
		err = fmt.Errorf("metrics: status %d", res.status)
	}
	return string(res.body), err
}

// recordBalancing stores the change between two scrapes, per 100 requests.
func (s *sample) recordBalancing(before, after string) error {
	const decisions = "backhand_decision_total"
	increase := func(name, label string) float64 {
		return sumSeries(after, name, label) - sumSeries(before, name, label)
	}
	requests := increase(decisions, "")
	if requests <= 0 {
		return errors.New(decisions + " did not increase")
	}
	s.Values["refusals"] = 100 * increase("backhand_refusals_total", "") / requests
	for _, name := range siteMembers {
		s.Values["share-"+name] = 100 * increase(decisions, fmt.Sprintf("member=%q", name)) / requests
	}
	return nil
}

// sumSeries adds up the series of a Prometheus metric whose labels contain the given text.
func sumSeries(metrics, name, label string) (sum float64) {
	for line := range strings.Lines(metrics) {
		series, value, _ := strings.Cut(line, "} ")
		if strings.HasPrefix(series, name+"{") && strings.Contains(series, label) {
			if v, err := strconv.ParseFloat(strings.TrimSpace(value), 64); err == nil && v > 0 {
				sum += v
			}
		}
	}
	return sum
}
