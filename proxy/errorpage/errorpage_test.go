package errorpage

import (
	"strings"
	"testing"

	"backhand/proxy/h1"
)

func TestParse(t *testing.T) {
	for _, tc := range []struct{ file, content, wantType, wantBody string }{
		{"a.html", "sorry", "text/html; charset=utf-8", "sorry"},
		{"a.html", "gest\xf6rt", "text/html", "gest\xf6rt"},
		{"a.json", "{}", "application/json", "{}"},
		{"page", "<html>", "text/html; charset=utf-8", "<html>"},
		{"503.http", "HTTP/1.0 503 Sorry\nContent-Type: text/x\nContent-Length: 1\n\nsorry", "text/x", "sorry"},
		{"503.http", "HTTP/1.0 503 Sorry\nno header\n\nsorry", "", ""},
		{"503.http", "\ufeffHTTP/1.0 503 Sorry\r\nContent-Type: text/x\r\n\r\nsorry", "text/x", "sorry"},
		{"a.json", "\xff\xfe{\x00}\x00", "application/json", "{}"},
		{"large.html", strings.Repeat("a", MaxSize+1), "", ""},
	} {
		p, err := Parse(tc.file, []byte(tc.content))
		if p.ContentType != tc.wantType || string(p.Body) != tc.wantBody || (err != nil) != (tc.wantType == "") {
			t.Errorf("%s %.40q: got %q, %.40q, %v", tc.file, tc.content, p.ContentType, p.Body, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("a.http", []byte("HTTP/1.1 503 \r\nContent-Type: a/b\r\n\r\nbody"))
	f.Fuzz(func(t *testing.T, file string, content []byte) {
		p, err := Parse(file, content)
		if err == nil && (p.ContentType == "" || !h1.ValidValue([]byte(p.ContentType))) {
			t.Errorf("invalid Content-Type %q", p.ContentType)
		}
	})
}

func TestEqualPagesShareMemory(t *testing.T) {
	before, _ := Parse("a.html", []byte("sorry"))
	after, _ := Parse("a.html", []byte("sorry"))
	if &before.Body[0] != &after.Body[0] || before.content != after.content {
		t.Error("the page was copied")
	}
}
