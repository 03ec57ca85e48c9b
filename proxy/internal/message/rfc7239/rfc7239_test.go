package rfc7239

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseForwarded(t *testing.T) {
	good := []string{`For="_a\"b";Proto=http;by=1.2.3.4;ext=1 ,`, ` , for=unknown`}
	got, err := Parse(good)
	if d := cmp.Diff([]Element{{For: `_a"b`, Proto: "http", By: "1.2.3.4"}, {For: "unknown"}}, got); d != "" || err != nil {
		t.Errorf("Parse(%q): %v (-want +got):\n%s", good, err, d)
	}
	for _, s := range []string{`for`, `for=`, `=x`, `for=a;for=b`, `for="a`, `for="a"b`, `f r=a`, `for=a b`, `for=[::1]`, "for=\"\x01\"", `for="\`} {
		if got, err := Parse([]string{s}); err == nil {
			t.Errorf("Parse(%q) = %+v, want an error", s, got)
		}
	}
}

func TestParseNodeName(t *testing.T) {
	for in, want := range map[string]string{
		"192.0.2.1": "192.0.2.1", "192.0.2.1:80": "192.0.2.1", "2001:db8::1": "2001:db8::1", "[2001:db8::1]": "2001:db8::1",
		"[2001:db8::1]:80": "2001:db8::1", "::ffff:192.0.2.1": "192.0.2.1", "fe80::1%eth0": "fe80::1",
		"unknown": "", "_x": "", "": "", "[192.0.2.1]": "", "192.0.2.1:x": "", "192.0.2.1, 192.0.2.2": "",
		"192.0.2.1:_a1": "192.0.2.1", "[2001:db8::1]:_A.b-c_": "2001:db8::1", "192.0.2.1:_": "",
		"192.0.2.1:_a b": "", "192.0.2.1:_a:_b": "", "2001:db8::1:_a": "", "unknown:_a": "",
	} {
		a, ok := ParseNode(in)
		if ok != (want != "") || (ok && a.String() != want) {
			t.Errorf("ParseNode(%q) = %v, %v; want %q", in, a, ok, want)
		}
	}
}

func FuzzForwarded(f *testing.F) {
	for _, s := range []string{`for=192.0.2.1;proto=http, for="[2001:db8::1]:80"`, `for="a\"b;c,d";host=x`, `for=`, `"`, `;,;`, `for=a;FOR=b`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		// Whatever the client put in the header, the element that a proxy appends must parse
		// unchanged.
		tail := ParseTail([]string{s, `for="[::1]";host="a,\"\\"`})
		if n := len(tail); n == 0 || tail[n-1] != (Element{For: "[::1]", Host: `a,"\`}) {
			t.Fatalf("%q and a proxy's element give %+v", s, tail)
		}
		list, err := Parse([]string{s})
		if err != nil {
			return
		}
		if !slices.Equal(tail[:len(tail)-1], list) {
			t.Errorf("%q is %+v from the left and %+v from the right", s, list, tail)
		}
		if n := len(Split(s)); n != len(list) {
			t.Errorf("%q: %d elements of %d", s, len(list), n)
		}
		for _, e := range list {
			e.Proto = "https"
			text := string(e.Append(nil))
			for _, value := range []*string{&e.For, &e.Host, &e.By} {
				if strings.ContainsAny(*value, `,;="\`) {
					*value = ""
				}
			}
			if back, err := Parse([]string{text}); err != nil || !slices.Equal(back, []Element{e}) {
				t.Errorf("%+v, written as %q, is %+v, %v", e, text, back, err)
			}
		}
	})
}
