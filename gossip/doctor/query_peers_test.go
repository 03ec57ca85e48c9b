package doctor

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

const (
	localID = "01000000000000000000000000000000"
	peerID  = "02000000000000000000000000000000"
)

func statusJSON(rows string) string {
	return `{"cluster": "web", "agent": {"name": "www2", "id": "` + peerID + `"}, "now": "2026-11-22T07:00:37Z", "warnings": ["a [ b"],
	"beats": {"sent": 1, "received": 2, "rejected": [{"name": "cidr", "n": 12}, {"name": "seal", "n": 0}]}, "rows": [` + rows + `], "rows_omitted": 0}`
}

func rowJSON(id, age string) string {
	return `{"entry": 0, "name": "x", "id": "` + id + `", "farm": "", "host": {"age_seconds": ` + age + `, "interval_seconds": 1}}`
}

func TestParseStatusPage(t *testing.T) {
	at := time.Date(2026, 11, 22, 7, 0, 0, 0, time.UTC)
	known := Answer{Ahead: 37 * time.Second, Rejected: []Count{{"cidr", 12}, {"seal", 0}}}
	listed := known
	listed.Lists, listed.Age = true, 1500*time.Millisecond
	for _, c := range []struct {
		name, page string
		want       Answer
		err        bool
	}{
		{"lists this node in two farms", statusJSON(rowJSON(peerID, "0.1") + "," + rowJSON(localID, "1.5") + "," + rowJSON(localID, "1.5")), listed, false},
		{"lists only other nodes", statusJSON(rowJSON(peerID, "0.1")), known, false},
		{"no rows", statusJSON(""), known, false},
		{"a physical has neither id nor host", statusJSON(`{"name": "app1", "physical": true}`), known, false},
		{"a row without a host is ignored", statusJSON(`{"id": "` + localID + `"}`), known, false},
		{"missing rows key", `{"now": "2026-11-22T07:00:37Z"}`, Answer{}, true},
		{"HTML", `<!DOCTYPE html>`, Answer{}, true},
		{"JSON array", `[]`, Answer{}, true},
		{"truncated page", statusJSON(rowJSON(localID, "1.5"))[:200], Answer{}, true},
		{"negative age is clamped to 0", statusJSON(rowJSON(localID, "-5")), func() Answer { a := listed; a.Age = 0; return a }(), false},
		{"huge age is capped", statusJSON(rowJSON(localID, "1e300")), func() Answer { a := listed; a.Age = 1e6 * time.Second; return a }(), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var got Answer
			err := parseStatusPage(strings.NewReader(c.page), []node.ID{{1}, {9}}, &got, at)
			if (err != nil) != c.err {
				t.Fatalf("got error %v, want error = %v", err, c.err)
			}
			if diff := cmp.Diff(c.want, got, byValue); err == nil && diff != "" {
				t.Error(diff)
			}
		})
	}
}

// A peer's status page is untrusted input. If the page lists many counters of dropped datagrams,
// the parser must keep only a few counters and must truncate long counter names.
func TestParseStatusPageIsBounded(t *testing.T) {
	counts := strings.Repeat(`{"name": "`+strings.Repeat("x", 1000)+`", "n": 1},`, 1000)
	var a Answer
	err := parseStatusPage(strings.NewReader(`{"beats": {"rejected": [`+strings.TrimSuffix(counts, ",")+`]}, "rows": []}`), []node.ID{{1}}, &a, time.Now())
	if err != nil || len(a.Rejected) != maxDropReasons || len(a.Rejected[0].Name) != maxReasonLen {
		t.Errorf("got %d counters, error %v; want maxDropReasons with truncated names", len(a.Rejected), err)
	}
}

func FuzzParseStatusPage(f *testing.F) {
	f.Add(statusJSON(rowJSON(localID, "1.5")))
	f.Add(statusJSON(rowJSON(peerID, "1e999")))
	f.Add(`{"rows": [[[[[[`)
	f.Add(`{"rows":[]`)
	f.Add(`{"rows": null, "beats": {"rejected": null}}`)
	f.Fuzz(func(t *testing.T, text string) {
		var a Answer
		err := parseStatusPage(strings.NewReader(text), []node.ID{{1}}, &a, time.Unix(0, 0))
		if a.Age < 0 || len(a.Rejected) > maxDropReasons {
			t.Errorf("got a negative age or too many counters: %+v", a)
		}
		if err == nil && json.NewDecoder(strings.NewReader(text)).Decode(new(json.RawMessage)) != nil {
			t.Errorf("accepted invalid JSON: %q", text)
		}
	})
}

func TestShortErrorText(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{errors.New("bare"), "bare"},
		{fmt.Errorf("Get \"http://x\": %w", errors.New("http: server gave HTTP response to HTTPS client")), "server gave HTTP response to HTTPS client"},
	} {
		if got := shortErrorText(c.err); got != c.want {
			t.Errorf("%v: %q, want %q", c.err, got, c.want)
		}
	}
}
