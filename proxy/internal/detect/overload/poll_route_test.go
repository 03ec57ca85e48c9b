package overload

import (
	"testing"
	"time"
)

func TestPollRouteIsNarrowAndHoldsNoSecret(t *testing.T) {
	for _, tc := range []struct {
		hosts      []string
		path, want string
	}{
		{nil, "/chat/updates.json", `path_regex = '^/chat/updates\.json$'`},
		{nil, "/rooms/12/poll", `path_regex = '^/rooms/[^/]+/poll$'`},
		{nil, "/poll/c2VjcmV0LXRva2VuLTEyMzQ1Njc4OTA", `path_regex = '^/poll/[^/]+$'`},
		{[]string{"a.test", "b.test"}, "/poll", `host = ["a.test", "b.test"], path_regex = '^/poll$'`},
		{make([]string, 5), "/poll", `the site's host, path_regex = '^/poll$'`},
		{nil, "/4711", ""},
		{nil, "/chat\x1b[J", ""},
		{nil, "/it's", ""},
	} {
		var tracker Tracker
		now := time.Now()
		tracker.RecordPoll(now, "web", tc.hosts, tc.path)
		if got := tracker.PollRoute(now, "web"); got != tc.want {
			t.Errorf("after a poll of %q, the route has %q, want %q", tc.path, got, tc.want)
		}
		if got := tracker.PollRoute(now.Add(2*time.Minute), "web"); got != "" {
			t.Errorf("two minutes after a poll of %q, the route still has %q", tc.path, got)
		}
	}
}
