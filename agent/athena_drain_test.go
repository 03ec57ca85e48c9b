package agent

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/status"
)

// getWithSession sends a request through the agent, with the session cookie if one is given. It
// returns the name of the origin that responded and the cookie that the response set.
func (f *fixture) getWithSession(cookie string) (server, set string) {
	f.t.Helper()
	client := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	req, err := http.NewRequestWithContext(f.t.Context(), http.MethodGet, f.url+"/", http.NoBody)
	if err != nil {
		f.t.Fatal(err)
	}
	if cookie != "" {
		req.Header.Set("Cookie", cookie)
	}
	res, err := client.Do(req)
	if err != nil {
		f.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		f.t.Fatal(err)
	}
	server, _, _ = strings.Cut(string(body), " ")
	set, _, _ = strings.Cut(res.Header.Get("Set-Cookie"), ";")
	return server, set
}

// startSessionOn sends requests until one starts a session on the given origin, and returns that
// session's cookie.
func (f *fixture) startSessionOn(origin string) string {
	f.t.Helper()
	for range 1000 { // one of the two origins is picked at random
		if server, cookie := f.getWithSession(""); server == origin && cookie != "" {
			return cookie
		}
	}
	f.t.Fatalf("no session started on %s", origin)
	return ""
}

// startStickyAgent starts an agent in front of two static servers with sticky sessions. It
// returns the cookie of a session on the first server, which is in the draining state.
func startStickyAgent(t *testing.T) (a *athenaAgent, cookie, sorry string) {
	t.Helper()
	sorry = startOrigin(t, "sorry").URL + "/off"
	a = startAthenaAgent(t, fmt.Sprintf(`[[farm]]
name = "jobs"
forward_off = %q
member = [ { name = "app01", url = %q }, { name = "app02", url = %q } ]
[[route]]
path = "/"
farm = "jobs"
chain = ["bySession sid", "byRandom", "addSession sid"]
`, sorry, startOrigin(t, "o1").URL, startOrigin(t, "o2").URL))
	cookie = a.startSessionOn("o1")
	a.mustCallAPI("/athena/update/phys?h=app01,state=drain,why=update")
	return a, cookie, sorry
}

func TestAthenaDrainingMemberKeepsOnlyItsSessions(t *testing.T) {
	t.Parallel()
	a, cookie, sorry := startStickyAgent(t)
	for range 20 {
		if got := a.mustCallAPI("/athena/balance?jobs"); got != "app02\n" {
			t.Fatalf("the query returned %q, want app02", got)
		}
		if server, _ := a.getWithSession(""); server != "o2" {
			t.Fatalf("%q served a request without a session, want o2", server)
		}
		if server, _ := a.getWithSession(cookie); server != "o1" {
			t.Fatalf("%q served the session, want o1", server)
		}
	}
	a.mustCallAPI("/athena/update/phys?g=jobs,h=*,state=drain")
	code, body := a.callAPI("/athena/balance?jobs")
	if code != http.StatusServiceUnavailable || !strings.HasSuffix(body, "\n"+sorry+"\n") {
		t.Errorf("with all members draining, the query returned %d %q, want 503 and the fallback", code, body)
	}
	for session, want := range map[string]string{"": "sorry", cookie: "o1"} {
		if server, _ := a.getWithSession(session); server != want {
			t.Errorf("with all members draining, %q served the session %q, want %q", server, session, want)
		}
	}
	a.mustCallAPI("/athena/update/phys?h=app01,health=down,why=fire")
	if server, _ := a.getWithSession(cookie); server != "sorry" {
		t.Errorf("%q served the session of a member that is draining and down, want the fallback", server)
	}
	a.mustCallAPI("/athena/update/phys?h=app01,health=up,state=on")
	if got := a.mustCallAPI("/athena/balance?jobs"); got != "app01\n" {
		t.Errorf("after turning app01 on, the query returned %q, want app01", got)
	}
}

func TestAthenaDrainIsShownAndPersisted(t *testing.T) {
	t.Parallel()
	a, _, _ := startStickyAgent(t)
	const format = `h=app01,f="%o %u %i %x %r"`
	a.waitForBody(serverStatusPath(format), "drain up in no update\n")
	v, err := a.client().View(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(v.Rows, func(r status.Row) bool { return r.Name == "app01" })
	if r := v.Rows[i]; r.State != status.Draining || r.Candidate || !r.Standing.Drain || r.Standing.Why != "update" {
		t.Errorf("the status page shows %s, %+v, want draining because of an update", r.State, r.Standing)
	}
	code, body := a.callAPI("/athena/update/farm?h=jobs,state=drain")
	if code != http.StatusBadRequest || !strings.Contains(body, "a farm cannot drain") {
		t.Errorf("draining a farm returned %d %q, want 400", code, body)
	}
	a.restart()
	a.waitForBody(serverStatusPath(format), "drain up in no update\n")
	if !strings.Contains(a.logText(), "from=on to=drain") {
		t.Errorf("the log lacks the change to drain:\n%s", a.logText())
	}
}
