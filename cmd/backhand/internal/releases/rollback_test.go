package releases

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/cmd/backhand/internal/remote"
)

// parseHistory returns entries for words such as "v2" and, for one that has failed, "v3!". A higher
// version is later. "latest" after a colon is a command that does not name its release.
func parseHistory(words string) (h history) {
	for word := range strings.FieldsSeq(words) {
		version, argument, _ := strings.Cut(strings.TrimSuffix(word, "!"), ":")
		e := entry{At: time.Unix(int64(version[1]), 0), HasWorked: !strings.HasSuffix(word, "!")}
		e.Version, e.Command = version, []string{"install", version}
		if argument != "" {
			e.Command[1] = argument
		}
		h = h.add(e)
	}
	return h
}

func TestRollbackChoosesTheHostsAndTheRelease(t *testing.T) {
	for hosts, want := range map[string]string{
		"v1 v2 | v1 v2":        "v1 on 2",
		"v1 v2! | v1":          "v1 on 1",
		"v1 v2! v3! | v1":      "v1 on 1",
		"v1 v2 v2 | v1 v2":     "v1 on 2",
		"v1 v2! v3 | v1 v2 v3": "v2 on 2", // the operator has accepted it
		"v1 v2! v3 | v1 v3":    "v1 on 2",
		"v1 v2 v3 | v1 v3":     "www1 had v2 before, but www2 had v1",
		"v1 v2 | v2":           "www2 has no record of a working release",
		"v1:latest v2:latest":  "the same command",
		"|":                    "no member has a record",
	} {
		c := &Cluster{}
		for i, words := range strings.Split(hosts, "|") {
			m := &member{Conn: &remote.Conn{}, history: parseHistory(words)}
			m.Host.Name = fmt.Sprint("www", i+1)
			c.members = append(c.members, m)
		}
		from, members, err := c.findNewest()
		var to id
		if err == nil {
			to, err = c.findPrevious(from, members)
		}
		if got := fmt.Sprint(to.Version, " on ", len(members), " ", err); !strings.Contains(got, want) || (err != nil) == strings.Contains(want, " on ") {
			t.Errorf("%s: got %q, want %q", hosts, got, want)
		}
	}
}

func TestHistoryIsBoundedForEachFarm(t *testing.T) {
	wiki := entry{}
	wiki.Farm, wiki.Version = "wiki", "w1"
	h := history{wiki}
	for range 2 * maxEntries {
		h = h.add(entry{})
	}
	h = append(h, parseHistory("v1 v2")...).add(wiki).returnTo(parseHistory("v1")[0].id())
	if len(h.of("wiki")) != 2 || len(h.of("")) != maxEntries+1 || h.last("").Version != "v1" {
		t.Errorf("got %+v", h)
	}
}

func TestUnfinishedRollbackIsNotSimplyRepeated(t *testing.T) {
	m := &member{Conn: &remote.Conn{}, err: remote.ErrLost, order: order{ReturnTo: &id{Version: "v1"}}}
	if got := describeFailure([]*member{m}).Error(); !strings.Contains(got, "--dry-run' still leads back to v1") {
		t.Errorf("got %q", got)
	}
}
