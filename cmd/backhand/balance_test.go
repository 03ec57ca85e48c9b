package main

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const (
	oneMemberJSON = `[{"farm":"jobs","members":[{"name":"app01","url":"http://10.0.0.1:80"},{"name":"app02","url":"http://10.0.0.2:80"}]}`
	emptyFarmJSON = `,{"farm":"\u001b[2Jx","members":[],"forward":"http://sorry.example/","why":"all off"}]`
)

func TestBalanceRequestAndOutput(t *testing.T) {
	for _, tt := range []struct {
		name   string
		status int
		answer string
		args   []string
		code   int
		asked  string
		out    string
		errs   string
	}{
		{
			"a farm", 200, oneMemberJSON + "]",
			[]string{"jobs"},
			0,
			`{"farm":["jobs"],"n":1,"explain":false}`, "app01 app02\n", "",
		},
		{
			"several URLs for a client", 200, oneMemberJSON + "]",
			[]string{"jobs", "-n", "2", "--format", "url", "--client", "::1"},
			0,
			`{"farm":["jobs"],"n":2,"client":"::1","explain":false}`, "http://10.0.0.1:80 http://10.0.0.2:80\n", "",
		},
		{
			"a farm without members gets an empty line", 503, oneMemberJSON + emptyFarmJSON,
			[]string{"jobs", "x"},
			1,
			`{"farm":["jobs","x"],"n":1,"explain":false}`, "app01 app02\n\n",
			"backhand: farm \ufffd[2Jx has no eligible member: all off; use http://sorry.example/ instead\n",
		},
		{
			"as JSON", 200, `[{"farm":"jobs","members":[{"name":"a\u009b","url":"http://a"}]}]`,
			[]string{"jobs", "--format", "json"},
			0,
			`{"farm":["jobs"],"n":1,"explain":false}`,
			"[\n  {\n    \"farm\": \"jobs\",\n    \"members\": [\n      {\n        \"name\": \"a\ufffd\",\n        \"url\": \"http://a\"\n      }\n    ]\n  }\n]\n", "",
		},
		{
			"explained", 200, `[{"farm":"jobs","members":[{"name":"a"}],"explain":["byLoad a","\u0007b"]}]`,
			[]string{"jobs", "--explain"},
			0,
			`{"farm":["jobs"],"n":1,"explain":true}`, "a\n# byLoad a\n# \ufffdb\n", "",
		},
		{
			"finished work", 200, "[]",
			[]string{"jobs", "--done", "app01", "--done", "app02"},
			0,
			`{"farm":["jobs"],"explain":false,"done":["app01","app02"]}`, "", "",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a := startFakeAthena(t, tt.status, jsonType, tt.answer)
			code, out, errs := runBackhand(t, append([]string{"balance", "--engine", a.URL}, tt.args...)...)
			got := []any{code, a.request, a.body, out, errs}
			if d := cmp.Diff([]any{tt.code, "POST /athena/balance", tt.asked, tt.out, tt.errs}, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestSetSendsStateUpdate(t *testing.T) {
	for _, tt := range []struct{ name, args, asked, body, out string }{
		{"turn a static server off", "app01 off --reason disk", "POST /athena/update/phys", `{"h":"app01","state":"off","why":"disk"}`, "app01: off\n"},
		{"drain a static server", "app01 drain", "POST /athena/update/phys", `{"h":"app01","state":"drain"}`, "app01: drain\n"},
		{"several down", "app* down", "POST /athena/update/phys", `{"h":"app*","health":"down"}`, "app*: down\n"},
		{"a farm", "jobs up --farm", "POST /athena/update/farm", `{"h":"jobs","health":"up"}`, "jobs: up\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a := startFakeAthena(t, 200, "text/plain; charset=utf-8", "")
			args := append([]string{"set", "--engine", a.URL, "--state-dir", t.TempDir()}, strings.Fields(tt.args)...)
			code, out, errs := runBackhand(t, args...)
			if d := cmp.Diff([]any{0, tt.asked, tt.body, tt.out, ""}, []any{code, a.request, a.body, out, errs}); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestSetAsksBeforeTakingAServerOut(t *testing.T) {
	for _, tt := range []struct {
		status                     int
		args, lastRequest, message string
	}{
		{409, "app01 off", "POST /athena/check/phys", "refused: use --force"},
		{409, "app01 off --force", "POST /athena/update/phys", "refused"},
		{404, "app01 off", "POST /athena/update/phys", "refused"}, // an older engine
	} {
		a := startFakeAthena(t, tt.status, jsonType, `{"error":"refused"}`)
		_, _, message := runBackhand(t, append([]string{"set", "--engine", a.URL}, strings.Fields(tt.args)...)...)
		if a.request != tt.lastRequest || !strings.Contains(message, tt.message) {
			t.Errorf("%+v: the last request is %s, and the message %q", tt, a.request, message)
		}
	}
}
