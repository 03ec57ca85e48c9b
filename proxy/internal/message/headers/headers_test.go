package headers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/proxy/h1"

	"github.com/google/go-cmp/cmp"
)

func TestRequestValues(t *testing.T) {
	f := &RequestValues{
		Section:  sectionOf("Cookie: a=1; b=\"2\";c", "Cookie: a=3=4 ;A=5"),
		RawQuery: "a=1&b=2;a=x%20y&c&a=%zz&&",
	}
	for name, want := range map[string][]string{"a": {"1", "3=4"}, "b": {"2"}, "c": nil, "A": {"5"}} {
		if d := cmp.Diff(want, f.AppendCookies(nil, name)); d != "" {
			t.Errorf("cookies %s (-want +got):\n%s", name, d)
		}
	}
	for name, want := range map[string][]string{"a": {"1", "x y", "%zz"}, "b": {"2"}, "c": {""}, "d": nil} {
		if d := cmp.Diff(want, f.AppendQuery(nil, name)); d != "" {
			t.Errorf("query %s (-want +got):\n%s", name, d)
		}
	}
	f.Section = sectionOf("X-User: 7", "x-user:  8 ", "Accept: a", "Accept: b", "X-Hidden: 1", "Connection: x-hidden", "X-Empty:")
	for name, want := range map[string][]string{
		"x-USER": {"7", "8"}, "accept": {"a", "b"}, "X-Empty": {""}, "x-use": nil, "X-Hidden": nil, "": nil,
	} {
		if d := cmp.Diff(want, f.AppendHeader(nil, name)); d != "" {
			t.Errorf("headers %s (-want +got):\n%s", name, d)
		}
	}
	if got := (&RequestValues{}).AppendHeader(nil, "accept"); got != nil {
		t.Errorf("got %q without any headers, want nil", got)
	}
}

func TestPortOrDefault(t *testing.T) {
	for in, want := range map[string]string{
		"http a.example": "80", "https a.example": "443", "http a.example:8443": "8443", "https [2001:db8::1]": "443", "http [::1]:81": "81",
		"https a.example:": "443", "http ": "80", "http a:b": "80",
	} {
		proto, host, _ := strings.Cut(in, " ")
		if got := PortOrDefault(host, proto); got != want {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
	}
}

func FuzzKeepAlive(f *testing.F) {
	f.Add(`max=0, Timeout = "5"`, uint16(5))
	f.Add("timeout=99999999999,=,timeout", uint16(0))
	f.Fuzz(func(t *testing.T, value string, seconds uint16) {
		if timeout, _ := parseKeepAlive(value); timeout < 0 {
			t.Errorf("%q: timeout %v", value, timeout)
		}
		timeout, last := parseKeepAlive(fmt.Sprintf("%s, timeout=%d", value, seconds))
		if timeout != time.Duration(seconds)*time.Second || (seconds == 0 && !last) {
			t.Errorf("%q with timeout=%d: %v, %v", value, seconds, timeout, last)
		}
	})
}

func TestGRPCTimeout(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"1H": time.Hour, "2M": 2 * time.Minute, "30S": 30 * time.Second, "99999999m": 99999999 * time.Millisecond,
		"5u": 5 * time.Microsecond, "0n": 0, "99999999H": maxDuration,
		"": -1, "S": -1, "1": -1, "1s": -1, "-1S": -1, "1.5S": -1, "123456789S": -1, "1 S": -1,
	} {
		got, ok := ParseGRPCTimeout([]byte(text))
		if !ok {
			got = -1
		}
		if got != want {
			t.Errorf("%q is %v, want %v", text, got, want)
		}
	}
}

func FuzzGRPCTimeout(f *testing.F) {
	f.Add([]byte("99999999H"))
	f.Add([]byte("100m"))
	f.Fuzz(func(t *testing.T, v []byte) {
		if d, ok := ParseGRPCTimeout(v); d < 0 || (ok && len(v) < 2) || (!ok && d != 0) {
			t.Errorf("%q is %v, %v", v, d, ok)
		}
	})
}

// sectionOf parses header lines.
func sectionOf(lines ...string) *h1.Section {
	return &requestOf(lines...).Section
}

// requestOf returns a parsed GET for example.com with the given header lines.
func requestOf(lines ...string) *h1.Request {
	req := new(h1.Request)
	head := "GET / HTTP/1.1\r\nHost: example.com\r\n"
	for _, l := range lines {
		head += l + "\r\n"
	}
	if _, err := h1.ParseRequest([]byte(head+"\r\n"), nil, req); err != nil {
		panic(err)
	}
	return req
}
