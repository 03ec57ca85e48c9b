package accesslog

import (
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/proxy"
)

func TestJSONLineHasNamedHeaders(t *testing.T) {
	var got string
	j := newJSONFormatter(func(line []byte) { got = string(line) })
	j.fields = proxy.LogFields{RequestHeaders: []string{"x-a", "level", "x-missing"}, ResponseHeaders: []string{"age"}}
	o := sampleOutcome()
	o.RequestHeaders = map[string]string{"x-a": "\"\t\xffé", "level": "1", "x-of-an-earlier-configuration": "1"}
	j.log(o)
	const want = `,"request_headers":{"x-a":"\"\t\ufffd\u00e9","level":"1","x-missing":""},"response_headers":{"age":""}}` + "\n"
	if !strings.HasSuffix(got, want) {
		t.Errorf("got %swant it to end with %s", got, want)
	}
}

func TestRequestFromBeforeReloadGetsID(t *testing.T) {
	l, o, cfg := New(nil), sampleOutcome(), tempLogConfig(t)
	cfg.Format = config.LogJSON
	l.writer.Store(openLog(t, cfg, nil))
	l.Add(o)
	if len(o.ID) != 32 {
		t.Errorf("got ID %q, want 32 characters", o.ID)
	}
}
