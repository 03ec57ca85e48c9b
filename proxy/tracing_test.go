package proxy

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/admit"
	"backhand/gossip/node"
	"backhand/proxy/internal/message/tracecontext"
	"backhand/proxy/route"
)

const (
	callerTrace  = "4bf92f3577b34da6a3ce929d0e0e4736"
	callerSpan   = "00f067aa0ba902b7"
	callerPrefix = "00-" + callerTrace + "-" + callerSpan + "-"
	tracedOrigin = "127.0.0.1:8080"
)

// spanLog collects the spans of one agent.
type spanLog struct {
	mu    sync.Mutex
	spans []Span
}

func (s *spanLog) enable(site *Settings, ratio float64) *Settings {
	site.Tracing = &Tracing{Ratio: ratio, Export: func(spans []Span) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.spans = append(s.spans, spans...)
	}}
	return site
}

// The take method returns the spans collected since the last call. A request's span precedes the
// spans of its attempts.
func (s *spanLog) take() (spans []Span) {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	spans, s.spans = s.spans, nil
	return spans
}

func (s *spanLog) takeExactly(t *testing.T, n int) []Span {
	t.Helper()
	spans := s.take()
	if len(spans) != n {
		t.Fatalf("got %d spans, want %d: %+v", len(spans), n, spans)
	}
	return spans
}

func spanAttribute(s Span, key string) string {
	for _, a := range s.Attributes {
		if a.Key == key {
			return a.Value.String()
		}
	}
	return ""
}

// checkSpan checks the attributes of s against "key=value" pairs. The special keys "name" and
// "error" refer to the span's name and error.
func checkSpan(t *testing.T, s Span, pairs ...string) {
	t.Helper()
	for _, pair := range pairs {
		key, want, _ := strings.Cut(pair, "=")
		got, isField := map[string]string{"name": s.Name, "error": s.Error}[key]
		if !isField {
			got = spanAttribute(s, key)
		}
		if got != want {
			t.Errorf("%s is %q, want %q, in %+v", key, got, want, s)
		}
	}
}

func traceparentOf(s Span) string { return fmt.Sprintf("00-%x-%x-01", s.TraceID, s.ID) }

func receivedHeader(r reply, name string) string {
	return strings.Join(echoedHeader(r.body, name), ",")
}

// TestTracingThroughAgents tests every combination of tracing settings at the client, the front and
// the member's agent.
func TestTracingThroughAgents(t *testing.T) {
	const off, direct = -1.0, -2.0 // special sampling ratios: tracing is off; the member has no agent
	for _, frontRatio := range []float64{off, 0, 1} {
		for _, memberRatio := range []float64{direct, off, 0, 1} {
			for _, trusted := range []bool{false, true} {
				t.Run(fmt.Sprint(frontRatio, memberRatio, trusted), func(t *testing.T) {
					inLab(t, func(t *testing.T, l *lab) {
						var front, member spanLog
						l.addNode("front", frontAddr)
						l.serve(tracedOrigin, http.HandlerFunc(echo))
						if memberRatio == direct {
							l.addPhysical("web", "www1", "http://"+tracedOrigin)
						} else {
							l.addNode("www1", "10.0.0.2:80", "web")
							site := &Settings{Origins: []*Origin{newTestOrigin("web", tracedOrigin)}}
							if memberRatio != off {
								member.enable(site, memberRatio)
							}
							l.serveAgent("www1", "10.0.0.2:80", site)
						}
						site := l.webSite()
						if trusted {
							site.Trusted = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}
						}
						if frontRatio != off {
							front.enable(site, frontRatio)
						}
						l.serveAgent("front", frontAddr, site)

						for _, flags := range []string{"absent", "00", "01", "invalid"} {
							sent, hasParent := callerPrefix+flags, len(flags) == 2
							lines := []string{"Tracestate: a=1", "Backhand-Trace: 1 forged", "Traceparent: " + sent}
							if flags == "absent" {
								sent, lines = "", lines[:2]
							}
							res := l.get("/", lines...)
							got, state := receivedHeader(res, "Traceparent"), receivedHeader(res, "Tracestate")
							spans := append(front.take(), member.take()...)
							if receivedHeader(res, headerTrace) != "" {
								t.Errorf("%s: the application received %s", flags, headerTrace)
							}
							if frontRatio == off && memberRatio < 0 {
								if got != sent || state != "a=1" || l.outcome().TraceID != "" {
									t.Errorf("%s: without tracing, got %q and %q", flags, got, state)
								}
								continue
							}
							sampled := frontRatio == 1 || (frontRatio == off && memberRatio == 1)
							if frontRatio != off && trusted && hasParent {
								sampled = flags == "01"
							}
							p, ok := tracecontext.Parse([]byte(got))
							id := fmt.Sprintf("%x", p.TraceID)
							if !ok || p.Sampled != sampled || (id == callerTrace) != hasParent || (state != "") != hasParent {
								t.Fatalf("%s: got %q and %q, want sampled=%v", flags, got, state, sampled)
							}
							if hasParent && sampled != (flags == "01") && strings.Contains(got, callerSpan) {
								t.Errorf("%s: %q has a new flag but the old parent ID", flags, got)
							}
							if logged := l.outcome().TraceID; frontRatio != off && logged != id {
								t.Errorf("%s: logged trace %q, want %q", flags, logged, id)
							}
							want := 0
							for _, ratio := range []float64{frontRatio, memberRatio} {
								if sampled && ratio >= 0 {
									want += 2
								}
							}
							if len(spans) != want {
								t.Fatalf("%s: got %d spans, want %d", flags, len(spans), want)
							}
							if sampled {
								checkSpanChain(t, spans, hasParent, p)
							}
						}
					})
				})
			}
		}
	}
}

// checkSpanChain checks that the spans form an unbroken chain of parents and children from the
// client to the application.
func checkSpanChain(t *testing.T, spans []Span, hasCaller bool, application tracecontext.Parent) {
	t.Helper()
	var parent tracecontext.Parent
	if hasCaller {
		parent, _ = tracecontext.Parse([]byte(callerPrefix + "01"))
	}
	for i, s := range spans {
		if s.ParentID != parent.SpanID || s.TraceID != application.TraceID || s.IsAttempt != (i%2 == 1) ||
			s.Name != spans[0].Name || strings.Contains(s.Name, "forged") {
			t.Errorf("span %d does not follow %x: %+v", i, parent.SpanID, s)
		}
		parent.SpanID = s.ID
	}
	if application.SpanID != parent.SpanID {
		t.Errorf("the application's parent is %x, want %x", application.SpanID, parent.SpanID)
	}
}

// tracedFront starts a front that samples all requests.
func (l *lab) tracedFront(site *Settings) *spanLog {
	log := new(spanLog)
	l.addNode("front", frontAddr)
	l.serveAgent("front", frontAddr, log.enable(site, 1))
	return log
}

func (l *lab) addEchoMember() {
	l.addPhysical("web", "ok", "http://"+tracedOrigin)
	l.serve(tracedOrigin, http.HandlerFunc(echo))
}

func TestTracingRetries(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addEchoMember()
		l.addPhysical("web", "dead", "http://"+deadAddr)
		l.addPhysical("web", "busy", "http://10.0.1.1:80")
		l.serve("10.0.1.1:80", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) }))
		log := l.tracedFront(&Settings{Routes: l.routes(route.Route{
			Path: "/shop", Farm: "web", Chain: l.chain("order dead busy ok"), RetryOn: []int{503},
		})})
		res := l.get("/shop/7;jsessionid=secret?token=secret", "Authorization: Bearer secret", "Cookie: a=secret")
		spans := log.takeExactly(t, 4)
		checkSpan(t, spans[0], "name=GET /shop", "error=", "url.path=/shop/7", "http.response.status_code=200")
		checkSpan(t, spans[1], "backhand.member=dead", "error=connect", "backhand.retry.reason=")
		checkSpan(t, spans[2], "backhand.member=busy", "error=503", "backhand.retry.reason=connect")
		checkSpan(t, spans[3], "backhand.member=ok", "error=", "backhand.retry.reason=503")
		if got := receivedHeader(res, "Traceparent"); got != traceparentOf(spans[3]) {
			t.Errorf("the application received %q, want the last attempt", got)
		}
		if text := fmt.Sprint(spans); strings.Contains(text, "secret") {
			t.Errorf("the spans contain credentials: %s", text)
		}
		l.send(rawRequest("FROB", "/shop/"+strings.Repeat("x", 2000)))
		if s := log.take()[0]; s.Name != "HTTP /shop" || len(spanAttribute(s, "url.path")) != maxAttributeLen {
			t.Errorf("a client controls the name or size of %+v", s)
		}
	})
}

func TestTracingFallbackURL(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve("10.0.1.1:80", http.HandlerFunc(echo))
		log := l.tracedFront(l.webSite())
		l.setView("front", []node.FarmInfo{farmInfo("web", node.Standing{}, "", "http://10.0.1.1/sorry?key=secret")}, nil)
		l.get("/")
		checkSpan(t, log.takeExactly(t, 2)[1], "backhand.fallback=forward", "backhand.member=http://10.0.1.1/sorry")
	})
}

func TestTracingHedge(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		var log spanLog
		members := l.startPacedFarm(2, false, log.enable(l.hedgedSite("order m0 m1"), 1))
		l.fillHedgeBudget(2)
		log.take()
		members[0].configure(forEver, 200)
		l.get("/")
		spans := log.takeExactly(t, 3)
		checkSpan(t, spans[1], "backhand.member=m0", "backhand.canceled=true", "error=")
		checkSpan(t, spans[2], "backhand.member=m1", "backhand.retry.reason=hedge", "http.response.status_code=200")
		if !spans[2].Start.Before(spans[1].End) || spans[2].End != spans[0].End {
			t.Errorf("the attempts must overlap: %+v", spans)
		}
	})
}

func TestTracingForwardAuth(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addEchoMember()
		auth := l.addAuthService()
		log := l.tracedFront(&Settings{Routes: l.routes(route.Route{
			Farm: "web", Chain: l.chain(), ForwardAuth: l.forwardAuth(),
		})})
		l.get("/", "Cookie: session=ann", "Traceparent: "+callerPrefix+"01")
		spans := log.takeExactly(t, 3)
		checkSpan(t, spans[1], "name=GET forward_auth", "backhand.farm=auth", "http.response.status_code=202")
		checkSpan(t, spans[2], "backhand.member=ok", "backhand.retry.reason=")
		if got := auth.takeRequests()[0].Header["Traceparent"]; !slices.Equal(got, []string{traceparentOf(spans[1])}) {
			t.Errorf("the service received %q", got)
		}
		l.get("/")
		checkSpan(t, log.takeExactly(t, 2)[0], "http.response.status_code=401", "error=")
	})
}

func TestTracingEndsTunnelSpanAtHandshake(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "ws", "http://"+tracedOrigin)
		l.serveConns(tracedOrigin, upperCaseTunnel("WebSocket"))
		log := l.tracedFront(l.webSite())
		c := l.conn(clientAddr, frontAddr)
		write(t, c, webSocketRequest)
		r := bufio.NewReader(c)
		if _, err := http.ReadResponse(r, nil); err != nil {
			t.Fatal(err)
		}
		readLine(t, r, "hello")
		for _, s := range log.takeExactly(t, 2) {
			checkSpan(t, s, "http.response.status_code=101", "error=")
		}
		_ = c.Close()
		log.takeExactly(t, 0)
		if l.outcome().TraceID == "" {
			t.Error("the tunnel is logged without its trace")
		}
	})
}

func TestTracingErrorsAfterStatus200(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "m", "http://"+tracedOrigin)
		l.serve(tracedOrigin, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Trailer", "Grpc-Status")
			w.(http.Flusher).Flush()
			if r.URL.Path == "/abort" {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Grpc-Status", "13")
		}))
		log := l.tracedFront(l.webSite())
		l.get("/pkg.Service/Method", "Content-Type: application/grpc", "TE: trailers")
		spans := log.takeExactly(t, 2)
		checkSpan(t, spans[0], "error=grpc_error", "rpc.system.name=grpc")
		checkSpan(t, spans[1], "error=grpc_error")
		l.get("/abort")
		for _, s := range log.takeExactly(t, 2) {
			checkSpan(t, s, "error="+l.outcome().Reason, "http.response.status_code=200")
		}
	})
}

func TestTracingConnectionQueue(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		var log spanLog
		site := log.enable(l.webSite(), 1)
		site.Physicals = map[string]ConnSettings{"web": {Conns: 1}}
		l.startPacedFarm(1, false, site)
		l.sendAtRate(2, 100*time.Millisecond, "/takes/300ms")
		spans := log.takeExactly(t, 4)
		slices.SortFunc(spans, func(a, b Span) int { return a.Start.Compare(b.Start) })
		last := slices.IndexFunc(spans[2:], func(s Span) bool { return s.IsAttempt }) + 2
		checkSpan(t, spans[last], "backhand.queue.connection_ms=200")
	})
}

func TestTracingOverloadQueue(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		own := newTestOrigin("web", tracedOrigin)
		own.Meter.Configure(admit.MeterOptions{Slots: 2, Protect: true}, time.Now())
		workers := make(chan struct{}, 2)
		l.serve(tracedOrigin, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			workers <- struct{}{}
			time.Sleep(100 * time.Millisecond)
			<-workers
		}))
		log := l.tracedFront(&Settings{Origins: []*Origin{own}})
		l.sendAtRate(150, 101*time.Millisecond, "/")
		isQueued := func(s Span) bool { return s.IsAttempt && spanAttribute(s, "backhand.queue.overload_ms") != "0" }
		if slices.ContainsFunc(log.take(), isQueued) {
			t.Error("a request was queued at an idle origin")
		}
		l.sendAtRate(200, 21*time.Millisecond, "/")
		if !slices.ContainsFunc(log.take(), isQueued) {
			t.Error("no span shows the overload queue")
		}
	})
}

func TestTracingHold(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "ok", "http://"+tracedOrigin)
		log := l.tracedFront(&Settings{Routes: l.routes(route.Route{Farm: "web", Chain: l.chain(), Hold: 5 * time.Minute})})
		time.AfterFunc(4*time.Minute, func() { l.serve(tracedOrigin, http.HandlerFunc(echo)) })
		res := l.get("/")
		spans := log.takeExactly(t, 1+maxAttemptSpans)
		checkSpan(t, spans[0], "error=", "backhand.queue.hold_ms="+millisAttr("", l.outcome().Held).Value.String())
		if got := receivedHeader(res, "Traceparent"); got != traceparentOf(spans[maxAttemptSpans]) {
			t.Errorf("the application received %q, want the last attempt", got)
		}
	})
}

func TestTracingSkipsOwnRequests(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		var member spanLog
		l.addNode("www1", "10.0.0.2:80", "web")
		l.serve(tracedOrigin, http.HandlerFunc(echo))
		site := l.webSite()
		site.StatusPath, site.Status = "/backhand/", respondWithName("status")
		front := l.tracedFront(site)
		l.serveAgent("www1", "10.0.0.2:80", member.enable(&Settings{Origins: []*Origin{newTestOrigin("web", tracedOrigin)}}, 1))
		l.get("/backhand/ready", "Traceparent: "+callerPrefix+"01")
		l.get("/", "User-Agent: "+checkUserAgent)
		if err := l.handler["front"].Probe(t.Context(), l.snapshot("front").Farm("web").Candidates[0]); err != nil {
			t.Fatal(err)
		}
		front.takeExactly(t, 0)
		member.takeExactly(t, 0)
	})
}

func TestRouteRemovesTraceparentBehindHop(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("www1", "10.0.0.2:80", "web")
		l.serve(tracedOrigin, http.HandlerFunc(echo))
		l.tracedFront(&Settings{Routes: l.routes(route.Route{
			Farm: "web", Chain: l.chain(), RequestFields: []route.Field{{Name: "traceparent"}},
		})})
		l.serveAgent("www1", "10.0.0.2:80", new(spanLog).enable(&Settings{Origins: []*Origin{newTestOrigin("web", tracedOrigin)}}, 1))
		if res := l.get("/"); res.StatusCode != 200 || receivedHeader(res, "Traceparent") != "" {
			t.Errorf("got %d %q", res.StatusCode, res.body)
		}
	})
}

func TestUnsampledRequestAllocatesNothing(t *testing.T) {
	member := listenLoopback(t, func(c net.Conn) {
		response := []byte("HTTP/1.1 200 OK\r\nContent-Length: 1024\r\n\r\n" + strings.Repeat("x", 1024))
		for buf := make([]byte, 8<<10); ; {
			if _, err := c.Read(buf); err != nil {
				return
			}
			_, _ = c.Write(response)
		}
	})
	routes, err := NewRoutes([]route.Route{{Farm: "web", Chain: emptyChain(t)}})
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet(), Physicals: []node.Physical{
		{Farm: "web", Name: "p", URL: mustURL("http://" + member.Addr().String())},
	}})
	h := New(Config{Snapshot: func() *node.Snapshot { return snap }}, new(spanLog).enable(&Settings{Routes: routes}, 0))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := h.NewServer(ServerConfig{})
	var wg sync.WaitGroup
	wg.Go(func() { _ = srv.Serve(ln) })
	t.Cleanup(func() { _ = srv.Close(); wg.Wait(); h.pools.CloseIdle() })

	p := newBenchClient(t, ln.Addr().String())
	info, _ := debug.ReadBuildInfo() // with -race, sync.Pool drops items at random
	race := slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	for _, lines := range []string{"", "Traceparent: " + callerPrefix + "01\r\nTracestate: a=1\r\n"} {
		p.request = []byte(strings.TrimSuffix(plainGET, "\r\n") + lines + "\r\n")
		if n := testing.AllocsPerRun(200, func() { p.get(t) }); n != 0 && !race {
			t.Errorf("with %q, a request allocates %v times", lines, n)
		}
	}
}

func TestSecondPassKeepsSamplingDecision(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addEchoMember()
		l.serveAgent("front", frontAddr, new(spanLog).enable(l.webSite(), 0.5))
		seen := map[string]bool{}
		for range 40 {
			first := receivedHeader(l.get("/"), "Traceparent")
			second := receivedHeader(l.get("/", "Traceparent: "+first), "Traceparent")
			seen[first[len(callerPrefix):]+" "+second[len(callerPrefix):]] = true
		}
		if len(seen) != 2 || !seen["00 00"] || !seen["01 01"] {
			t.Errorf("pairs of flags: %v", seen)
		}
	})
}

func TestHTTPRouteIsPath(t *testing.T) {
	for _, tt := range []struct {
		route route.Route
		want  string
	}{
		{route.Route{Name: "store", Path: "/shop"}, "/shop"},
		{route.Route{Host: []string{"example.com"}}, "/"},
		{route.Route{Path: "/shop", Files: []string{"*.php"}}, "/shop"},
		{route.Route{Name: "moved", Path: "/shop", Redirect: "/store"}, "/shop"},
		{route.Route{PathRegex: "^/shop/.*"}, ""},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addEchoMember()
			if tt.route.Redirect == "" {
				tt.route.Farm, tt.route.Chain = "web", l.chain()
			}
			log := l.tracedFront(&Settings{Routes: l.routes(tt.route)})
			l.get("/shop/a.php")
			checkSpan(t, log.take()[0], "http.route="+tt.want, "backhand.route="+tt.route.Label())
		})
	}
}

// Only the front knows the secret, but the spans of the member's agent must not have it either.
func TestSpansHideSecrets(t *testing.T) {
	const secret = "s3cr3t-of-the-site"
	inLab(t, func(t *testing.T, l *lab) {
		var log spanLog
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.serve(tracedOrigin, http.HandlerFunc(echo))
		l.serveAgent("www1", "10.0.0.2:80", log.enable(&Settings{Origins: []*Origin{newTestOrigin("web", tracedOrigin)}}, 1))
		site := log.enable(&Settings{Routes: l.routes(
			route.Route{Path: "/" + secret, Farm: "web", Chain: l.chain()},
			route.Route{Path: "/hook", To: "/" + secret, Farm: "web", Chain: l.chain()},
			route.Route{Farm: "web", Chain: l.chain()},
		)}, 1)
		site.Tracing.Hide = strings.NewReplacer(secret, "${TOKEN}", "10.0.0.2:80", "${AT}").Replace
		l.serveAgent("front", frontAddr, site)
		for _, path := range []string{"/" + secret, "/hook", "/" + strings.Repeat("x", maxAttributeLen-10) + secret} {
			l.get(path)
			if text := fmt.Sprint(log.takeExactly(t, 4)); strings.Contains(text, "s3cr3t") || strings.Contains(text, "10.0.0.2") {
				t.Errorf("%s: %s", path, text)
			}
		}
		l.get("/public")
		if text := fmt.Sprint(log.take()); strings.Count(text, "url.path=/public") != 2 {
			t.Errorf("both agents must report a public path: %s", text)
		}
	})
}
