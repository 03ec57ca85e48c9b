package setup

import (
	"context"
	"strings"
	"testing"
	"time"

	"backhand/gossip/doctor"
)

func TestDoctorReportWithoutPeers(t *testing.T) {
	const remedy = "enable a querier"
	hosts := firstAddresses(mustParseHosts(t, "192.0.2.1 192.0.2.2 192.0.2.3"))
	maybeJoining := []string{remedy, "has NOT joined"}
	for _, tt := range []struct {
		name        string
		wizard      wizard
		failedCheck string
		wantFail    bool
		want        []string
	}{
		{"new key", wizard{generatedKey: true}, "peers", false, []string{"This is the first host"}},
		{"given keys", wizard{opt: Options{HasKeys: true}}, "peers", false, maybeJoining},
		{"given keys, unicast", wizard{opt: Options{HasKeys: true}}, "answers", false, maybeJoining},
		{"existing key file", wizard{}, "peers", false, maybeJoining},
		{"no keys", wizard{opt: Options{NoKeys: true}}, "peers", false, maybeJoining},
		{"wrong keys", wizard{opt: Options{HasKeys: true}}, "keys", true, []string{remedy}},
		{"a member without --keys", wizard{generatedKey: true}, "keys", true, []string{remedy}},
		{"a member that no peer accepts", wizard{runningPeers: hosts[1:]}, "hears", true, []string{remedy}},
		{"a second cluster's first front", wizard{generatedKey: true, config: hostConfig{Balancer: true}}, "keys", true, []string{remedy}},
		{"a second front before the members", wizard{hosts: hosts, runningPeers: hosts[2:]}, "addresses", false, []string{"no web server has"}},
		{"a running peer falls silent", wizard{hosts: hosts, runningPeers: hosts[1:]}, "answers", true, []string{remedy}},
		{"second of three hosts", wizard{hosts: hosts, runningPeers: hosts[2:]}, "answers", false, []string{remedy, "note "}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var out strings.Builder
			w := tt.wizard
			w.out = &out
			w.env.Doctor = func(context.Context, string, time.Duration) (*doctor.Report, error) {
				return &doctor.Report{Failed: 2, Checks: []doctor.Result{
					{Check: tt.failedCheck, State: doctor.Fail, Text: "no beats", Do: remedy},
					{Check: "requests", State: doctor.Fail, Text: `farm "web" has no members`, Code: doctor.CodeNoMembers},
				}}, nil
			}
			isRejected := tt.wantFail && tt.failedCheck != "answers" && !w.config.Balancer
			if err := w.runDoctorChecks(); (err != nil) != isRejected || strings.Contains(out.String(), "FAIL") != tt.wantFail {
				t.Errorf("error %v, output:\n%s", err, &out)
			}
			for _, want := range tt.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("no %q in:\n%s", want, &out)
				}
			}
		})
	}
}
