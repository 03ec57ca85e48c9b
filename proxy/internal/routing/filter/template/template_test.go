package template

import (
	"slices"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]Template{
		"":                       nil,
		"for={client};{HOST}":    {{Text, "for=", 0}, {Client, "", 0}, {Text, ";", 0}, {Host, "", 0}},
		"{query}{query.a.b}":     {{Query, "", 0}, {QueryArg, "a.b", 0}},
		"{header.CF-Ray}":        {{Header, "CF-Ray", 0}},
		`{"a":{"b":1}} {} $5 $x`: {{Text, `{"a":{"b":1}} {} $5 $x`, 0}},
		`{"id":"{id}"}`:          {{Text, `{"id":"`, 0}, {ID, "", 0}, {Text, `"}`, 0}},
		"/users/{{id}}/":         {{Text, "/users/{id}/", 0}},
	} {
		if got, err := Parse(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q is %v, %v; want %v", text, got, err, want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	for text, want := range map[string]string{
		"$remote_addr":  "use {client} instead of $remote_addr",
		"%[dst_port]":   "use {port}",
		"%{UNIQUE_ID}e": "use {id}",
		"{remote_host}": "use {client}",
		"{clinet}":      "unknown placeholder {clinet}: use one of {client},",
		"{header.}":     "unknown placeholder",
		"{host.name}":   "unknown placeholder",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("a{client}{{b}}$c")
	f.Add("$1 } %")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Parse(text)
		if err == nil && text != "" && !strings.Contains(text, "{") && !slices.Equal(got, Template{{Text, text, 0}}) {
			t.Errorf("%q, which has no placeholder, is %v", text, got)
		}
	})
}
