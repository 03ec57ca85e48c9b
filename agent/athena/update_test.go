package athena

import (
	"fmt"
	"strings"
	"testing"

	"backhand/gossip/node"
)

// formatUpdates returns a readable summary of the updates.
func formatUpdates(updates []node.Update) string {
	var b strings.Builder
	for i, u := range updates {
		if i > 0 {
			b.WriteString("; ")
		}
		if u.Farm {
			b.WriteString("farm ")
		}
		b.WriteString(u.Name)
		if off, drain, said := u.OnOff(); said {
			b.WriteString(" " + formatOnOff(&node.Standing{Off: off, Drain: drain}))
		}
		if u.Down != nil {
			b.WriteString(" " + formatUpDown(*u.Down))
		}
		if u.Why != "" {
			fmt.Fprintf(&b, " (%s)", u.Why)
		}
		for _, s := range u.Stats {
			fmt.Fprintf(&b, " %s=%v", s.Name, s.Value)
			if !s.At.Equal(fixedNow()) {
				fmt.Fprintf(&b, "@%v", s.At)
			}
		}
	}
	return b.String()
}

func TestUpdates(t *testing.T) {
	for _, tt := range []struct{ name, target, want string }{
		{"name only", "phys?h=app01", "app01"},
		{"a statistic", "phys?h=app01,load1=0.4", "app01 load1=0.4"},
		{"statistics by letter", "phys?h=app01,c=0.5,l=2,d=17", "app01 cpu=0.5 load1=2 db=17"},
		{"any statistic", "phys?h=app01,jobs.waiting-now_2=1e3", "app01 jobs.waiting-now_2=1000"},
		{"a large number", "phys?h=app01,load1=1e+3", "app01 load1=1000"},
		{"negative zero", "phys?h=app01,load1=-0", "app01 load1=0"},
		{"off with a reason", `phys?Eh=app01,state=off,why="new%20disk"`, "app01 off (new disk)"},
		{"drain with a reason", "phys?h=app01,state=drain,why=update", "app01 drain (update)"},
		{"drain all members of a farm", "phys?g=farm_two,h=*,o=drain", "app01 drain"},
		{"down by letters", "phys?h=app01,u=down,r=x", "app01 down (x)"},
		{"back on and up", "phys?h=app01,state=on,health=up", "app01 on up"},
		{"several at once", "phys?h=app01,h=db01,state=off", "app01 off; db01 off"},
		{"several requests", "phys?app01,load1=1;app02,load1=2", "app01 load1=1; app02 load1=2"},
		{"pattern matches a physical in two farms once", "phys?h=app*,state=off", "app01 off; app02 off"},
		{"pattern does not match nodes", "phys?g=farm_two,h=*,state=off", "app01 off"},
		{"a node by its name", "phys?h=www1,load1=1", "www1 load1=1"},
		{"a name within a farm", "phys?g=farm_two,h=app01,state=off", "app01 off"},
		{"a farm", "farm?h=farm_one,state=off,why=x", "farm farm_one off (x)"},
		{"farms", "farm?farm_one,g=farm_two,health=down", "farm farm_one down; farm farm_two down"},
		{"all farms", "farm?*,state=on", "farm farm_one on; farm farm_two on; farm East on; farm empty on"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, f := newHandler()
			checkResponse(t, get(h, "/athena/update/"+tt.target), 200, "")
			if got := formatUpdates(f.updates); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
			if f.by != "127.0.0.1" {
				t.Errorf("got sender %q, want 127.0.0.1", f.by)
			}
		})
	}
}

func TestInvalidUpdatesAreRejected(t *testing.T) {
	many := "phys?h=app01"
	for i := range node.MaxStats + 1 {
		many += fmt.Sprintf(",s%d=1", i)
	}
	for _, tt := range []struct {
		name, target string
		status       int
		has          string
	}{
		{"nothing", "phys", 400, "at byte 1: expected the name of a physical, as in h=NAME"},
		{"no name", "phys?load1=1", 400, "at byte 1: expected the name of a physical in each request"},
		{"no name in the second request", "phys?app01;load1=1", 400, "at byte 7: expected the name"},
		{"unknown physical", "phys?app09,load1=1", 404, `unknown physical "app09"; known: app01`},
		{"unknown physical after a known one", "phys?app01,load1=1;app09", 404, `unknown physical "app09"`},
		{"a farm that is unknown", "farm?nobody,state=off", 404, `unknown farm "nobody"`},
		{"pattern without a match", "phys?x*,state=off", 404, `unknown physical "x*"`},
		{"physical of another farm", "phys?g=farm_two,h=app02", 404, `known: app01, www1`},
		{"not a number", "phys?h=app01,load1=high", 400, `at byte 15: expected a non-negative number such as 0.4 for "load1", not "high"`},
		{"NaN", "phys?h=app01,load1=NaN", 400, "at byte 15: expected a non-negative number"},
		{"infinity", "phys?h=app01,load1=+Inf", 400, "at byte 15: expected a non-negative number"},
		{"number overflows", "phys?h=app01,load1=1e999", 400, "at byte 15: expected a non-negative number"},
		{"negative number", "phys?h=app01,load1=-0.1", 400, "at byte 15: expected a non-negative number"},
		{"hexadecimal", "phys?h=app01,load1=0x10", 400, "at byte 15: expected a non-negative number"},
		{"no value", `phys?h=app01,load1=""`, 400, "at byte 16: expected a non-negative number"},
		{"a newline in a name", "phys?Eh=app01%0a,load1=1", 400, "at byte 9: expected UTF-8 text"},
		{"a newline in a reason", `phys?Eh=app01,state=off,why="a%0Ab"`, 400, "expected UTF-8 text without control characters"},
		{"invalid statistic name", "phys?h=app01,1load=1", 400, `at byte 9: unknown physical code "1load": use one`},
		{"unknown letter", "phys?h=app01,z=1", 400, `unknown physical code "z"`},
		{"updates is read-only", "phys?h=app01,updates=in", 400, `at byte 9: "updates" is read-only`},
		{"weight is read-only", "phys?h=app01,weight=2", 400, "is read-only"},
		{"format is read-only", "phys?h=app01,f=%h", 400, "is read-only"},
		{"neither on nor off", "phys?h=app01,state=down", 400, `at byte 15: expected on, off or drain for "state", not "down"`},
		{"invalid farm state", "farm?farm_one,state=down", 400, `expected on or off for "state", not "down"`},
		{"a farm that drains", "farm?farm_one,state=drain", 400, "a farm cannot drain: drain its physicals with update/phys?g=FARM,h=*,state=drain"},
		{"both on and drain", "phys?h=app01,state=on,o=drain", 400, `at byte 18: "o" is given twice`},
		{"both drain and off", "phys?h=app01,state=drain,o=off", 400, `"o" is given twice`},
		{"neither up nor down", "phys?h=app01,health=1", 400, "expected up or down"},
		{"both on and off", "phys?h=app01,state=on,o=off", 400, `at byte 18: "o" is given twice`},
		{"a statistic twice", "phys?h=app01,l=1,load1=2", 400, `at byte 13: "load1" is given twice`},
		{"reason without a state", "phys?h=app01,why=x", 400, "at byte 9: why needs state or health"},
		{"a long reason", "phys?h=app01,state=off,why=" + strings.Repeat("x", 65), 400, "expected at most 64 bytes"},
		{"too many statistics", many, 400, "expected at most 64 statistics per physical"},
		{"statistics of a farm", "farm?farm_one,load1=1", 400, `unknown farm code "load1"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, f := newHandler()
			checkErrorResponse(t, get(h, "/athena/update/"+tt.target), tt.status, tt.has)
			if len(f.updates) != 0 {
				t.Errorf("got updates %s, want none", formatUpdates(f.updates))
			}
		})
	}
}

func TestUpdateCountLimit(t *testing.T) {
	h, f := newHandler()
	for i := range 1000 {
		f.servers = append(f.servers, Phys{Name: fmt.Sprintf("p%04d", i), Farm: "big"})
	}
	checkResponse(t, get(h, "/athena/update/phys?g=big,h=*,state=off"), 200, "")
	if len(f.updates) != 1000 {
		t.Errorf("got %d updates, want 1000", len(f.updates))
	}
	checkErrorResponse(t, get(h, "/athena/update/phys?g=big,h=*,state=on;h=app01"), 413, "more than 1000 requests or updates")
	patterns := strings.TrimSuffix(strings.Repeat(strings.Repeat("h=app01*&", 100)+"load1=1&", 11), "&")
	checkErrorResponse(t, send(h, "POST", "/athena/update/phys", formContentType, patterns), 413, "more than 1000 requests or updates")
	if len(f.updates) != 1000 {
		t.Errorf("got %d updates after the rejected requests, want still 1000", len(f.updates))
	}
}

func TestUpdateReportsEngineError(t *testing.T) {
	h, f := newHandler()
	f.failWith = errBroken
	checkErrorResponse(t, get(h, "/athena/update/phys?h=www1,state=off"), 400, "the engine is broken; badly")
	f.failWith = fmt.Errorf("update 2: %w", &RefusedError{Why: "\"www1\" is a node"})
	checkErrorResponse(t, get(h, "/athena/update/phys?h=www1,state=off"), 403, `update 2: "www1" is a node`)
}
