//go:build long

package agent

import (
	"cmp"
	"crypto/sha1"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/candidacy"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/text/document"
	"backhand/proxy"
)

var routeSeeds = flag.String("routes.seeds", "1-15", "the seeds of the random routes, as FIRST-LAST")

func parseRouteSeeds(t *testing.T) (first, last uint64) {
	if _, err := fmt.Sscanf(*routeSeeds, "%d-%d", &first, &last); err != nil {
		t.Fatalf("-routes.seeds is %q: use a range such as 1-1000", *routeSeeds)
	}
	return first, last
}

// TestRandomRoutes generates configurations with random route settings. For each one, the commands
// check, reload and explain must agree with what happens to real requests, and so must readiness
// when files are unusable. A failure prints the seed and the routes.
func TestRandomRoutes(t *testing.T) {
	lab.Long(t)
	first, last := parseRouteSeeds(t)
	rt := newRouteTester(t)
	for seed := first; seed <= last && rt.failures < 5; seed++ {
		rng := rand.New(rand.NewPCG(seed, 0))
		c := newRandomConfig(rng)
		requests := sampleRequests(rng)
		err := rt.testConfig(c, requests)
		if err == nil {
			c = c.withUnusableFiles(rng)
			err = rt.testReadiness(c, requests[0])
		}
		if err != nil {
			rt.failures++
			routes, _, _ := strings.Cut(c.format(), "{head}")
			t.Errorf("seed %d: %v\n%sfallback %s, default origin %v", seed, err, routes, c.fallback, c.defaultOrigin)
		}
	}
	t.Logf("%d valid configurations, %d requests that bypass a rule, %d examples sent, %d not ready, %d forgeries",
		rt.valid, rt.bypasses, rt.examples, rt.notReady, rt.forgeries)
	if uint64(rt.valid) < (last-first)/3 && rt.failures == 0 {
		t.Error("the generator produces too few valid configurations")
	}
}

// The generator must cover every route setting. If a field of config.Route has the same value in
// all generated routes, its setting is missing from routeSettings.
//
//ci:slow
func TestRandomRoutesUseEverySetting(t *testing.T) {
	lab.Long(t)
	rt := newRouteFiles(t)
	firstValues, varies := map[string]string{}, map[string]bool{}
	var record func(name string, v reflect.Value)
	record = func(name string, v reflect.Value) {
		if !v.CanInterface() {
			return
		}
		if inner := reflect.Indirect(v); inner.Kind() == reflect.Struct && inner.NumField() > 0 && inner.Type().Field(0).IsExported() {
			varies[name] = true
			for field, value := range inner.Fields() {
				record(name+"."+field.Name, value)
			}
			return
		}
		text := fmt.Sprintf("%#v", v.Interface())
		if chain, _ := v.Interface().(*candidacy.Chain); chain != nil {
			text = fmt.Sprint(chain.Text())
		}
		firstValues[name] = cmp.Or(firstValues[name], text)
		varies[name] = varies[name] || text != firstValues[name]
	}
	for seed := range uint64(300) {
		if cfg, err := rt.load(newRandomConfig(rand.New(rand.NewPCG(seed, 0)))); err == nil {
			for _, r := range cfg.Route {
				record("Route", reflect.ValueOf(r))
			}
		}
	}
	if len(varies) == 0 {
		t.Fatal("no configuration is valid")
	}
	for name, ok := range varies {
		if !ok && name != "Route.Source" { // a position, not a setting
			t.Errorf("config.%s never varies: add its setting to routeSettings", name)
		}
	}
}

// routeTester runs one agent and its origins. The agent is reloaded with each generated
// configuration.
type routeTester struct {
	*fixture
	filesDir     string
	ports        map[string]string // by scheme
	placeholders []string          // pairs for strings.NewReplacer
	env          config.Env
	transports   map[bool]*http.Transport // by whether they have a client certificate

	valid, bypasses, examples, notReady, forgeries, failures int
}

// newRouteFiles returns a routeTester without a running agent, which can only parse configurations.
func newRouteFiles(t *testing.T) *routeTester {
	rt := &routeTester{fixture: prepareAgent(t, ""), filesDir: t.TempDir()}
	rt.ports = map[string]string{"http": portOfAddr(strings.TrimPrefix(rt.url, "http://")), "https": portOfAddr(freePort(t))}
	rt.placeholders = []string{"{dir}", rt.filesDir, "{http}", rt.ports["http"], "{https}", rt.ports["https"]}
	for _, member := range []string{"web1", "web2", "web3", "api", "own", "unused"} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Destination", strings.TrimRight(member, "123")+" "+r.RequestURI)
			if r.Header.Get("Show-Member") != "" {
				w.Header().Set("Member", member)
				w.Header()["Set-Cookie"] = r.Header["Log-In"]
			}
			w.Header()["Route"] = r.Header["Route"]
			w.Header()["X-Gone"] = r.Header["X-Gone"]
			reportIdentities(w, r)
			_, _ = io.WriteString(w, "page")
		}))
		t.Cleanup(s.Close)
		rt.placeholders = append(rt.placeholders, "{"+member+"}", s.URL)
	}
	// This authentication service accepts any Session header, except that it rejects the value
	// "except/N" for route number N.
	auth := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Remote-User", "ann")
		if session := r.Header.Get("Session"); session == "" || session == "except"+r.URL.Path {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(auth.Close)
	rt.placeholders = append(rt.placeholders, "{auth}", auth.URL, "{check_port}", portOfAddr(auth.Listener.Addr().String()))
	var err error
	rt.env, err = config.System()
	if err != nil {
		t.Fatal(err)
	}
	ca := componenttest.NewCA(t)
	ca.Write(t, rt.filesDir, "site", 1, "x.test")
	rt.transports = map[bool]*http.Transport{}
	for hasCert, certs := range map[bool][]tls.Certificate{false: nil, true: {ca.Pair(t, "ecdsa", 2, "client.test").Pair}} {
		rt.transports[hasCert] = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool(), ServerName: "x.test", Certificates: certs}}
		t.Cleanup(rt.transports[hasCert].CloseIdleConnections)
	}
	rt.writeFiles()
	return rt
}

func newRouteTester(t *testing.T) *routeTester {
	rt := newRouteFiles(t)
	cfg, err := rt.load(randomConfig{fallback: "web"})
	if err != nil {
		t.Fatal(err)
	}
	// An agent may start with a file that fails CheckNames, so its requests need testing too. A
	// reload accepts such a file if it seems unchanged.
	reload := func() (*config.Config, error) {
		next, err := rt.parse(config.Lenient())
		if err == nil {
			next.Hash = cfg.Hash
		}
		return next, err
	}
	rt.Agent, err = New(cfg, Options{Log: slog.New(slog.DiscardHandler), Load: reload})
	if err != nil {
		t.Fatal(err)
	}
	rt.run()
	return rt
}

// writeFiles writes the address lists and user files that routeSettings refers to. The client
// address 10.A.D.1 is missing from the allow list of route A, and is on the deny list of route D.
// The user "exceptN" is known to all routes except route N.
func (rt *routeTester) writeFiles() {
	files := map[string]string{"page.html": "sorry", "unusable-allow": "", "unusable-users": "invalid"}
	hash := sha1.Sum([]byte(testPassword))
	for n := 1; n <= maxRandomRoutes; n++ {
		files[fmt.Sprint("deny", n)] = fmt.Sprintf("10.%d.%[1]d.0/24\n", failsAll)
		for other := range maxRandomRoutes + 1 {
			files[fmt.Sprint("deny", n)] += fmt.Sprintf("10.%d.%d.0/24\n", other, n)
			if other != n {
				files[fmt.Sprint("allow", n)] += fmt.Sprintf("10.%d.0.0/16\n", other)
				files[fmt.Sprint("users", n)] += fmt.Sprintf("except%d:{SHA}%s\n", other, base64.StdEncoding.EncodeToString(hash[:]))
			}
		}
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(rt.filesDir, name), []byte(text), 0o600); err != nil {
			rt.t.Fatal(err)
		}
	}
}

// load writes the configuration file and parses it as 'backhand check' does.
func (rt *routeTester) load(c randomConfig) (*config.Config, error) {
	rt.writeConfig(strings.NewReplacer(rt.placeholders...).Replace(c.format()))
	return rt.parse()
}

func (rt *routeTester) parse(opts ...config.Option) (*config.Config, error) {
	text, err := os.ReadFile(rt.file)
	if err != nil {
		return nil, err
	}
	return config.Parse("f", text, rt.env, candidacy.Builtin(), append(opts, config.ForRun())...)
}

const (
	testPassword = "secret"
	failsAll     = 255 // in place of a route's number in a client's address
)

func basicAuthorization(user string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+testPassword))
}

// testClient holds the credentials that a request has.
type testClient struct {
	address [4]byte
	hasCert bool
	header  http.Header
}

func clientWithoutCredentials() testClient {
	return testClient{address: [4]byte{10, failsAll, failsAll, 1}, header: http.Header{}}
}

// clientWithCredentials returns a client that passes every access rule, except the rules named by
// exceptKeys on the route numbered exceptRoute.
func clientWithCredentials(exceptRoute int, exceptKeys ...string) testClient {
	c := clientWithoutCredentials()
	for _, s := range routeSettings {
		switch {
		case s.admit == nil:
		case slices.Contains(exceptKeys, s.key):
			s.admit(&c, exceptRoute)
		default:
			s.admit(&c, 0)
		}
	}
	return c
}

type testRequest struct{ method, scheme, host, target, cookie string }

// sampleRequests returns requests for all short paths, on both ports and for two hosts.
func sampleRequests(rng *rand.Rand) (all []testRequest) {
	pick := func(values ...string) string { return values[rng.IntN(len(values))] }
	dirs := []string{""}
	for i := range 7 {
		dirs = append(dirs, dirs[i]+"/a", dirs[i]+"/b")
	}
	method, cookie := pick("GET", "POST"), pick("", "c=1")
	for _, host := range []string{"x.test", pick("y.test", "other.example", "192.0.2.1")} {
		for _, scheme := range []string{"http", "https"} {
			for _, dir := range dirs {
				for _, target := range []string{cmp.Or(dir, "/"), dir + "/x.php"} {
					all = append(all, testRequest{method, scheme, host, target, cookie})
				}
			}
		}
	}
	return all
}

// testResponse describes the response to a testRequest.
type testResponse struct {
	status      int
	location    string
	destination string // the farm and the target that an origin received, or ""
	routes      []int  // see withoutAccessRules
	// The identity headers that the origin received from the agent and from the client.
	genuine, forged []string
	hasForgedGone   bool // the origin received the client's X-Gone
	// These are set if the request has the header Show-Member.
	member     string
	setCookies []string
}

func (rt *routeTester) send(q testRequest, c testClient) testResponse {
	port := rt.ports[q.scheme]
	req, err := http.NewRequestWithContext(rt.t.Context(), q.method, q.scheme+"://127.0.0.1:"+port+q.target, nil)
	if err != nil {
		rt.t.Fatal(err)
	}
	req.Host, req.Header = q.host+":"+port, c.header.Clone()
	req.Header.Set("X-Forwarded-For", netip.AddrFrom4(c.address).String())
	if q.cookie != "" {
		req.Header.Add("Cookie", q.cookie)
	}
	res, err := rt.transports[c.hasCert].RoundTrip(req)
	if err != nil {
		rt.t.Fatalf("%v: %v", q, err)
	}
	defer res.Body.Close()
	if _, err := io.Copy(io.Discard, res.Body); err != nil {
		rt.t.Fatalf("%v: %v", q, err)
	}
	r := testResponse{status: res.StatusCode, location: res.Header.Get("Location"), destination: res.Header.Get("Destination")}
	r.hasForgedGone = strings.Contains(res.Header.Get("X-Gone"), "forged")
	r.member = res.Header.Get("Member")
	if r.member != "" {
		r.setCookies = res.Header["Set-Cookie"]
	}
	r.genuine, r.forged = res.Header["Genuine"], res.Header["Forged"]
	for text := range strings.SplitSeq(strings.Join(res.Header["Route"], ","), ",") {
		if n, err := strconv.Atoi(strings.TrimSpace(text)); err == nil {
			r.routes = append(r.routes, n)
		}
	}
	return r
}

// The question helper converts a test request to the input of the explain command. That command
// assumes that the client has all credentials.
func (rt *routeTester) question(q testRequest) proxy.Question {
	return proxy.Question{
		Method: q.method, Scheme: q.scheme, Host: q.host + ":" + rt.ports[q.scheme], Target: q.target,
		Client: netip.AddrFrom4(clientWithCredentials(0).address), Header: http.Header{"Cookie": {q.cookie}},
	}
}

// observation is the outcome of one request.
type observation struct {
	testRequest
	explained   proxy.Explanation
	anonymous   testResponse // without credentials
	unprotected testResponse // under withoutAccessRules
}

func (rt *routeTester) testConfig(c randomConfig, requests []testRequest) error {
	cfg, checkErr := rt.load(c)
	if _, isReported := errors.AsType[*document.Errors](checkErr); checkErr != nil && !isReported {
		return checkErr
	}
	if err := rt.Reload(); (err == nil) != (checkErr == nil) {
		return fmt.Errorf("check reports %v, but a reload %v", checkErr, err)
	} else if err != nil {
		return nil
	}
	rt.valid++
	var seen []observation
	for i, q := range requests {
		o := observation{testRequest: q, explained: rt.handler.Explain(rt.question(q)), anonymous: rt.send(q, clientWithoutCredentials())}
		if err := rt.compareWithExplanation(c, o); err != nil {
			return fmt.Errorf("%v: %w", q, err)
		}
		if i%13 == 0 {
			e, err := ExplainFile(cfg, rt.question(q))
			if live := o.explained; err != nil || e.Route != live.Route || e.To != live.To || (e.Status != live.Status && e.Farm != "down") {
				return fmt.Errorf("%v: the file explains it as %+v, %v, but the agent as %+v", q, e, err, live)
			}
		}
		seen = append(seen, o)
	}
	if err := rt.findForgedIdentity(c, cfg, requests); err != nil {
		return err
	}
	if err := rt.checkOpenings(c, cfg, requests); err != nil {
		return err
	}
	warnings, err := rt.checkExamples(c, cfg)
	if err != nil || !slices.ContainsFunc(seen, func(o observation) bool { return o.anonymous.status/100 == 4 }) {
		return err
	}
	if _, err := rt.load(c.withoutAccessRules()); err != nil {
		return err
	}
	if err := rt.Reload(); err != nil {
		return err
	}
	for i := range seen {
		seen[i].unprotected = rt.send(seen[i].testRequest, clientWithoutCredentials())
	}
	return rt.findSilentBypass(c, seen, warnings)
}

// compareWithExplanation checks that the real responses to a request, with and without credentials,
// match what explain predicted.
func (rt *routeTester) compareWithExplanation(c randomConfig, o observation) error {
	e, got := o.explained, o.anonymous
	if slices.ContainsFunc(e.Rules, func(m proxy.AppliedRule) bool { return needsCredentials(m.Key) }) {
		if got.destination != "" {
			return fmt.Errorf("it reaches %s without credentials, despite %v", got.destination, e.Rules)
		}
		got = rt.send(o.testRequest, clientWithCredentials(0))
	} else if slices.ContainsFunc(e.Rules, func(m proxy.AppliedRule) bool { return m.Key == "split" }) {
		got = rt.send(o.testRequest, clientWithCredentials(0)) // the side depends on the address
	}
	want := testResponse{status: e.Status, location: e.Redirect}
	if e.Status == 0 {
		farm := strings.Replace(e.Farm, "down", c.fallback, 1)
		want = testResponse{status: http.StatusOK, destination: farm + " " + cmp.Or(e.To, o.target)}
	}
	want.genuine = got.genuine
	if !reflect.DeepEqual(got, want) {
		return fmt.Errorf("got %+v, but explain says %+v", got, e)
	}
	return nil
}

// accessRule identifies an access rule by its route's number and its setting's name.
type accessRule struct {
	route int
	key   string
}

func routeNumber(label string) (n int) {
	_, _ = fmt.Sscanf(strings.TrimPrefix(label, "route "), "r%d", &n) // 0 if no route matched
	return n
}

// needsCredentials reports whether a setting refuses a client without credentials.
func needsCredentials(key string) bool {
	return slices.ContainsFunc(routeSettings, func(s routeSetting) bool { return s.key == key && s.admit != nil })
}

var (
	bypassWarning = regexp.MustCompile(`^f:(\d+): (route\..*?) (do|does|may) not apply to (.*?), because (.*)`)
	bypassExample = regexp.MustCompile(`^(\w+) (\S+)( with a matching .*?)?( from \S+)?$`)
)

// checkExamples verifies the warnings that an access rule can be bypassed. The example request in
// each warning must really reach an origin without passing the rule. It returns the rules that the
// warnings name.
func (rt *routeTester) checkExamples(c randomConfig, cfg *config.Config) (warned []accessRule, _ error) {
	for _, w := range cfg.Access.Warnings {
		if isConditionWarning(w) || openingWarning.MatchString(w.Text) {
			continue
		}
		m := bypassWarning.FindStringSubmatch(w.Text)
		if m == nil {
			return nil, fmt.Errorf("unexpected warning %s", w.Text)
		}
		line, _ := strconv.Atoi(m[1])
		keys := strings.Split(strings.ReplaceAll(m[2], "route.", ""), " and ")
		for _, key := range keys {
			warned = append(warned, accessRule{line - 1, key})
		}
		if m[3] == "may" || strings.Contains(m[4], "header") { // the warning does not show its value
			continue
		}
		example := bypassExample.FindStringSubmatch(m[4])
		u, err := url.Parse(example[2])
		if err != nil {
			return nil, err
		}
		q := testRequest{method: example[1], scheme: "http", host: u.Hostname(), target: u.RequestURI()}
		if u.Port() == rt.ports["https"] {
			q.scheme = "https"
		}
		cookies := []string{""}
		if strings.Contains(example[3], "cookie c") { // the warning does not show its values
			cookies = []string{"c=1", "c=2", "c=1; c=2"}
		}
		client := clientWithCredentials(line-1, keys...)
		client.header.Set("X-Forwarded-Proto", u.Scheme)
		applies := func(m proxy.AppliedRule) bool { return routeNumber(m.From) == line-1 && slices.Contains(keys, m.Key) }
		rt.examples++
		if !slices.ContainsFunc(cookies, func(cookie string) bool {
			q.cookie = cookie
			return rt.send(q, client).destination != "" && !slices.ContainsFunc(rt.handler.Explain(rt.question(q)).Rules, applies)
		}) {
			return nil, fmt.Errorf("the example does not get through: %s", w.Text)
		}
	}
	return warned, nil
}

// findSilentBypass returns an error if an access rule can be bypassed without a warning about it. A
// bypass is a request without credentials that reaches the same destination as a request that the
// rule refused.
func (rt *routeTester) findSilentBypass(c randomConfig, seen []observation, warned []accessRule) error {
	reached := map[string][]observation{}
	for _, o := range seen {
		isIntended := slices.ContainsFunc(o.unprotected.routes, func(n int) bool { return c.routes[n-1]["inherit"] == "false" })
		if o.anonymous.destination != "" && !isIntended {
			reached[o.anonymous.destination] = append(reached[o.anonymous.destination], o)
		}
	}
	for _, refused := range seen {
		for _, open := range reached[refused.unprotected.destination] {
			for _, rule := range c.protectingRules(refused) {
				if !c.shouldProtect(rule, refused, open) || c.isOtherSite(seen, refused, open) ||
					c.inheritsFromOpenHost(rule, open) {
					continue
				}
				rt.bypasses++
				if !slices.Contains(warned, rule) {
					return fmt.Errorf("%s of route %d refuses %v, but %v reaches %s without a warning; warned of %v",
						rule.key, rule.route, refused.testRequest, open.testRequest, open.anonymous.destination, warned)
				}
			}
		}
	}
	return nil
}

// terminalRoute returns the route, among those with the given numbers, that decides where a request
// goes. It returns nil if there is none.
func (c randomConfig) terminalRoute(routes []int) randomRoute {
	for _, n := range routes {
		if hasSetting("farm", "to", "split")(c.routes[n-1]) {
			return c.routes[n-1]
		}
	}
	return nil
}

// protectingRules returns the access rules that stand between the observed request and its
// destination.
func (c randomConfig) protectingRules(o observation) []accessRule {
	if t := c.terminalRoute(o.unprotected.routes); strings.Contains(t["farm"]+t["to"], "down") {
		return nil // a rule does not protect a fallback
	}
	if n := routeNumber(cmp.Or(o.explained.FarmOf, o.explained.Route)); n > 0 && !reachesFarm(c.routes[n-1]) {
		if c.routes[n-1].refuses() {
			return []accessRule{{n, "answer"}}
		}
		return nil
	}
	var rules []accessRule
	for _, m := range o.explained.Rules {
		n := routeNumber(m.From)
		if n == 0 || strings.Contains(m.From, ",") { // a rule of the destination has its own requests
			continue
		}
		if m.Key == "answer" || (needsCredentials(m.Key) && !c.routes[n-1].refuses()) {
			rules = append(rules, accessRule{n, m.Key})
		}
	}
	return rules
}

// The refuses helper reports whether the route blocks requests with a fixed 4xx response. An
// unconditional response for "/" does not count, because it is only a default.
func (r randomRoute) refuses() bool {
	return strings.HasPrefix(r["answer"], "4") && (r.path() != "/" || r.isConditional())
}

func (r randomRoute) isConditional() bool {
	return hasSetting("files", "when", "path_regex", "host_regex")(r)
}

// isOtherSite reports whether a refused request and an admitted request (open) belong to different
// sites, in which case the admitted one is not a bypass. Two conditions must hold. First, a route
// without a host served the admitted request. Second, the admitted request's host has a route of
// its own that sends the refused path to another destination.
func (c randomConfig) isOtherSite(seen []observation, refused, open observation) bool {
	return c.terminalRoute(open.unprotected.routes)["host"] == "" && slices.ContainsFunc(seen, func(o observation) bool {
		return o.host == open.host && o.scheme == refused.scheme && o.target == refused.target &&
			o.unprotected.destination != refused.unprotected.destination && c.terminalRoute(o.unprotected.routes)["host"] != ""
	})
}

// inheritsFromOpenHost reports whether a request inherits from a route that opens its whole host
// with inherit = false, and so deliberately drops a rule for all hosts.
func (c randomConfig) inheritsFromOpenHost(rule accessRule, open observation) bool {
	opensHost := func(r randomRoute) bool {
		return r["inherit"] == "false" && r.path() == "/" && !r.isConditional() && r["listen"] == "" &&
			strings.Contains(r["host"], open.host)
	}
	return c.terminalRoute(open.unprotected.routes)["inherit"] != "false" &&
		!hasSetting("host", "listen")(c.routes[rule.route-1]) && slices.ContainsFunc(c.routes, opensHost)
}

var fixedTargetPath = regexp.MustCompile(`^'(?:http://\w+)?([\w/]*)`)

// shouldProtect reports whether a rule that refused one request should also have refused another
// request (open) to the same destination. The exceptions are listed in
// contrib/docs/reference/access-rules.md.
func (c randomConfig) shouldProtect(rule accessRule, refused, open observation) bool {
	guard, by := c.routes[rule.route-1], c.terminalRoute(open.unprotected.routes)
	isHidden := guard["answer"] == "404" && !guard.isConditional()
	if isHidden && (refused.host != open.host || refused.scheme != open.scheme) {
		return false
	}
	if isHidden { // a route that names a destination within the hidden path is deliberate
		dir := by.path()
		if to := by["to"]; to != "" {
			dir = fixedTargetPath.FindStringSubmatch(to)[1]
		}
		_, path, _ := strings.Cut(refused.unprotected.destination, " ")
		depth := func(path string) int { return len(strings.Fields(strings.ReplaceAll(path, "/", " "))) }
		if depth(dir) >= depth(path)-depth(refused.target)+depth(guard.path()) {
			return false
		}
	}
	via := c.terminalRoute(refused.unprotected.routes)
	if via["path_regex"] != "" && via["to"] != "" && !strings.Contains(via["to"], "{") && via["name"] != guard["name"] &&
		(len(guard.path()) > len(via.path()) || hasSetting("files", "path_regex")(guard) || strings.Contains(guard["when"], "path")) {
		return false // the rule covers only some of the paths that lead to one page
	}
	if refused.host == open.host {
		return true
	}
	return !hasSetting("host_regex")(guard) && !hasSetting("host_regex")(via) // all generated hosts include x.test
}
