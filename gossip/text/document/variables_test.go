package document

import (
	"fmt"
	"strings"
	"testing"
)

func TestPartsOfVariableValuesAreRedacted(t *testing.T) {
	for _, c := range []struct {
		name, value string
		line        int // of the message; the variable is on line 1
		said, want  string
	}{
		{"address and path of a URL", "http://app:8080/k3y/", 2, "app:8080 is asked for /k3y", "${V} is asked for ${V}"},
		{"an unrelated address", "http://127.0.0.1:80", 2, "127.0.0.1:80 127.0.0.1:8080", "${V} 127.0.0.1:8080"},
		{"a path without its slash", "/k3y/", 2, "route /k3y", "route ${V}"},
		{"several lines", "one\ntwo", 2, "open one\ntwo", "open ${V}"},
		{"a token read as an expression", "eyJh.eyJz-c2ln", 1, "unknown name eyJh", "unknown name ${V}"},
	} {
		top := Read("f", []byte("route.when = '${V}'\n\n"), func(string) (string, bool) { return c.value, true })
		top.Section("route").Get("when")
		if got := top.At(c.line, "%s", []any{c.said}).Message; got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestUnbracedVariableWarnsAndIsNotExpanded(t *testing.T) {
	for text, warned := range map[string]bool{"Bearer $TOKEN": true, `header("X") == "$TOKEN"`: true, "pa$TOKEN": false, "/$metadata": false} {
		top := Read("f", []byte("key = '"+text+"'"), nil)
		if got, _ := top.String("key", ""); got != text || strings.Contains(fmt.Sprint(top.Warnings()),
			"use ${") != warned {
			t.Errorf("%s: %q, %v", text, got, top.Warnings())
		}
	}
}
