package config

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// In the expected errors, line numbers start at 2, because the test puts one line before each text.
func TestFarmErrors(t *testing.T) {
	runErrorCases(t, []errorCase{
		{
			"all farm and member settings", `[[farm]]
name = 'reports'
chain = ['byStat stat.load1', 'byRandom']
expect_update = '30s'
forward_off = 'archive'
forward_down = 'https://www.example.com/sorry.html?why=down'
check = '/health'
check_interval = '2s'
check_status = ['200-299', 401, '404']
rise = 3
fall = 1
member = [ { name = 'app01', url = 'http://a', weight = 2, labels = ['gpu', 'rack=7'], expect_update = '0s', forward_off = 'archive', forward_down = 'http://b/' } ]
[[farm]]
name = 'archive'
check = 'tcp'
member = [ { name = 'app01', url = 'https://a' } ]
[athena]
listen = ':4446'`, nil,
		},
		{
			"expect_update", `[[farm]]
name = 'a'
expect_update = 30
member = [
  { name = 'x', url = 'http://x', expect_update = '500ms' },
  { name = 'y', url = 'http://y', expect_update = '25h' } ]`,
			[]string{
				`4: farm.expect_update is 30 without a unit: use "30s" for seconds`,
				"6: farm.member.expect_update is 500ms: " +
					`use a duration from 1s to 24h, or "0s" to disable it`,
				"7: farm.member.expect_update is 25h: use a duration from 0s to 24h",
			},
		},
		{
			"weight and labels", `[[farm]]
name = 'a'
member = [
  { name = 'x', url = 'http://x', weight = 0 },
  { name = 'y', url = 'http://y', labels = 'gpu' },
  { name = 'z', url = 'http://z', labels = ['=7', 'a b', 'rack=7 8', 'gpu', 'gpu=1', 3] } ]`,
			[]string{
				"5: farm.member.weight is 0: use a number above 0 and up to 1e+06",
				`7: farm.member.labels: element 6 is a number: use a string, such as "gpu" or "rack=7"`,
				`7: farm.member.labels has "=7", whose name has 0 bytes: ` +
					"use name or name=value, with a name of 1 to 32 bytes",
				`7: farm.member.labels has the label name "a b": ` +
					"use only letters, digits, dots, hyphens and underscores",
				`7: farm.member.labels has the value "7 8": ` +
					"remove spaces and control characters, so that a chain can refer to it",
				`7: farm.member.labels has "gpu" twice: remove one`,
			},
		},
		{
			"too many labels and overlong labels", `[[farm]]
name = 'a'
[[farm.member]]
name = 'x'
url = 'http://x'
labels = [` + manyLabels(17) + `]
[[farm.member]]
name = 'y'
url = 'http://y'
labels = ['` + strings.Repeat("k", 33) + `', 'k=` + strings.Repeat("v", 33) + `']`,
			[]string{
				"7: farm.member.labels has 17 labels: the maximum is 16",
				`11: farm.member.labels has "` + strings.Repeat("k", 33) + `", whose name has 33 ` +
					"bytes: use name or name=value, with a name of 1 to 32 bytes",
				`11: farm.member.labels has a value of 33 bytes for "k": the maximum is 32`,
			},
		},
		{
			"checks", `[[farm]]
name = 'a'
check = 'health'
check_interval = '50ms'
rise = 0
fall = 101
member = [ { name = 'x', url = 'http://x' } ]`,
			[]string{
				`4: farm.check is "health": ` +
					`use a path that begins with /, such as "/health", or "tcp" to only connect`,
				"5: farm.check_interval is 50ms: use a duration from 100ms to 1h",
				"6: farm.rise is 0: use a number from 1 to 100",
				"7: farm.fall is 101: use a number from 1 to 100",
			},
		},
		{
			"health check statuses", `[[farm]]
name = 'a'
check = '/health'
check_status = [
  199, 600, 'x', '2xx', '299-200',
  '200-', '-299', '200-299-399', '+20', '200-600',
  2.5, true, 200 ]
member = [ { name = 'x', url = 'http://x' } ]
[[farm]]
name = 'b'
check = '/health'
check_status = 200
member = [ { name = 'x', url = 'http://x' } ]
[[farm]]
name = 'c'
check = '/health'
check_status = []
member = [ { name = 'x', url = 'http://x' } ]
[[farm]]
name = 'd'
check = '/health'
check_status = [` + strings.Repeat("200, ", 65) + `]
member = [ { name = 'x', url = 'http://x' } ]`,
			append(invalidStatusErrors(),
				"18: farm.check_status is empty, so every health check would fail: "+
					`use a list such as ["200-299", 401], or remove it to accept 200 to 399`,
				"23: farm.check_status has 65 elements: the maximum is 64; use status ranges",
			),
		},
		{
			"invalid fallbacks", `[[farm]]
name = 'a'
forward_off = 'www.example.com/sorry.html'
forward_down = 'ftp://a/'
[[farm]]
name = 'b'
forward_off = 'http://u:p@a/'
forward_down = 'http://a/#b'
[[farm]]
name = 'c'
forward_off = 'http:///x'
forward_down = 'http://a:99999/'
[[farm]]
name = 'd'
forward_off = 'http://a/ü'
forward_down = 3
member = [ { name = 'x', url = 'http://x', forward_down = 'a b' } ]`,
			[]string{
				`4: farm.forward_off is "www.example.com/sorry.html": use a farm name, ` +
					`or an absolute URL such as "https://www.example.com/sorry.html"`,
				`5: farm.forward_down is "ftp://a/", but this setting supports only http, https: ` +
					`use a URL such as "https://www.example.com/sorry.html"`,
				`8: farm.forward_off is "http://u:xxxxx@a/", but it must have a host and no user ` +
					`name or fragment: use a URL such as "https://www.example.com/sorry.html"`,
				`9: farm.forward_down is "http://a/#b", but it must have a host and no user name ` +
					`or fragment: use a URL such as "https://www.example.com/sorry.html"`,
				`12: farm.forward_off is "http:///x", but it must have a host and no user name or ` +
					`fragment: use a URL such as "https://www.example.com/sorry.html"`,
				`13: farm.forward_down is "http://a:99999/": the port is "99999": ` +
					"use a number from 1 to 65535",
				"17: farm.forward_down is a number: use a string, " +
					`such as "archive" (a farm) or "https://www.example.com/sorry.html"`,
				`18: farm.member.forward_down is "a b": use a farm name, ` +
					`or an absolute URL such as "https://www.example.com/sorry.html"`,
			},
		},
		{
			"each fallback cycle is reported once", `[[farm]]
name = 'a'
forward_off = 'b'
forward_down = 'b'
[[farm]]
name = 'b'
forward_down = 'c'
[[farm]]
name = 'c'
forward_off = 'a'
[[farm]]
name = 'd'
forward_off = 'd'
[[farm]]
name = 'e'
forward_off = 'a'`,
			[]string{
				"2: the fallbacks of farm a form a loop: a, b, c, a: " +
					"point one forward_off or forward_down to a URL, or remove it",
				"12: the fallbacks of farm d form a loop: d, d: " +
					"point one forward_off or forward_down to a URL, or remove it",
			},
		},
		{
			"a fallback to an unknown farm, to this agent, and from a member to its own farm", `[[farm]]
name = 'a'
forward_off = 'archive'
forward_down = 'http://10.58.4.1/sorry'
member = [
  { name = 'x', url = 'http://x', forward_off = 'a' },
  { name = 'y', url = 'http://y', forward_down = 'nobody' } ]
[[listen]]
address = ':80'`,
			[]string{
				`4: farm.forward_off names farm "archive", which has no [[serve]] and no ` +
					"[[farm]], and without gossip.send or gossip.peers no other node can serve " +
					"it: correct the name or add one of these",
				"5: farm.forward_down http://10.58.4.1/sorry points to this agent, " +
					`which listens on ":80": use a farm name or another host`,
				`7: farm.member "x" has its own farm "a" as a fallback: ` +
					"remove that setting; by default the chain already picks another member",
				`8: farm.member.forward_down names farm "nobody", which has no [[serve]] and no ` +
					"[[farm]], and without gossip.send or gossip.peers no other node can serve " +
					"it: correct the name or add one of these",
			},
		},
		{
			"a farm without settings or members", `[[farm]]
name = 'a'
expect_update = '30s'`,
			[]string{"2: farm.member is missing: " +
				`add member = [ { name = "app01", url = "http://10.58.4.21:8080" } ]`},
		},
		{
			"a farm's chain", `[[farm]]
name = 'a'
chain = ['byAge 6',
'byLod']
[[farm]]
name = 'b'
chain = []`,
			[]string{
				`5: farm.chain: step 2: unknown function "byLod"; 'backhand functions' lists them`,
				"8: farm.chain has no steps: " +
					`remove it to use the default chain, or use ["off"] to disable balancing`,
			},
		},
	})
}

func manyLabels(n int) string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf("'k%02d'", i)
	}
	return strings.Join(all, ", ")
}

func TestFarms(t *testing.T) {
	c := mustParse(t, `cluster = 'web'
[[farm]]
name = 'reports'
expect_update = '30s'
check = '/health?deep=1'
check_interval = '500ms'
check_status = ['200-203', 401, '599']
rise = 1
fall = 3
forward_off = 'archive'
forward_down = 'https://www.example.com/sorry.html'
member = [
  { name = 'app01', url = 'http://a', capacity = 4, weight = 0.5, labels = ['rack=7', 'gpu'], forward_down = 'http://b:8080/?x=1' },
  { name = 'app02', url = 'http://b', expect_update = '0s' },
  { name = 'app03', url = 'http://c', expect_update = '1m' } ]
[[farm]]
name = 'archive'
check = 'tcp'
chain = ['byRandom']
member = [ { name = 'app02', url = 'http://b:81' } ]
[[farm]]
name = 'web'
forward_down = 'archive'
[athena]
listen = '127.0.0.1:4446'
`, hostEnv("10.58.4.1/24"))
	f := c.Farm[0]
	if f.ExpectUpdate != 30*time.Second || f.Check != (Check{Path: "/health?deep=1", Status: f.Check.Status, Interval: 500 * time.Millisecond, Rise: 1, Fall: 3}) {
		t.Errorf("unexpected farm: %+v", f)
	}
	for status, want := range map[int]bool{
		0: false, 199: false, 200: true, 203: true, 204: false, 400: false, 401: true, 402: false, 598: false, 599: true, 600: false, 1 << 40: false,
	} {
		if got := f.Check.Status.Has(status); got != want {
			t.Errorf("Status.Has(%d) = %v", status, got)
		}
	}
	for status, want := range map[int]bool{101: false, 199: false, 200: true, 399: true, 400: false, -1: false} {
		if got := c.Farm[1].Check.Status.Has(status); got != want {
			t.Errorf("by default, Status.Has(%d) = %v", status, got)
		}
	}
	if f.Forwards.Off.Farm != "archive" || f.Forwards.Off.URL != nil || f.Forwards.Down.URL.String() != "https://www.example.com/sorry.html" {
		t.Errorf("unexpected fallbacks: %+v", f.Forwards)
	}
	if d := cmp.Diff(candidacy.DefaultChain(), f.Chain.Text()); d != "" {
		t.Errorf("chain (-default +got):\n%s", d)
	}
	m := f.Member
	if m[0].Weight != 0.5 || m[0].Capacity != 4 || m[1].Weight != 1 || m[0].Forwards.Down.URL.String() != "http://b:8080/?x=1" || !m[1].Forwards.Down.IsZero() {
		t.Errorf("unexpected members: %+v", m)
	}
	if d := cmp.Diff([]node.Label{{Key: "gpu"}, {Key: "rack", Value: "7"}}, m[0].Labels); d != "" {
		t.Errorf("labels (-want +got):\n%s", d)
	}
	for i, want := range []time.Duration{30 * time.Second, 0, time.Minute} {
		if m[i].ExpectUpdate != want {
			t.Errorf("%s is expected to push within %v, want %v", m[i].Name, m[i].ExpectUpdate, want)
		}
	}
	if a := c.Farm[1]; a.Check != (Check{TCP: true, Interval: time.Second, Rise: 2, Fall: 2}) || a.Chain.Text()[0] != "byRandom" || a.ExpectUpdate != 0 {
		t.Errorf("unexpected second farm: %+v", a)
	}
	if web := c.Farm[2]; len(web.Member) != 0 || web.Check.On() || web.Forwards.Down.Farm != "archive" {
		t.Errorf("unexpected farm of nodes: %+v", web)
	}
}

func TestFarmWarnings(t *testing.T) {
	const engine = "[athena]\nlisten = '127.0.0.1:4446'\n" // lines 2 and 3
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{
			"expect_update is too short for the push interval", engine + `[[farm]]
name = 'a'
expect_update = '2s'
member = [ { name = 'x', url = 'http://x', expect_update = '3s' } ]`,
			[]string{"6: farm.expect_update is 2s, so a member that pushes statistics every 1s is " +
				"out of service after one or two late pushes: " +
				"use at least three times the push interval"},
		},
		{
			"health check settings without a check", engine + `[[farm]]
name = 'a'
fall = 3
member = [ { name = 'x', url = 'http://x' } ]`,
			[]string{"6: farm.fall has no effect without farm.check: " +
				`remove it, or set check = "/health"`},
		},
		{
			"check statuses without a check", engine + `[[farm]]
name = 'a'
check_status = [200]
member = [ { name = 'x', url = 'http://x' } ]`,
			[]string{"6: farm.check_status has no effect without farm.check: " +
				`remove it, or set check = "/health"`},
		},
		{
			"check statuses with a TCP check", engine + `[[farm]]
name = 'a'
check = 'tcp'
check_status = [200]
member = [ { name = 'x', url = 'http://x' } ]`,
			[]string{"7: farm.check_status applies only to HTTP health checks, " +
				`and farm.check is "tcp": remove it, or check a path`},
		},
		{
			"static server settings in a farm of nodes", engine + `[[farm]]
name = 'a'
forward_off = 'http://b/'
expect_update = '10s'
check = 'tcp'`,
			[]string{
				"7: farm.expect_update applies only to servers without an agent, " +
					"and this farm has none: remove it; nodes report their own state",
				"8: farm.check applies only to servers without an agent, and this farm has none: " +
					"remove it; nodes report their own state",
			},
		},
		{
			"a farm chain without the Athena API", `[[farm]]
name = 'a'
chain = ['byRandom']
member = [ { name = 'x', url = 'http://x' } ]`,
			[]string{"4: farm.chain applies only to the Athena API, and there is no [athena]; " +
				"proxied requests use route.chain: remove it, or add [athena]"},
		},
		{
			"a chain that has nothing to choose from", engine + `[[farm]]
name = 'a'
chain = ['byRandom', 'byLogWindow', 'byTraffic']
member = [ { name = 'x', url = 'http://x' }, { name = 'y', url = 'http://y' } ]`,
			[]string{`6: farm.chain: "byTraffic" comes after "byLogWindow", ` +
				"which leaves only one candidate: move it earlier or remove it"},
		},
		{
			"member names that look escaped or equal the node's name", engine + `[[farm]]
name = 'East'
member = [ { name = 'www1', url = 'http://x' } ]`,
			[]string{
				`5: farm.name "East" begins with E, which marks an escaped value in Athena API ` +
					`queries: clients must request it as "EEast"; consider another name`,
				`6: farm.member.name "www1" is also the name of this node, so updates for that ` +
					"name apply to the member and not to the node: rename the member",
			},
		},
		{"the same names without the Athena API", `[[farm]]
name = 'East'
member = [ { name = 'www1', url = 'http://x' } ]`, nil},
		{
			"a rewriting route to an unknown farm", `[[route]]
path = '/'
to = 'http://web/app/'`,
			[]string{`4: route.to "web" has no [[serve]] and no [[farm]], and without gossip.send ` +
				"or gossip.peers no other node can serve it: correct the name or add one of these"},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			testWarnings(t, row.text, row.want)
		})
	}
}

// testWarnings checks the warnings for a configuration text. One line is put before the text, so
// its line numbers start at 2.
func testWarnings(t *testing.T, text string, want []string) {
	t.Helper()
	c := mustParse(t, "cluster = 'web'\n"+text, hostEnv("10.58.4.1/24"), WithAdvice())
	var got []string
	for _, w := range c.Warnings {
		got = append(got, strings.TrimPrefix(w, "f:"))
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

func TestErrorsOmitFallbackQuery(t *testing.T) {
	for _, to := range []string{"a/?secret", "ftp://a/?secret", "http://a:0/?secret", "http://a/?secreté"} {
		text := "cluster = 'web'\n[[farm]]\nname = 'web'\nforward_down = '" + to + "'"
		got := strings.Join(parseErrors(t, text, hostEnv()), "\n")
		if !strings.Contains(got, "/?...") || strings.Contains(got, "secret") {
			t.Errorf("%s: %s", to, got)
		}
	}
}

func TestURLFromVariableIsHiddenWithoutItsQuery(t *testing.T) {
	c := mustParse(t, "cluster = 'web'\n[[farm]]\nname = 'web'\nforward_down = '${OTEL_U}'",
		hostWithVariables("U=http://sorry/a?b"))
	if got := c.Redactor()("http://sorry/a"); got != "${OTEL_U}" {
		t.Errorf("got %q", got)
	}
}
