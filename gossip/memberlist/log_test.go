package memberlist

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLibraryLogLines(t *testing.T) {
	for _, c := range []struct {
		name, line string
		want       string // substring of the log output
	}{
		{"trouble", "[ERR] memberlist: Push/Pull with x failed: EOF\n", `level=WARN msg="memberlist warning" text="Push/Pull with x failed: EOF"`},
		{"a warning", "[WARN] memberlist: Refuting a suspect message\n", `level=WARN msg="memberlist warning" text="Refuting a suspect message"`},
		{"info", "[INFO] memberlist: Marking x as failed\n", `level=DEBUG msg="memberlist message" text="Marking x as failed"`},
		{"restart at the same address", "[WARN] memberlist: Refuting an alive message for 'x' (y)\n", "level=DEBUG"},
		{"details", "[DEBUG] memberlist: Stream connection from=x\n", "level=DEBUG"},
		{"a line without a level", "Err: Could not set the deadline\n", `level=WARN msg="memberlist warning" text="Err: Could not`},
		{"an empty line", "\n", "level=WARN"},
		{"terminal control characters", "[ERR] memberlist: \x1b[2Jx\u202ey\xff\nmsg=forged\n", "text=\"\ufffd[2Jx\ufffdy\ufffd msg=forged\""},
		{"newlines and tabs", "[ERR] memberlist: 1 error occurred:\n\t* failed to join x\n\n", `text="1 error occurred: * failed to join x"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			var l logBuffer
			v := newThrottledLogger(l.logger())
			v.stdLogger().Print(c.line)
			if !strings.Contains(l.String(), c.want) {
				t.Errorf("got %s, want %s", l.String(), c.want)
			}
		})
	}
	t.Run("long line", func(t *testing.T) {
		var l logBuffer
		newThrottledLogger(l.logger()).stdLogger().Print("[ERR] memberlist: " + strings.Repeat("x", 10000))
		if n := len(l.String()); n > 2*maxLogLineBytes {
			t.Errorf("logged %d bytes, want a truncated line", n)
		}
	})
}

func TestWarningsAreThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l logBuffer
		v := newThrottledLogger(l.logger())
		for i := range 1000 {
			v.stdLogger().Printf("[ERR] memberlist: trouble %d", i)
		}
		if n := strings.Count(l.String(), "\n"); n != 1 {
			t.Errorf("got %d lines from a burst, want 1", n)
		}
		time.Sleep(warnInterval)
		v.warn("another one")
		if !strings.Contains(l.String(), `msg="another one" other_warnings=999`) {
			t.Errorf("the count of suppressed warnings is missing: %s", l.String())
		}
		time.Sleep(warnInterval)
		v.muted.Store(true)
		v.warn("too late")
		v.stdLogger().Print("[ERR] memberlist: too late")
		if strings.Contains(l.String(), "too late") {
			t.Error("a muted logger wrote a line")
		}
	})
}
