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

const decisions = "backhand_decision_total"

// measureBalancing is measureLoad for a load balancer in front of agents. It adds the refusals and
// each member's share, or the hops between identical hosts, from the load balancers' metrics.
func (b *bench) measureBalancing(ctx context.Context, srv *server, t test, s *sample) error {
	before, beforeErr := srv.fetchMetrics()
	if err := b.measureLoad(ctx, srv, t, s); err != nil {
		return err
	}
	after, afterErr := srv.fetchMetrics()
	err := errors.Join(beforeErr, afterErr)
	if err == nil && srv.hosts > 0 {
		err = s.recordHops(before, after)
	} else if err == nil {
		err = s.recordBalancing(before[0], after[0])
	}
	if err != nil {
		s.recordFailures(1, err.Error())
	}
	return nil
}

// fetchMetrics returns the metrics of each load balancer.
func (s *server) fetchMetrics() (all []string, err error) {
	for i := range max(s.hosts, 1) {
		res, err := s.host(i).fetch("/backhand/metrics", readyTimeout)
		if err != nil {
			return nil, err
		}
		if res.status != http.StatusOK {
			return nil, fmt.Errorf("metrics: status %d", res.status)
		}
		all = append(all, string(res.body))
	}
	return all, nil
}

// recordHops stores how many of 100 requests went to another host between two scrapes of each.
func (s *sample) recordHops(before, after []string) error {
	var hops float64
	for i := range after {
		increase := func(label string) float64 {
			return sumSeries(after[i], decisions, label) - sumSeries(before[i], decisions, label)
		}
		if increase("") <= 0 {
			return fmt.Errorf("%s did not increase at %s", decisions, hostName(i))
		}
		hops += increase("") - increase(fmt.Sprintf("member=%q", hostName(i)))
	}
	// The sum of the decisions would be too high, because both hosts count a hop.
	s.Values["hops"] = 100 * hops / float64(max(s.Load.Requests, 1))
	return nil
}

// recordBalancing stores the change between two scrapes, per 100 requests.
func (s *sample) recordBalancing(before, after string) error {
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
