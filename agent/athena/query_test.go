package athena

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// summary formats a parsed query for comparison in tests. It separates requests with
// semicolons, separates arguments with commas, and puts brackets around values.
func (q *query) summary() string {
	var b strings.Builder
	for i := range q.requestEnds {
		if i > 0 {
			b.WriteString(" ; ")
		}
		for j, a := range q.requestArgs(i) {
			if j > 0 {
				b.WriteString(" , ")
			}
			if a.key != "" {
				b.WriteString(a.key + "=")
			}
			value, err := q.unquoteValue(&a)
			if err != nil {
				value = a.value
			}
			b.WriteString("[" + value + "]")
		}
	}
	return b.String()
}

func TestQueryStrings(t *testing.T) {
	for _, tt := range []struct{ name, raw, want string }{
		{"empty", "", ""},
		{"only the E prefix", "E", ""},
		{"a word", "farm_one", "[farm_one]"},
		{"words", "farm_one,farm_two", "[farm_one] , [farm_two]"},
		{"a pair", "h=app01", "h=[app01]"},
		{"a second equals sign is part of the value", "why=a=b", "why=[a=b]"},
		{"quoted comma", `f="%h,%c"`, "f=[%h,%c]"},
		{"quoted semicolon", `f="a;b";h=x`, "f=[a;b] ; h=[x]"},
		{"an empty value is quoted", `why=""`, "why=[]"},
		{"quotes within quotes", `why="the \"disk\" \\ x"`, `why=[the "disk" \ x]`},
		{"a word in quotes", `"farm_one",n=2`, "[farm_one] , n=[2]"},
		{"several requests", "a;b,c;d", "[a] ; [b] , [c] ; [d]"},
		{"no unescaping without the E prefix", "h=a%2Cb", "h=[a%2Cb]"},
		{"unescaping with the E prefix", "Eh=a%2Cb%3bc", "h=[a] , [b] ; [c]"},
		{"doubled E for a name that starts with E", "EEast", "[East]"},
		{"plus is a space with the E prefix", "Ewhy=a+b%2Bc", "why=[a b+c]"},
		{"plus is literal without the E prefix", "why=a+b", "why=[a+b]"},
		{"invalid escapes are kept", "Ef=%h%-8c%", "f=[%h%-8c%]"},
		{"non-ASCII text", "Ewhy=%C3%A4", "why=[ä]"},
		{"lower-case e is not a prefix", "e%2C", "[e%2C]"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var q query
			if err := q.parseQueryString(tt.raw); err != nil {
				t.Fatal(err)
			}
			if got := q.summary(); got != tt.want {
				t.Errorf("%s: got %s, want %s", tt.raw, got, tt.want)
			}
		})
	}
}

func TestQueryErrorsReportPosition(t *testing.T) {
	for _, tt := range []struct{ name, raw, want string }{
		{"an argument is missing at the end", "a,", "at byte 3: expected a name or key=value"},
		{"missing first argument", ",a", "at byte 1: expected a name or key=value"},
		{"missing middle argument", "a,,b", "at byte 3: expected a name"},
		{"a request is missing", "a;", "at byte 3: expected a name"},
		{"a key is missing", "a,=b", "at byte 3: expected a name before the equals sign"},
		{"a value is missing", "h=,b", `at byte 3: expected a value for "h"`},
		{"a quote is not closed", `a,f="%h`, "at byte 5: missing closing quote"},
		{"closing quote is escaped", `f="%h\"`, "at byte 3: missing closing quote"},
		{"text after a closing quote", `f="%h"x`, "at byte 7: expected a comma"},
		{"quote inside a value", `h=a"b"`, `at byte 4: unexpected "`},
		{"quote inside a word", `a"b"`, `at byte 2: unexpected "`},
		{"quote inside a key", `a"=b`, `at byte 2: unexpected "`},
		{"control characters", "Eh=a%0Ab", "at byte 5: expected UTF-8 text"},
		{"NUL byte", "Eh=%00", "at byte 4: expected UTF-8 text"},
		{"invalid UTF-8", "Ewhy=ab%ff", "at byte 8: expected UTF-8 text"},
		{"truncated UTF-8", "why=\xe2\x82", "at byte 5: expected UTF-8 text"},
		{"positions refer to the escaped query", "E%68=a%2C%2Cb", "at byte 10: expected a name"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var q query
			err := q.parseQueryString(tt.raw)
			if err == nil || !strings.HasPrefix(err.Error(), tt.want) {
				t.Errorf("%s: got %v, want %s", tt.raw, err, tt.want)
			}
		})
	}
}

func TestQueryStringLimits(t *testing.T) {
	var q query
	if err := q.parseQueryString(strings.Repeat("a", maxQueryBytes)); err != nil {
		t.Error(err)
	}
	if err := q.parseQueryString(strings.Repeat("a", maxQueryBytes+1)); err == nil || errorStatusCode(err) != http.StatusRequestEntityTooLarge {
		t.Errorf("one byte over the limit: got %v, want a 413 error", err)
	}
	if err := q.parseQueryString(strings.Repeat("a,", maxArgs-1) + "a;a"); err != nil {
		t.Error(err)
	}
	want := fmt.Sprintf("at byte %d: expected at most 128 arguments", 2*maxArgs+1)
	if err := q.parseQueryString(strings.Repeat("a,", maxArgs) + "a"); err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("one argument over the limit: got %v, want %s", err, want)
	}
}

// formatQuery returns a query string with the given requests and arguments.
func formatQuery(requests [][]arg) string {
	var b strings.Builder
	for i, args := range requests {
		if i > 0 {
			b.WriteByte(';')
		}
		for j, a := range args {
			if j > 0 {
				b.WriteByte(',')
			}
			if a.key != "" {
				b.WriteString(a.key + "=")
			}
			b.WriteString(`"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(a.value) + `"`)
		}
	}
	return b.String()
}

// escapeSome percent-encodes randomly chosen bytes, and all bytes that require it.
func escapeSome(t *rapid.T, s string) string {
	var b strings.Builder
	for i := range len(s) {
		if s[i] == '%' || s[i] == '+' || rapid.Bool().Draw(t, "escape") {
			fmt.Fprintf(&b, "%%%02X", s[i])
		} else {
			b.WriteByte(s[i])
		}
	}
	return b.String()
}

func TestQueryRoundTrip(t *testing.T) {
	key := rapid.StringMatching(`[a-zA-Z][a-z0-9_.-]{0,10}`)
	value := rapid.StringMatching(`[ -~äß€]{0,12}`)
	one := rapid.Custom(func(t *rapid.T) arg {
		return arg{key: rapid.OneOf(key, rapid.Just("")).Draw(t, "key"), value: value.Draw(t, "value")}
	})
	all := rapid.SliceOfN(rapid.SliceOfN(one, 1, 6), 1, maxRequestsPerGET)
	rapid.Check(t, func(t *rapid.T) {
		requests := all.Draw(t, "requests")
		text := formatQuery(requests)
		raw := "E" + escapeSome(t, text)
		if text[0] != 'E' && rapid.Bool().Draw(t, "as it is") {
			raw = text
		}
		var q query
		if err := q.parseQueryString(raw); err != nil {
			t.Fatalf("%s: %v", raw, err)
		}
		got := make([][]arg, len(q.requestEnds))
		for i := range q.requestEnds {
			for _, a := range q.requestArgs(i) {
				plain, err := q.unquoteValue(&a)
				if err != nil {
					t.Fatal(err)
				}
				got[i] = append(got[i], arg{key: a.key, value: plain})
			}
		}
		if diff := cmp.Diff(requests, got, cmp.AllowUnexported(arg{})); diff != "" {
			t.Errorf("%s (- written, + read):\n%s", raw, diff)
		}
	})
}

// FuzzQuery parses an arbitrary query string and sends it to every endpoint of the API.
func FuzzQuery(f *testing.F) {
	for _, s := range []string{
		"", "E", "EE", "farm_one,farm_two", `Eh=app01,f="%h,%c"`, "h=app*,g=farm_one,f=%-9h|%{load1}",
		"h=app01,load1=0.4,state=off,why=x",
		"a;b;c;d;e;f;g;h;i;j;k;l;m;n;o;p", "a;b;c;d;e;f;g;h;i;j;k;l;m;n;o;p;q", `Eh=%61,f=%22\n\t\\\"%25%22`,
		"farm_one,n=3,f=url,explain",
		"h=app01,load1=NaN", "h=app01,load1=-1", "h=app01,load1=1e999", "h=*,load1=0x1p4", "Eh=%00", `f="`, "=", ",", `""`,
		"farm_one,done=app01",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		checkQuery(t, raw)
		for path := range strings.FieldsSeq(
			"balance status/farm status/phys status/engine status/debug update/farm update/phys mirror/phys") {
			h, engine := newHandler()
			checkReply(t, path, send(h, http.MethodGet, "/athena/"+path+"?"+raw, "", ""), engine, maxRequestsPerGET*maxArgs)
		}
	})
}

// checkQuery checks the invariants of parsing any query string.
func checkQuery(t *testing.T, raw string) {
	var q query
	if err := q.parseQueryString(raw); err != nil {
		if e, ok := errors.AsType[*syntaxError](err); ok && (e.position < 1 || e.position > len(raw)+1) {
			t.Errorf("error position %d is outside the %d bytes: %v", e.position, len(raw), err)
		}
		return
	}
	if len(q.requestEnds) > maxRequestsPerGET {
		t.Errorf("%d requests", len(q.requestEnds))
	}
	for i := range q.requestEnds {
		if len(q.requestArgs(i)) == 0 || len(q.requestArgs(i)) > maxArgs {
			t.Errorf("request %d has %d arguments", i, len(q.requestArgs(i)))
		}
	}
	for _, a := range q.args {
		if q.decoded[a.valueOffset:a.valueOffset+len(a.value)] != a.value || !strings.HasPrefix(q.decoded[a.offset:], a.key) {
			t.Errorf("argument %+v has wrong offsets", a)
		}
	}
	// Percent-encoding every byte of the query must not change the parsed result.
	var all strings.Builder
	for i := range len(q.decoded) {
		fmt.Fprintf(&all, "%%%02x", q.decoded[i])
	}
	var again query
	if all.Len() >= maxQueryBytes {
		return
	}
	if err := again.parseQueryString("E" + all.String()); err != nil || again.summary() != q.summary() {
		t.Errorf("%q parses as %s, but escaped as %s, %v", raw, q.summary(), again.summary(), err)
	}
}
