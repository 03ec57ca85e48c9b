package tracecontext

import (
	"strings"
	"testing"

	"backhand/proxy/h1"
)

const ids = "-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-"

// parseCases maps a traceparent header to the value that is forwarded, or to "" if the header is
// invalid.
var parseCases = map[string]string{
	"00" + ids + "01":       "00" + ids + "01",
	"00" + ids + "00":       "00" + ids + "00",
	"00" + ids + "ff":       "00" + ids + "03",
	"cc" + ids + "01-later": "00" + ids + "01",
	"cc" + ids + "01later":  "",
	"00" + ids + "01-later": "",
	"ff" + ids + "01":       "",
	"00" + ids + "0g":       "",
	"00" + ids + "1":        "",
	"":                      "",

	"00" + strings.ToUpper(ids) + "01":                        "",
	"00-00000000000000000000000000000000-00f067aa0ba902b7-01": "",
	"00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01": "",
}

func TestParse(t *testing.T) {
	for value, want := range parseCases {
		got := ""
		if p, ok := Parse([]byte(value)); ok {
			got = string(p.Append(nil))
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for value := range parseCases {
		f.Add([]byte(value))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		p, ok := Parse(value)
		if !ok {
			return
		}
		text := p.Append(nil)
		if again, _ := Parse(text); again != p || string(text[2:53]) != string(value[2:53]) {
			t.Errorf("%q became %q", value, text)
		}
	})
}

func TestFindAndState(t *testing.T) {
	const parent = "TraceParent: 00" + ids + "01\r\n"
	for _, tc := range []struct {
		lines, state string
		found        bool
	}{
		{parent + "tracestate: a=1\r\nTracestate: b=2\r\n", "a=1,b=2", true},
		{parent + "tracestate: a=" + strings.Repeat("x", maxStateLen) + "\r\n", "", true},
		{parent + parent, "", false},
		{parent + "Connection: traceparent\r\n", "", false},
	} {
		var req h1.Request
		if _, err := h1.ParseRequest([]byte("GET / HTTP/1.1\r\nHost: a\r\n"+tc.lines+"\r\n"), nil, &req); err != nil {
			t.Fatal(err)
		}
		if _, found := Find(&req.Section); found != tc.found || State(&req.Section) != tc.state {
			t.Errorf("%q: found %v, state %q", tc.lines, found, State(&req.Section))
		}
	}
}
