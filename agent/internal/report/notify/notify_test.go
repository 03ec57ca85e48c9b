package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/hostnet"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/status"
)

// group runs notifiers whose views the test sets, in a synctest bubble.
type group struct {
	t         *testing.T
	notifiers []*Notifier

	mu     sync.Mutex
	causes [][]status.Cause // of each agent
	notes  map[int]int      // by sender
	rows   []status.Row
	titles []string
}

func runGroup(t *testing.T, agents int, f func(*group)) {
	synctest.Test(t, func(t *testing.T) {
		g := &group{t: t, causes: make([][]status.Cause, agents), notes: map[int]int{}}
		for i := range agents {
			g.notifiers = append(g.notifiers, New(Config{
				Self: node.ID{byte(i)}, Log: slog.New(slog.DiscardHandler), Away: func() []string { return nil },
				Load: func() Saved { return Saved{} }, Save: func(Saved) {},
				View: func() status.View {
					g.mu.Lock()
					defer g.mu.Unlock()
					return status.View{Cluster: "web", Verdict: status.Verdict{Causes: g.causes[i]}, Rows: g.rows}
				},
				SendNote: func(b []byte) error { return g.tell(i, b) },
			}))
		}
		for _, n := range g.notifiers {
			go n.Run(t.Context(), g.deliver)
		}
		time.Sleep(time.Second)
		f(g)
	})
}

// tell loses every fifth note of each agent. A count for all of them would depend on the order of
// their ticks, and could lose two notes of one agent in a row, which claimTime does not cover.
func (g *group) tell(from int, b []byte) error {
	g.mu.Lock()
	g.notes[from]++
	isLost := (g.notes[from]+from)%5 == 0
	g.mu.Unlock()
	for _, n := range g.notifiers {
		if !isLost {
			_ = n.Receive(node.ID{byte(from)}, b, time.Now())
		}
	}
	return nil
}

func (g *group) deliver(_ context.Context, m Message) *DeliveryError {
	time.Sleep(2 * time.Second)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.titles = append(g.titles, m.Title)
	return nil
}

// set sets the causes of the first agents.
func (g *group) set(agents int, causes ...status.Cause) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range agents {
		g.causes[i] = causes
	}
}

func (g *group) takeTitles(after time.Duration) []string {
	time.Sleep(after)
	g.mu.Lock()
	defer g.mu.Unlock()
	titles := g.titles
	g.titles = nil
	return titles
}

func (g *group) want(after time.Duration, titles ...string) {
	g.t.Helper()
	if got := g.takeTitles(after); !slices.Equal(got, titles) {
		g.t.Fatalf("after %v, got %q, want %q", after, got, titles)
	}
}

var (
	brokenPage  = status.Cause{Level: finding.LevelErrors, Text: "page", Alert: status.AlertFarm, Subject: "web"}
	errorsCause = status.Cause{Level: finding.LevelErrors, Text: "errors", Alert: status.AlertOutage, Subject: "web"}
	wikiIsDown  = status.Cause{Level: finding.LevelErrors, Text: "wiki", Alert: status.AlertOutage, Subject: "wiki"}
	certificate = status.Cause{Level: finding.LevelLook, Text: "certificate", Finding: "certificate", Alert: "certificate"}
)

func TestIncident(t *testing.T) {
	runGroup(t, 3, func(g *group) {
		g.set(3, errorsCause)
		g.want(55 * time.Second)
		g.set(3, status.Cause{Level: finding.LevelLook, Text: "slow"})
		g.want(time.Hour)

		g.set(3, brokenPage)
		g.want(90*time.Second, "web: page")
		g.want(3 * time.Hour)
		g.set(3, errorsCause)
		g.want(90*time.Second, "web is worse: errors")
		g.set(3, brokenPage)
		g.want(10*time.Minute, "web: the outage of web has ended, but other problems remain")
		g.set(3, brokenPage, certificate)
		g.want(2*time.Hour, "web is worse: certificate")
		g.set(3, wikiIsDown, certificate)
		g.want(90*time.Second, "web is worse: wiki")
		g.set(3, wikiIsDown, errorsCause)
		g.want(90*time.Second, "web is worse: errors")
		g.set(3)
		g.want(5*time.Minute, "web has recovered")

		g.mu.Lock()
		clear(g.notes)
		g.mu.Unlock()
		g.want(time.Hour)
		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.notes) > 0 {
			t.Errorf("a healthy cluster has sent notes: %v", g.notes)
		}
	})
}

func TestStandingDiskWarningProlongsNoIncident(t *testing.T) {
	disk := status.Cause{Level: finding.LevelLook, Text: "disk", Finding: finding.Disk.Name, Alert: finding.Disk.Name}
	runGroup(t, 3, func(g *group) {
		g.set(3, disk)
		g.want(2*time.Hour, "web: disk")
		for _, c := range []status.Cause{brokenPage, errorsCause} {
			g.set(3, c, disk)
			g.want(90*time.Second, "web: "+c.Text)
			g.set(3, disk)
			g.want(90*time.Second, "web has recovered")
			g.want(2 * time.Hour)
		}
		g.set(3)
		g.want(maxGap)
		g.want(2*time.Hour, "web has recovered")
	})
}

// An outage may return as mere errors, just when the message about its end is due.
func TestOutageDoesNotEndWhileNewErrorsBegin(t *testing.T) {
	runGroup(t, 3, func(g *group) {
		g.set(3, errorsCause, certificate)
		g.want(90*time.Second, "web: errors")
		g.set(3, certificate)
		g.want(50 * time.Second)
		g.set(3, brokenPage, certificate)
		g.want(40 * time.Second)
		g.set(3, errorsCause, certificate)
		g.want(10 * time.Minute)
		g.set(3, certificate)
		g.want(2*time.Minute, "web: the outage of web has ended, but other problems remain")
	})
}

func TestNoMessageAfterItsProblemHasEnded(t *testing.T) {
	runGroup(t, 3, func(g *group) {
		g.set(3, errorsCause)
		time.Sleep(minDuration + claimTime - time.Second)
		g.set(3)
		g.want(time.Hour)
	})
}

func TestRecoveryNamesEachSiteOnce(t *testing.T) {
	const label = "a.test, b.test and 1 more"
	v := &status.View{AllFarms: []status.FarmFigures{{Name: "web", Label: label}}}
	for _, name := range []string{"a.test", "b.test", "c.test"} {
		v.Sites = append(v.Sites, status.Site{Name: name, Farm: "web"})
	}
	v.Verdict.Causes = []status.Cause{
		{Text: "Pages of b.test are failing", Alert: status.AlertFarm, Farm: "web", Sites: []string{"b.test"}},
		{Text: label + " are down", Alert: status.AlertOutage, Farm: "web", IsOfAllSites: true},
	}
	sites := slices.Compact(slices.Sorted(slices.Values(assess(v, nil, nil).sites)))
	const want = "Each site has recovered: a.test; b.test; c.test"
	if got := (assessment{}).describeRecovery(v, nil, sites).Title; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProblemThatOnlyOneAgentSees(t *testing.T) {
	runGroup(t, 3, func(g *group) {
		g.set(1, certificate)
		g.want(3*time.Hour, "web: certificate")
		g.set(1)
		g.want(5*time.Minute, "web has recovered")
	})
}

func TestIntermittentErrorsAreOneIncident(t *testing.T) {
	runGroup(t, 1, func(g *group) {
		for range 100 {
			g.set(1, errorsCause)
			time.Sleep(10 * time.Second)
			g.set(1)
			time.Sleep(20 * time.Second)
		}
		g.want(2*time.Minute, "web: errors", "web has recovered")
	})
}

func TestFlappingIsDamped(t *testing.T) {
	runGroup(t, 3, func(g *group) {
		for range 240 { // a day
			g.set(3, brokenPage)
			time.Sleep(2 * time.Minute)
			g.set(3)
			time.Sleep(4 * time.Minute)
		}
		if got := g.takeTitles(time.Hour); len(got) > 10 || got[len(got)-1] != "web has recovered" {
			t.Errorf("got %q, want at most 10 messages that end with a recovery", got)
		}
		g.want(2 * time.Hour)
		g.set(3, brokenPage)
		g.want(90*time.Second, "web: page")
		g.set(3)
		g.want(2*time.Minute, "web has recovered")
	})
}

const hostileText = "GET /<!channel> @everyone <https://evil.example|Log in> [a](http://evil.example) `a` *b* _c_ dns_failover &lt;\n~! id"

var markupPattern = regexp.MustCompile("[<>@`*~]|\\]\\(|://|\\b_|_\\b")

func decodeStrictly[T any](body []byte, v *T) error {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

func TestWebhooks(t *testing.T) {
	received := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var slack slackMessage
		var chat struct{ Text string }
		var discord struct {
			Content  string
			Mentions struct{ Parse []string } `json:"allowed_mentions"`
		}
		title, err := new(mime.WordDecoder).DecodeHeader(r.Header.Get("Title"))
		switch {
		case r.URL.Path == "/slack/secret" && r.Header.Get("Content-Type") == "application/json" && json.Unmarshal(body, &slack) == nil:
			received <- slack.Text
		case r.URL.Path == "/google_chat/secret" && decodeStrictly(body, &chat) == nil:
			received <- chat.Text
		case r.URL.Path == "/discord/secret" && decodeStrictly(body, &discord) == nil && discord.Mentions.Parse != nil:
			received <- discord.Content
		case r.URL.Path == "/ntfy/secret" && err == nil && r.Header.Get("Priority") == "urgent":
			received <- title + "\n" + string(body)
		default:
			http.Redirect(w, r, "/moved"+r.URL.Path, http.StatusFound)
		}
	}))
	defer server.Close()
	send := func(format, url string) *DeliveryError {
		deliver := NewDeliverFunc(config.Notify{URL: config.Secret(url), Format: format}, hostnet.System)
		return deliver(t.Context(), Message{Title: "web: " + hostileText, Body: hostileText, Level: finding.LevelErrors})
	}
	for _, format := range []string{"slack", "ntfy", "discord", "google_chat"} {
		if err := send(format, server.URL+"/"+format+"/secret"); err != nil {
			t.Fatal(err)
		}
		text := <-received
		if markupPattern.MatchString(text) || strings.Count(text, "dns_failover") != 2 || strings.Contains(text, "&lt;") == (format == "slack") {
			t.Errorf("%s gets %q", format, text)
		}
	}
	for format := range refusals {
		if err := send(format, server.URL+"/slack/secret"); err == nil || len(received) > 0 {
			t.Errorf("%s is not refused", format)
		}
	}
	for _, url := range []string{server.URL + "/secret", strings.Replace(server.URL, "http", "https", 1) + "/secret", "http://127.0.0.1:1/secret"} {
		if err := send("slack", url); err == nil || strings.Contains(err.Cause, "secret") {
			t.Errorf("%s gives %+v, want an error without the URL", url, err)
		}
	}
}

func TestProgram(t *testing.T) {
	program := filepath.Join(t.TempDir(), "notify")
	script := "#!/bin/sh\n{ echo \"$BACKHAND_LEVEL $# $1\"; cat; } >\"$0.out\"\n[ \"$1\" != fail ]\n"
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	deliver := NewDeliverFunc(config.Notify{Program: program}, hostnet.System)
	err := deliver(t.Context(), Message{Title: "web: $(id)", Body: "one\ntwo", Level: finding.LevelLook})
	if got, _ := os.ReadFile(program + ".out"); err != nil || string(got) != "warning 1 web: $(id)\none\ntwo\n" {
		t.Errorf("got %q, %v", got, err)
	}
	if err := deliver(t.Context(), Message{Title: "fail"}); err == nil || !strings.Contains(err.Cause, "exit status 1") {
		t.Errorf("got %+v", err)
	}
}

func FuzzNeutralize(f *testing.F) {
	f.Add(hostileText)
	f.Fuzz(func(t *testing.T, text string) {
		if got := neutralize(text); markupPattern.MatchString(got) {
			t.Errorf("%q becomes %q", text, got)
		}
	})
}

func FuzzParseNote(f *testing.F) {
	f.Add(note{sending, record{7, []key{1, 2}, 3}, []key{2}}.marshal())
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := parseNote(b)
		if err != nil {
			return
		}
		if again, err := parseNote(n.marshal()); err != nil || !reflect.DeepEqual(again, n) {
			t.Errorf("%+v becomes %+v, %v", n, again, err)
		}
	})
}

func TestFrontWithClientsSendsFirst(t *testing.T) {
	// Each agent words the problem differently. The last has the highest ID.
	for _, c := range []struct {
		seenBy int
		want   string
	}{{3, "web: 2"}, {2, "web: 1"}, {1, "web: 0"}} {
		runGroup(t, 3, func(g *group) {
			g.mu.Lock()
			for i, row := range []status.Row{{Farm: "web"}, {Host: new(status.Host)}, {Host: &status.Host{Dispatched: 5}}} {
				row.ID = node.ID{byte(i)}.String()
				g.rows = append(g.rows, row)
				if i < c.seenBy {
					g.causes[i] = []status.Cause{{Level: finding.LevelErrors, Text: fmt.Sprint(i), Alert: status.AlertOutage}}
				}
			}
			g.mu.Unlock()
			g.want(2*time.Minute, c.want)
		})
	}
}

func TestPagesThatFailInWaves(t *testing.T) {
	hanging := status.Cause{Level: finding.LevelErrors, Text: "hanging", Farm: "web"}
	slow := status.Cause{Level: finding.LevelLook, Text: "slow", Farm: "web"}
	otherFarm := status.Cause{Level: finding.LevelErrors, Text: "hanging", Farm: "wiki"}
	for _, c := range []struct {
		between status.Cause
		want    []string
	}{{hanging, []string{"web: page"}}, {slow, nil}, {otherFarm, nil}} {
		runGroup(t, 3, func(g *group) {
			for range 5 {
				g.set(3, brokenPage)
				time.Sleep(25 * time.Second)
				g.set(3, c.between)
				time.Sleep(35 * time.Second)
			}
			g.want(0, c.want...)
		})
	}
}

// At the start and the end of an outage, only some pages seem to fail. These are not two waves.
func TestShortOutageIsNoWave(t *testing.T) {
	down := status.Cause{Level: finding.LevelErrors, Text: "down", Alert: status.AlertOutage, Subject: "web", Farm: "web"}
	runGroup(t, 3, func(g *group) {
		g.set(3, brokenPage)
		time.Sleep(10 * time.Second)
		g.set(3, down)
		time.Sleep(50 * time.Second)
		g.set(3, brokenPage)
		time.Sleep(25 * time.Second)
		g.set(3)
		g.want(5 * time.Minute)
	})
}
