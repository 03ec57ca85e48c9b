package overload

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"backhand/gossip/text/human"
)

// waitingPoll is the last request of a farm that looked like a long poll, and met a queue.
type waitingPoll struct {
	hosts []string // of its route
	path  string   // with * for each segment that may be an ID or a secret
	at    time.Time
}

// RecordPoll notes such a request.
func (t *Tracker) RecordPoll(now time.Time, farm string, hosts []string, path string) {
	if len(path) > maxTextLen || human.Printable(path) != path || strings.ContainsAny(path, "'`") {
		return
	}
	path = human.RedactPath(path)
	if strings.Trim(path, "/*") == "" { // the route would exempt any page
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.polls == nil {
		t.polls = map[string]waitingPoll{}
	}
	t.polls[strings.Clone(farm)] = waitingPoll{hosts, strings.Clone(path), now}
}

// PollRoute returns the settings of a route that matches the last request of RecordPoll, and little
// else. It returns "" if there was none lately.
func (t *Tracker) PollRoute(now time.Time, farm string) string {
	const maxHosts = 4
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.polls[farm]
	if now.Sub(p.at) > time.Minute {
		delete(t.polls, farm)
		return ""
	}
	path := fmt.Sprintf("path_regex = '^%s$'", strings.ReplaceAll(regexp.QuoteMeta(p.path), `\*`, "[^/]+"))
	switch {
	case len(p.hosts) == 0:
		return path
	case len(p.hosts) > maxHosts:
		return "the site's host, " + path
	}
	return `host = ["` + strings.Join(p.hosts, `", "`) + `"], ` + path
}
