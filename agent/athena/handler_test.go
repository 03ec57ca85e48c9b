package athena

import (
	"os"
	"strings"
	"sync"
	"testing"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

func TestMethods(t *testing.T) {
	for _, tt := range []struct {
		method, path string
		status       int
		allow        string
	}{
		{"HEAD", "status/phys", 200, ""},
		{"HEAD", "balance", 405, "GET, POST"}, // HEAD must not assign a member
		{"HEAD", "update/phys", 405, "GET, POST"},
		{"PUT", "update/phys", 405, "GET, POST"},
		{"DELETE", "status/farm", 405, "GET, HEAD"},
		{"POST", "status/phys", 405, "GET, HEAD"},
		{"OPTIONS", "balance", 405, "GET, POST"},
		{"\x1b[31m", "balance", 405, "GET, POST"},
		{"PUT", "nonsense", 404, ""},
		{"POST", "mirror/phys", 403, ""},
	} {
		h, f := newHandler()
		w := send(h, tt.method, "/athena/"+tt.path, "", "")
		if w.Code != tt.status || w.Header().Get("Allow") != tt.allow || strings.Contains(w.Body.String(), "\x1b") {
			t.Errorf("%s %s: %d, allow %q, %q", tt.method, tt.path, w.Code, w.Header().Get("Allow"), w.Body)
		}
		if len(f.updates) > 0 || len(f.queries) > 0 {
			t.Errorf("%s %s reached the engine", tt.method, tt.path)
		}
	}
}

// Untrusted text must not be able to add lines or terminal control characters to a response.
func TestUntrustedTextIsSanitized(t *testing.T) {
	h, f := newHandler()
	f.servers = []Phys{{
		Name: "a\x1b[2J\nname=b", Farm: "farm_one", URL: "http://x\ny", Fit: true, Labels: []node.Label{{Key: "k\r", Value: "\u202e"}},
		Stats: []node.Stat{{Name: "s\n", Value: 1}}, Why: "\x07",
	}}
	for _, target := range []string{
		"balance?farm_one", "balance?farm_one,f=url", "balance?farm_one,f=json", "status/phys", "status/phys?f=%h%a%L%S%r",
		"status/phys?f=json",
		"status/debug?true", "status/phys?h=nobody", "balance?E%C2%9B", "balance?\xff", "\x1b",
	} {
		w := get(h, "/athena/"+target)
		body := w.Body.String()
		visible := strings.ReplaceAll(body, "\n", " ")
		if strings.ContainsAny(body, "\x1b\r\x07\u202e\u009b") || strings.Count(body, "\n") > 6 || human.Printable(visible) != visible {
			t.Errorf("%s: unsafe body %q", target, body)
		}
		if strings.Contains(target, "phys") && strings.Count(body, "\n") != 1 {
			t.Errorf("%s: %q is not one line", target, body)
		}
	}
}

func TestConcurrentRequests(t *testing.T) {
	h, f := newHandler()
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			for range 50 {
				switch i % 4 {
				case 0:
					if w := get(h, "/athena/balance?farm_one,f=url"); w.Body.String() != "http://app01.example:8080\n" {
						t.Errorf("%d %q", w.Code, w.Body)
					}
				case 1:
					if w := get(h, "/athena/balance?East,n=2"); w.Code != 404 {
						t.Errorf("%d %q", w.Code, w.Body)
					}
				case 2:
					if w := get(h, "/athena/update/phys?app01,load1=1;app02,load1=2"); w.Code != 200 {
						t.Errorf("%d %q", w.Code, w.Body)
					}
				case 3:
					if w := get(h, "/athena/status/phys?g=farm_two,f=%h"); w.Body.String() != "app01\nwww1\n" {
						t.Errorf("%d %q", w.Code, w.Body)
					}
				}
			}
		})
	}
	all.Wait()
	if f.assigned() != 100 || len(f.updates) != 200 {
		t.Errorf("%d assignments, want 100; %d updates, want 200", f.assigned(), len(f.updates))
	}
}

func TestTheManualHasAllCodes(t *testing.T) {
	text, err := os.ReadFile("../../contrib/docs/reference/athena-api.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, table := range []string{newPhysTable().helpText(), newFarmTable().helpText(), newEngineTable().helpText()} {
		want := "```\n" + table + "```"
		if !strings.Contains(string(text), want) {
			t.Errorf("reference/athena-api.md lacks this table:\n%s", want)
		}
	}
	h, _ := newHandler()
	w := get(h, "/athena/status/engine?help")
	if !strings.Contains(w.Body.String(), newPhysTable().helpText()) || !strings.Contains(w.Body.String(), newFarmTable().helpText()) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestCodesAreDistinct(t *testing.T) {
	checkDistinct(t, newPhysTable())
	checkDistinct(t, newFarmTable())
	checkDistinct(t, newEngineTable())
}

func checkDistinct[T any](t *testing.T, table *codeTable[T]) {
	t.Helper()
	letters, names := make(map[byte]bool), make(map[string]bool)
	for i := range table.codes {
		c := &table.codes[i]
		if letters[c.letter] || names[c.name] || c.letter == 'E' || len(c.name) < 2 || !node.ValidStatName(c.name) {
			t.Errorf("%s: invalid or duplicate code %s", table.entityKind, c.letterAndName())
		}
		if (c.value == nil) != (c.role == roleFormat) || c.description == "" {
			t.Errorf("%s: %s lacks a value or a description", table.entityKind, c.letterAndName())
		}
		letters[c.letter], names[c.name] = true, true
		if table.findCode(c.name) != c || table.findCode(string(rune(c.letter))) != c {
			t.Errorf("%s: %s is not found", table.entityKind, c.letterAndName())
		}
	}
}
