package main

import (
	"testing"

	"backhand/agent/control"
)

func TestBanExitCode(t *testing.T) {
	lb, member := control.BanHost{IsLoadBalancer: true}, control.BanHost{}
	failed, exempt := control.BanHost{IsLoadBalancer: true, Problem: "silent"}, control.BanHost{IsLoadBalancer: true, Exempt: "a proxy"}
	for _, c := range []struct {
		report         control.BanReport
		isOK, isStrict bool
	}{
		{control.BanReport{Hosts: []control.BanHost{lb, {Problem: "silent"}}}, true, true},
		{control.BanReport{Hosts: []control.BanHost{member}}, true, true},
		{control.BanReport{Hosts: []control.BanHost{lb, failed}}, true, false},
		{control.BanReport{Hosts: []control.BanHost{member, failed, exempt}}, false, false},
		{control.BanReport{IsBatched: true}, true, false},
		{control.BanReport{}, false, false},
	} {
		if err, strictErr := checkBanReport(c.report, false), checkBanReport(c.report, true); (err == nil) != c.isOK || (strictErr == nil) != c.isStrict {
			t.Errorf("%+v: error %v, and with --strict %v", c.report, err, strictErr)
		}
	}
}
