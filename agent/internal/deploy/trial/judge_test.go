package trial

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// A stream describes the requests for one page. Its texts have a character for each second, and the
// last one repeats: "." is a success, "x" an error, "4" a refusal, "3" a redirect, "1" a sticky
// session's 401, "p" its success, "s" a slow request, "d" a dropped connection, "u" any other 401,
// and " " no request.
type stream struct {
	path        string // # is a new name in each second
	before      string // all at once, before the program
	others, own string
	perSecond   int // 0 stands for 1
	history     History
	farm        string
	isSame      bool // the other hosts run the release too, as did those of before that failed
}

var resultsByCharacter = map[byte]Counts{
	'.': ok(1), 'x': failed(1), 'd': failed(1), 's': {Slow: 1}, '3': {Rejected: 1}, '4': {Rejected: 1, Refused: 1},
	'u': {Rejected: 1, Unauthorized: 1}, '1': {Rejected: 1, LoggedOut: 1}, 'p': {Succeeded: 1, Pinned: 1},
	'l': {Rejected: 1, Refused: 1, Limited: 1},
}

func ok(n int) Counts     { return Counts{Succeeded: n} }
func failed(n int) Counts { return Counts{Failed: n} }

func newPage(path string) Page {
	return Page{Key: uint64(node.FarmHash(path)), Class: node.ClassOf("GET", "", path), Label: "GET " + path}
}

// reportAfter returns the report for so many seconds of the streams.
func reportAfter(seconds int, streams []stream) Report {
	var pages []Page
	for _, s := range streams {
		past := newPage(s.path)
		past.Has500 = strings.Contains(s.own, "x")
		past.History, past.Farm = s.history, s.farm
		for _, c := range []byte(s.before) {
			past.Before = past.Before.plus(resultsByCharacter[c])
		}
		past.WasFailing = past.WasFailing || strings.HasSuffix(s.before, "xx")
		if s.isSame {
			past.Same.Failed = past.Before.Failed
		}
		pages = append(pages, past)
		for second := range seconds {
			resultOf := func(text string) Counts {
				return resultsByCharacter[(text + " ")[min(second, max(len(text)-1, 0))]]
			}
			name := strings.Repeat("a", second+1)
			own, others := newPage(strings.ReplaceAll(s.path, "#", name)), newPage(strings.ReplaceAll(s.path, "#", name+"b"))
			own.Trial, others.Others = resultOf(s.own), resultOf(s.others)
			if s.isSame {
				others.Same = others.Others
			}
			for range max(s.perSecond, 1) {
				pages = append(pages, own, others)
			}
		}
	}
	return Merge(Report{Period: time.Duration(10+seconds) * time.Second, Pages: pages})
}

var testOptions = Options{Timeout: DefaultTimeout, Beat: time.Second, HealthPaths: []string{"/health"}}

// follow updates j each second until isDone, or for at most two minutes. A site is alone if its
// streams have no other hosts.
func follow(j *Judge, from int, streams []stream, isDone func(rollout.Judgment) bool) (got rollout.Judgment, second int) {
	isAlone := !slices.ContainsFunc(streams, func(s stream) bool { return s.others != "" })
	for second = from; second < from+120; second++ {
		got = j.Update(reportAfter(second, streams), Situation{Elapsed: time.Duration(second) * time.Second, IsAlone: isAlone})
		if isDone(got) {
			break
		}
	}
	return got, second
}

func isFinal(j rollout.Judgment) bool { return j.Verdict != rollout.Pending }

func times(n int, text string) string { return strings.Repeat(text, n) }

var (
	worked    = times(10, ".")
	home      = stream{path: "/", before: worked, others: ".", own: ".", perSecond: 10}
	homeAlone = stream{path: "/", before: worked, own: ".", perSecond: 10}
	reliable  = History{Served: true, Succeeds: true}
)

// cart and api return a page that has worked, in the class of the home page or in another.
func cart(others, own string) stream {
	return stream{path: "/cart", before: worked, others: others, own: own}
}

func api(others, own string) stream {
	return stream{path: "/api/a", before: ".", others: others, own: own}
}

func TestVerdicts(t *testing.T) {
	const good, thin, bad = rollout.Good, rollout.Thin, rollout.Bad
	outage := times(15, "x") + "."
	for name, tc := range map[string]struct {
		streams []stream
		want    rollout.Verdict
		seconds int
		reason  string
	}{
		"enough successes":    {[]stream{home}, good, 1, "it served 10 requests"},
		"too few":             {[]stream{{path: "/", before: "..", own: "... "}}, thin, 30, "it served 3 requests"},
		"no requests":         {nil, thin, 8, "check_pages"},
		"only files succeed":  {[]stream{{path: "/", before: "."}, {path: "/a.css", own: "."}}, thin, 30, "nothing was tested"},
		"a farm of files":     {[]stream{{path: "/a.css", own: ".", perSecond: 10}}, good, 1, ""},
		"an old file":         {[]stream{home, {path: "/old.js", before: worked, own: "4"}}, good, 1, ""},
		"a page never comes":  {[]stream{home, cart("", "")}, thin, 15, "none for GET /cart"},
		"it stays elsewhere":  {[]stream{home, cart(".", "")}, thin, 8, "none for GET /cart"},
		"so do all sessions":  {[]stream{{path: "/", before: worked, others: "p", perSecond: 9}}, thin, 4, "nothing was tested"},
		"so does a crawler":   {[]stream{{path: "/blog/#", others: ".", perSecond: 2}, {path: "/tag/#", others: ".", perSecond: 2}, {path: "/x/#", others: ".", perSecond: 2}, cart("", "      x")}, bad, 30, "GET /cart"},
		"it always redirects": {[]stream{home, {path: "/go", before: "3333", own: "3"}}, good, 1, ""},

		"a broken page":          {[]stream{home, cart(".", "x")}, bad, 9, "9 of 9 requests for GET /cart"},
		"on the only host":       {[]stream{homeAlone, cart("", "x")}, bad, 9, "GET /cart"},
		"known from history":     {[]stream{homeAlone, {path: "/api/a", own: "x", history: reliable}}, bad, 9, "GET /api/a"},
		"two in three":           {[]stream{home, cart(".", times(20, "xxx."))}, bad, 11, "GET /cart"},
		"rare broken pages":      {[]stream{home, {path: "/blog/#", others: ".", own: "x"}}, bad, 9, "and other pages"},
		"a rare page":            {[]stream{cart(".", "."), api("     . ", "     x x ")}, bad, 30, "GET /api/a"},
		"one failure":            {[]stream{home, api("", "x ")}, thin, 30, "too little to tell"},
		"its only request fails": {[]stream{home, {path: "/about", own: "x ", history: reliable}}, thin, 30, "none for GET /about"},
		"and the next ones too":  {[]stream{home, {path: "/about", others: ".", own: "x    x", history: reliable}}, bad, 10, "GET /about"},
		"a request hangs":        {[]stream{home, api("", "s ")}, thin, 30, "no response yet"},
		"a warm-up":              {[]stream{{path: "/", before: worked, others: ".", own: "xxx.", perSecond: 50}}, good, 5, ""},
		"at the first request":   {[]stream{{path: "/", before: worked, own: "     xxx.", perSecond: 50}}, good, 10, ""},
		"a warm-up that goes on": {[]stream{home, cart("", "xxxx"+times(20, ".x"))}, thin, 30, "too little to tell"},

		"broken before":           {[]stream{home, {path: "/feed", before: "x", own: "x"}}, good, 1, "GET /feed failed, as without"},
		"broken elsewhere":        {[]stream{home, {path: "/feed", others: "x", own: "x"}}, good, 1, ""},
		"an outage began before":  {[]stream{homeAlone, {path: "/cart", before: worked + "xx", own: "x"}}, good, 1, "as without"},
		"an outage of all hosts":  {[]stream{home, cart(outage, outage)}, good, 23, "GET /cart failed, as without"},
		"that the others miss":    {[]stream{home, cart(times(15, " ")+".", outage)}, thin, 30, ""},
		"with pages that are new": {[]stream{home, api("", "x "), {path: "/api/x#", others: outage, own: outage}}, good, 25, ""},
		"a page not asked again":  {[]stream{home, cart(outage, outage), api("", "     xxx ")}, thin, 30, ""},
		"it hides a broken page":  {[]stream{home, cart(outage, "x")}, bad, 20, "GET /cart"},
		"before any count":        {[]stream{home, {path: "/cart", others: "x", own: "   x", perSecond: 3, history: reliable}}, bad, 30, "as on all hosts"},
		"it breaks all hosts":     {[]stream{home, cart("x", "x")}, bad, 30, "as on all hosts"},
		"one new URL fails":       {[]stream{homeAlone, {path: "/probe", own: times(9, "x") + " ", perSecond: 5}, cart("", "")}, bad, 30, "GET /probe"},
		"a new page is broken":    {[]stream{homeAlone, {path: "/new", own: "x", perSecond: 5}}, bad, 12, "GET /new"},

		"it refuses everybody":    {[]stream{cart(".", "4"), {path: "/health", before: worked, own: "."}}, bad, 30, "GET /cart no longer succeeds"},
		"a redirect loop":         {[]stream{{path: "/", own: "3", history: reliable}}, bad, 30, "served 0 requests"},
		"in one farm":             {[]stream{home, {path: "/wiki", farm: "wiki", before: worked, others: ".", own: "4", perSecond: 3}}, bad, 30, "/wiki"},
		"most pages get 404":      {[]stream{home, cart(".", "4"), api(".", "4")}, bad, 30, "GET /api/a, GET /cart no longer succeed"},
		"balancing avoids it":     {[]stream{cart(".", "444 "), api(".", "44 ")}, bad, 30, "answered 5"},
		"on all hosts":            {[]stream{cart("4", "4")}, bad, 30, "as on all hosts"},
		"it removes a page":       {[]stream{home, cart(".", "4")}, thin, 10, "GET /cart no longer succeeds"},
		"the busiest page":        {[]stream{cart(".", "."), {path: "/poll", before: worked, others: ".", own: "4", perSecond: 99}}, thin, 4, "GET /poll no longer"},
		"it moves all pages":      {[]stream{cart(".", "3"), api(".", "3"), {path: "/en/", own: "."}}, thin, 10, "no longer succeed"},
		"it logs everybody out":   {[]stream{cart(".", times(12, "3")+".")}, thin, 13, ""},
		"a script stays out":      {[]stream{cart(".", "331")}, thin, 10, "no longer succeeds"},
		"it only ever redirected": {[]stream{{path: "/go", own: "3", history: History{Served: true}}}, thin, 30, ""},

		"a page in light use":    {[]stream{home, {path: "/admin", before: "..", others: " ", own: times(5, "       x") + " "}}, bad, 30, "GET /admin"},
		"it never comes":         {[]stream{home, {path: "/admin", before: ".."}}, good, 11, ""},
		"it broke the last host": {[]stream{home, {path: "/admin", before: "x", others: "x", own: "  x", history: reliable, isSame: true}}, bad, 30, "GET /admin"},
		"and is not asked again": {[]stream{home, {path: "/admin", before: "x", history: reliable, isSame: true}}, thin, 15, "none for GET /admin"},
		"it failed there once":   {[]stream{home, {path: "/admin", before: "x", others: ".", own: ".", history: reliable, isSame: true}}, good, 1, ""},
		"it never worked":        {[]stream{home, {path: "/admin", before: "x", others: "x", own: "x", isSame: true}}, good, 1, "as without"},

		"most calls get 401":     {[]stream{home, api(".", times(20, "uuu."))}, bad, 30, "23 of 30 requests with 401, for GET /api/a"},
		"clients log in again":   {[]stream{home, api(".", "uuu.")}, good, 12, ""},
		"a lucky start":          {[]stream{home, api(".", "uu..."+times(20, "uuu."))}, bad, 30, "with 401"},
		"on the first host too":  {[]stream{home, {path: "/api/a", before: worked, others: times(20, "uu."), own: times(20, "uuu."), isSame: true}}, bad, 30, "with 401"},
		"a key expires anywhere": {[]stream{home, api("u", "u")}, good, 1, ""},
		"one client has none":    {[]stream{home, api(times(20, ".u."), times(20, "u.."))}, good, 2, ""},

		"the only visit fails":    {[]stream{{path: "/", own: "x ", history: reliable}}, bad, 30, "GET /"},
		"a robot is dropped":      {[]stream{{path: "/", own: "d ", history: reliable}}, thin, 30, "too little"},
		"beside a scanner":        {[]stream{{path: "/", own: times(17, " ") + "x ", history: reliable}, {path: "/#.php", own: "4", perSecond: 6}}, bad, 30, "GET /"},
		"only a scanner fails":    {[]stream{{path: "/#.php", own: "x"}}, thin, 30, "nothing was tested"},
		"a crawler never logs in": {[]stream{cart(".", "33."), {path: "/login", own: "."}, {path: "/a", before: ".", own: "33 "}, {path: "/b", before: ".", own: "33 "}, {path: "/c", before: ".", own: "33 "}, {path: "/d", before: ".", own: "33 "}, {path: "/e", before: ".", own: "33 "}}, good, 6, ""},
		"after an outage":         {[]stream{home, {path: "/api/a", before: times(20, "x") + worked, others: ".", own: times(5, "x    ")}}, bad, 30, "5 of 5"},
		"no login lasts":          {[]stream{cart(".", "3"), api(".", "3"), {path: "/", before: worked, others: ".", own: "3"}, {path: "/login", own: ".", perSecond: 3}}, bad, 30, "no longer succeed"},
	} {
		got, seconds := follow(NewJudge(testOptions), 1, tc.streams, isFinal)
		if got.Verdict != tc.want || seconds != tc.seconds || !strings.Contains(got.Reason, tc.reason) {
			t.Errorf("%s: got the verdict %d after %d s with %q, want %d after %d s with %q",
				name, got.Verdict, seconds, got.Reason, tc.want, tc.seconds, tc.reason)
		}
	}
}

func TestFailingHealthCheckIsComparedWithTheOtherHosts(t *testing.T) {
	for name, tc := range map[string]struct {
		own, others, want int // the seconds of the failure on each side, and of the verdict Bad
	}{
		"alone": {99, 0, 6}, "with the others": {15, 12, 0}, "longer than the others": {99, 12, 18}, "for good": {99, 99, 30},
	} {
		j, got := NewJudge(testOptions), 0
		for second := 1; second <= 40 && got == 0; second++ {
			s := Situation{Elapsed: time.Duration(second) * time.Second, IsUnhealthy: second <= tc.own, OthersUnhealthy: second <= tc.others}
			if j.Update(Report{}, s).Verdict == rollout.Bad {
				got = second
			}
		}
		if got != tc.want {
			t.Errorf("%s: the release is bad after %d s, want %d", name, got, tc.want)
		}
	}
}

func TestTimeoutBoundsTheWait(t *testing.T) {
	for _, tc := range []struct {
		timeout time.Duration
		own     string
		want    int
	}{
		{5 * time.Second, " ", 5},
		{5 * time.Second, "xx ", 30},
		{time.Minute, "xx ", 60},
		{DefaultTimeout, "s" + times(20, " ") + "x ", 120},
	} {
		opt, progress := testOptions, ""
		opt.Timeout = tc.timeout
		_, got := follow(NewJudge(opt), 1, []stream{api("", tc.own)}, func(j rollout.Judgment) bool {
			if !isFinal(j) {
				progress = j.Reason
			}
			return isFinal(j)
		})
		if got != tc.want || !strings.HasSuffix(progress, (time.Duration(tc.want)*time.Second).String()) {
			t.Errorf("%+v: the verdict takes %d s, after the message %q", tc, got, progress)
		}
	}
}

func TestBadReleaseIsNoReference(t *testing.T) {
	first, _ := follow(NewJudge(testOptions), 1, []stream{homeAlone, cart("", "x")}, isFinal)
	opt := testOptions
	opt.BrokenPages = first.BrokenPages
	for own, want := range map[string]rollout.Verdict{"x": rollout.Bad, "   x": rollout.Bad, ".": rollout.Good, "": rollout.Thin} {
		hotfix := stream{path: "/cart", before: "xxxx", own: own}
		if got, _ := follow(NewJudge(opt), 1, []stream{homeAlone, hotfix}, isFinal); got.Verdict != want {
			t.Errorf("%q: got %+v, want the verdict %d", own, got, want)
		}
	}
}

func TestBadReleaseIsOutOnlyWhileTheOthersServeMore(t *testing.T) {
	withOthers := func(s stream, others string) stream { s.others = others; return s }
	later := times(40, ".")
	for name, tc := range map[string]struct {
		streams []stream
		want    string // the changes of OthersServeMore
	}{
		"they work":           {[]stream{home, cart(".", "x")}, "out"},
		"they have errors":    {[]stream{withOthers(home, later), api(times(12, "....x....."), times(12, ".....x....")), cart(".", "x")}, "out"},
		"they fail all":       {[]stream{withOthers(home, "x"), cart("x", "x")}, "in"},
		"they fail more":      {[]stream{withOthers(home, "x"), cart(".", "x")}, "in"},
		"they refuse more":    {[]stream{withOthers(home, "4"), cart(".", "x")}, "in"},
		"they fail less":      {[]stream{api("x", "."), {path: "/", before: worked, others: ".", own: "x", perSecond: 9}}, "out"},
		"they fail for a bit": {[]stream{withOthers(home, later+times(20, "x")+"."), cart(".", "x")}, "out in out"},
	} {
		j, changes := NewJudge(testOptions), []string{}
		follow(j, 1, tc.streams, func(got rollout.Judgment) bool {
			if got.Verdict == rollout.Bad {
				changes = append(changes, map[bool]string{true: "out", false: "in"}[got.OthersServeMore])
			}
			return false
		})
		if got := strings.Join(slices.Compact(changes), " "); got != tc.want {
			t.Errorf("%s: the host is %q, want %q", name, got, tc.want)
		}
	}
}

// The release has had no visitor. The others may have removed or moved a page on purpose.
func TestReleaseThatFailsItsPagesReturnsOnlyIfTheOthersFailMost(t *testing.T) {
	opt := testOptions
	opt.FailsPages = true
	for _, tc := range []struct {
		home, shop string // on the other hosts
		isOut      bool
	}{{".", ".", true}, {".", "3", true}, {".", "x", true}, {"x", ".", false}, {"x", "x", false}} {
		streams := []stream{
			{path: "/", before: worked, others: tc.home, perSecond: 3},
			{path: "/shop/a", before: worked, others: tc.shop},
		}
		got, _ := follow(ResumeJudge(opt, true), 1, streams, func(j rollout.Judgment) bool { return !j.OthersServeMore })
		if got.OthersServeMore != tc.isOut {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}

// Each page fails by chance, equally often with and without the release. On some sites, all hosts
// also have an outage of up to 15 s, during which the release gets another share of the requests.
func TestChanceFailuresNeverMakeAReleaseBad(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for site := range 1000 {
		pages, shares := make([]Page, 1+random.IntN(12)), []float64{}
		draw := func(share float64) Counts {
			if random.Float64() < share {
				return failed(1)
			}
			return ok(1)
		}
		for i := range pages {
			shares = append(shares, []float64{0, 0, 0.01, 0.05, 0.3, 0.6, 1}[random.IntN(7)])
			pages[i] = newPage(fmt.Sprintf("/%c/%c", 'a'+i%3, 'a'+i))
			for range 20 { // before the deployment
				pages[i].WasFailing = draw(shares[i]).Failed > 0
				pages[i].HasFailed = pages[i].HasFailed || pages[i].WasFailing
				pages[i].Served = pages[i].Served || !pages[i].WasFailing
			}
		}
		perSecond, outagePages := 1+random.IntN(20), site%2*random.IntN(len(pages)+1)
		outageStart := random.IntN(5)
		outageEnd := outageStart + random.IntN(16)
		judge, j := NewJudge(testOptions), rollout.Judgment{Verdict: rollout.Pending}
		needsControl := make([]bool, len(pages)) // as in trial
		for second := -10; j.Verdict == rollout.Pending; second++ {
			for range perSecond {
				i := random.IntN(len(pages))
				result, control := draw(shares[i]), 2
				if i < outagePages && second > outageStart && second <= outageEnd {
					result, control = failed(1), 4
				}
				switch {
				case second <= 0:
					pages[i].Before = pages[i].Before.plus(result)
				case needsControl[i], random.IntN(control) == 0:
					needsControl[i] = false
					pages[i].Others = pages[i].Others.plus(result)
				default:
					pages[i].Trial = pages[i].Trial.plus(result)
					needsControl[i] = result.Failed > 0
				}
			}
			elapsed := time.Duration(second) * time.Second
			if second > 0 {
				j = judge.Update(Report{Period: 10*time.Second + elapsed, Pages: pages}, Situation{Elapsed: elapsed})
			}
		}
		if j.Verdict == rollout.Bad {
			t.Errorf("site %d with the shares %v and an outage of %d pages from %d to %d: %s", site, shares, outagePages, outageStart, outageEnd, j.Reason)
		}
	}
}

func TestFisherTest(t *testing.T) {
	// Fisher's lady tasting tea gets four cups right, or at least three.
	for want, got := range map[float64]float64{1.0 / 70: fisherTest(0, 4, 4, 0), 17.0 / 70: fisherTest(1, 3, 3, 1), 1: fisherTest(4, 0, 0, 4)} {
		if math.Abs(got-want) > 1e-9 {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func FuzzJudgeReport(f *testing.F) {
	seed, _ := json.Marshal(reportAfter(2, []stream{cart(".x", "x4")}))
	f.Add(seed)
	f.Add([]byte(`{"pages":[{"before":{"succeeded":-9000000000000,"failed":9000000000001},"trial":{"failed":9000000000000000}}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var r Report
		if json.Unmarshal(data, &r) != nil {
			return
		}
		judge := NewJudge(testOptions)
		for _, elapsed := range []time.Duration{0, time.Minute, time.Hour} {
			j := judge.Update(Merge(r), Situation{Elapsed: elapsed})
			if elapsed > 0 && j.Verdict == rollout.Pending {
				t.Errorf("the trial does not end: %+v", j)
			}
			r = Merge(r, r)
		}
	})
}

func TestRateLimitCountsOnlyIfTheOthersHaveNone(t *testing.T) {
	for others, isBad := range map[string]bool{"l": false, "": false, ".": true} {
		streams := []stream{cart(others, "l"), api(others, "l"), {path: "/news", before: worked, others: others, own: "l"}}
		if got, _ := follow(NewJudge(testOptions), 1, streams, isFinal); (got.Verdict == rollout.Bad) != isBad {
			t.Errorf("with %q on the other hosts, got the verdict %d: %s", others, got.Verdict, got.Reason)
		}
	}
}

func TestDoubtHidesNoSlowness(t *testing.T) {
	report := reportAfter(30, []stream{home, api("", "x ")})
	speed := Speed{IsSuspect: true, Slowness: "/ takes longer"}
	got := NewJudge(testOptions).Update(report, Situation{Elapsed: DefaultTimeout, Speed: speed})
	if got.Verdict != rollout.Thin || !got.IsSlow || !strings.Contains(got.Reason, "too little to tell") {
		t.Errorf("got %+v, want a slow release with thin evidence", got)
	}
}

func TestComparisonOfTimesDoesNotCrowdTheHost(t *testing.T) {
	j, report := NewJudge(testOptions), reportAfter(5, []stream{home, api(".", "")})
	for _, step := range []struct {
		name                     string
		speed                    Speed
		holdsTurn, wantsAllPages bool
	}{
		{"a quiet site", Speed{}, false, false},
		{"the first pages", Speed{Pages: 2, UsualRate: 1}, true, false},
		{"quick pages", Speed{Pages: 8, UsualRate: 1}, false, false},
		{"few slow pages", Speed{Pages: 4, IsSuspect: true}, true, true},
		{"less than its share", Speed{Pages: 8, UsualRate: 2, IsSuspect: true}, true, true},
		{"enough slow pages", Speed{Pages: 8, IsSuspect: true}, true, false},
		{"a pause in the suspicion", Speed{Pages: 9}, true, false},
	} {
		got := j.Update(report, Situation{Elapsed: 5 * time.Second, Speed: step.speed})
		if got.Verdict != rollout.Pending || got.HoldsTurn != step.holdsTurn || (got.Wanted == allPages) != step.wantsAllPages {
			t.Errorf("%s: got %+v", step.name, got)
		}
	}
}
