package when

import (
	"net/netip"
	"strings"
	"testing"
)

type fields map[string][]string

func (f fields) AppendHeader(dst []string, name string) []string { return append(dst, f["h"+name]...) }

func (f fields) AppendCookies(dst []string, name string) []string { return append(dst, f["c"+name]...) }

func (f fields) AppendQuery(dst []string, name string) []string { return append(dst, f["q"+name]...) }

func request() *Request {
	return &Request{
		Method: "POST", Scheme: "https", Host: "example.com", Path: "/api/12/caf%C3%A9", Query: "do=view&do=delete",
		Client: netip.MustParseAddr("10.1.2.3"),
		Fields: fields{"huser-agent": {"BadBot/1"}, "horigin": {"https://example.com"}, "cbeta": {"1"}, "qdo": {"view", "delete"}},
	}
}

var conditions = map[string]bool{
	`method == "post" && Host == "Example.com"`:        true,
	`method not in ["GET", "HEAD"]`:                    true,
	`not (method == "POST" or scheme == "http")`:       false,
	`!(method == "POST" and scheme == "http")`:         true,
	"path matches `^/api/\\d+/`":                       true,
	`path not matches "^/api"`:                         false,
	`path matches "/café$"`:                            true,
	`path matches "caf%C3%A9"`:                         true,
	`path not matches "café"`:                          false,
	`path matches "^[^%]*$"`:                           false,
	`lower(path) endsWith "/café"`:                     true,
	`lower(path) endsWith "%c3%a9"`:                    true,
	`upper(path) in ["/API/12/CAFÉ"]`:                  true,
	`lower(path) != "/api/12/café"`:                    false,
	`path endsWith "/café"`:                            true,
	`lower(header("User-Agent")) contains "badbot"`:    true,
	`header("User-Agent") startsWith "bad"`:            false,
	`header("Origin") endsWith host`:                   true,
	`header("X-Key") == "" && "1" == cookie("beta")`:   true,
	`header("X-Key") != "secret"`:                      true,
	`query contains "do=view"`:                         true,
	`query("do") == "delete"`:                          true,
	`query("do") != "view"`:                            true,
	`not (query("do") == "view")`:                      true,
	`query("do") not in ["view", "delete"]`:            false,
	`client in ["192.0.2.1", "10.0.0.0/8"]`:            true,
	`client != "10.1.2.3"`:                             false,
	`client startsWith "10.1."`:                        true,
	`let m = method; m == "GET" ? true : m == "PATCH"`: false,
}

func TestConditions(t *testing.T) {
	for source, want := range conditions {
		if holds, err := Compile(source); err != nil || holds.Holds(request()) != want {
			t.Errorf("%s: %v, want %v", source, err, want)
		}
	}
}

func TestCompileErrors(t *testing.T) {
	for source, want := range map[string]string{
		`method = "GET"`:        "use == to compare",
		`path ~ "a"`:            "use matches",
		`path matches "\.php"`:  "double the backslash",
		`path matches "("`:      "missing closing )",
		`path matches host`:     "a quoted string",
		`header("X")`:           "not a condition",
		`not path contains "a"`: "in parentheses",
		`true && methd == "a"`:  "column 9 of the expression: unknown operand methd",
		`query("a") == 1`:       "a quoted string",
		`path > "a"`:            "unsupported operator >",
		`client in ["office"]`:  "an address or a network",
		`method in 1..9`:        "expected a list",

		"let a = true; " + strings.Repeat("let a = a && a; ", 40) + "a": "too complex",
	} {
		if _, err := Compile(source); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", source, err, want)
		}
	}
}

func TestEvaluationDoesNotAllocate(t *testing.T) {
	holds, _ := Compile(`method in ["POST"] && query("do") == "delete" && client in ["10.0.0.0/8"] && header("Origin") endsWith host`)
	r := request()
	if n := testing.AllocsPerRun(100, func() { holds.Holds(r) }); n != 0 {
		t.Errorf("got %v allocations", n)
	}
}

func FuzzCompile(f *testing.F) {
	for source := range conditions {
		f.Add(source)
	}
	f.Fuzz(func(t *testing.T, source string) {
		holds, err := Compile(source)
		fails, errNot := Compile("not (" + source + "\n)")
		if err == nil && errNot == nil && !holds.Holds(request()) && !fails.Holds(request()) {
			t.Error("neither it nor its negation holds")
		}
	})
}
