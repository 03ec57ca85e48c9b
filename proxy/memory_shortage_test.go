package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/finding"
	"backhand/proxy/route"
)

func connLimitFindings(h *Proxy) (text string) {
	for _, f := range h.Findings() {
		if f.Kind == finding.Room.Name {
			text += f.Text
		}
	}
	return text
}

func TestShortagesOfMemoryAreReported(t *testing.T) {
	for want, exhaust := range map[string]func(h *Proxy){
		"uncompressed":           func(h *Proxy) { h.memory.Encoders.Reserve(1 << 20) },
		"authentication service": func(h *Proxy) { h.memory.Replies.Reserve(1 << 20) },
		"rate limit": func(h *Proxy) {
			l, client := h.rates.NewLimiter("", time.Hour, 1), netip.MustParseAddr("10.0.0.0")
			for range 5000 {
				client = client.Next()
				l.Take(client, time.Now())
			}
		},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			h := l.serveAgent("front", frontAddr, &Settings{})
			h.SetRoom(Room{Memory: 1 << 20})
			before := connLimitFindings(h)
			exhaust(h)
			during := connLimitFindings(h)
			time.Sleep(shortageFindingDuration)
			if after := connLimitFindings(h); before != "" || !strings.Contains(during, want) || after != "" {
				t.Errorf("got the findings %q, %q and %q, want only the second, about %q", before, during, after, want)
			}
		})
	}
}

func TestForwardAuthRepliesStayWithinTheirShare(t *testing.T) {
	inAuthLab(t, func(t *testing.T, l *lab, s *authService, h *Proxy) {
		h.SetRoom(Room{Memory: 64 << 20}) // enough for two long replies
		respond := func(status, size int) {
			s.respondWith(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Encoding", "br")
				w.Header().Set("WWW-Authenticate", "Bearer")
				w.WriteHeader(status)
				_, _ = w.Write(make([]byte, size))
			})
		}
		const long = 1 << 20
		respond(401, long)
		var stalled []io.Closer
		for range 2 {
			c := l.conn(clientAddr, frontAddr)
			fmt.Fprint(c, "GET /admin HTTP/1.1\r\nHost: a\r\n\r\n")
			if res, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || res.ContentLength != long {
				t.Fatalf("got %v, %v", res, err)
			}
			stalled = append(stalled, c)
		}
		respond(200, long)
		if r := l.get("/admin"); r.StatusCode != 200 || connLimitFindings(h) != "" {
			t.Errorf("an admitted request got %d, with the finding %q", r.StatusCode, connLimitFindings(h))
		}
		for size, want := range map[int]string{long: `401 0 "" Bearer`, freeReplySize: `401 16384 "br" Bearer`} {
			respond(401, size)
			r := l.get("/admin")
			got := fmt.Sprintf("%d %d %q %s", r.StatusCode, len(r.body), r.Header.Get("Content-Encoding"), r.Header.Get("WWW-Authenticate"))
			if got != want {
				t.Errorf("a reply of %d bytes: got %s, want %s", size, got, want)
			}
		}
		for _, c := range stalled {
			_ = c.Close()
		}
		respond(401, long+1) // fails after it has reserved memory
		synctest.Wait()
		l.get("/admin")
		synctest.Wait()
		if h.memory.Replies.Used() != 0 || connLimitFindings(h) == "" {
			t.Errorf("%d bytes are still reserved, and the finding is %q", h.memory.Replies.Used(), connLimitFindings(h))
		}
	})
}

func TestRoutesWithOneLabelKeepSeparateRatesAcrossReloads(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		once := route.Rules{Rate: route.Rate{Requests: 1, Per: time.Hour}}
		site := l.siteWithRoutes(route.Route{Farm: "web"},
			route.Route{When: `path == "/a"`, Rules: once}, route.Route{When: `path == "/b"`, Rules: once})
		h := l.startHopWithSite(site, echo)
		first := l.get("/a").StatusCode
		h.SetSite(site)
		if got := fmt.Sprint(first, l.get("/a").StatusCode, l.get("/b").StatusCode); got != "200 429 200" {
			t.Errorf("got %s, want 200 429 200", got)
		}
	})
}
