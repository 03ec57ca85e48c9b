package main

import (
	"testing"

	"backhand/agent"
)

func TestBanExitCode(t *testing.T) {
	lb, member := agent.BanHost{IsLoadBalancer: true}, agent.BanHost{}
	failed, exempt := agent.BanHost{IsLoadBalancer: true, Problem: "silent"}, agent.BanHost{IsLoadBalancer: true, Exempt: "a proxy"}
	for _, c := range []struct {
		report         agent.BanReport
		isOK, isStrict bool
	}{
		{agent.BanReport{Hosts: []agent.BanHost{lb, {Problem: "silent"}}}, true, true},
		{agent.BanReport{Hosts: []agent.BanHost{member}}, true, true},
		{agent.BanReport{Hosts: []agent.BanHost{lb, failed}}, true, false},
		{agent.BanReport{Hosts: []agent.BanHost{member, failed, exempt}}, false, false},
		{agent.BanReport{IsBatched: true}, true, false},
		{agent.BanReport{}, false, false},
	} {
		if err, strictErr := checkBanReport(c.report, false), checkBanReport(c.report, true); (err == nil) != c.isOK || (strictErr == nil) != c.isStrict {
			t.Errorf("%+v: error %v, and with --strict %v", c.report, err, strictErr)
		}
	}
}
