package proxy

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLocalHandlerPanic(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		late := false
		st.handlePages(func(w http.ResponseWriter, _ *http.Request) {
			if late {
				_, _ = io.WriteString(w, "half")
				_ = http.NewResponseController(w).Flush()
			}
			panic("oops")
		})
		tr := st.h2cClient()
		if res, body := st.do(tr, newRequest(t, "GET", "/status/", nil)); res.StatusCode != 500 || strings.Contains(body, "oops") {
			t.Errorf("got %d, %q", res.StatusCode, body)
		}
		late = true
		res, err := tr.RoundTrip(newRequest(t, "GET", "/status/", nil))
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if b, err := io.ReadAll(res.Body); err == nil {
			t.Errorf("a page that broke off reads as complete: %q", b)
		}
		synctest.Wait()
		if n := st.s.Stats().Panics; n != 2 || !strings.Contains(st.log.String(), "oops") {
			t.Errorf("%d panics are counted; the log has:\n%s", n, st.log.String())
		}
	})
}

func TestShutdownDoesNotWaitForLocalHandlers(t *testing.T) {
	for _, proto := range []*http.Protocols{onlyHTTP1, onlyH2C} {
		t.Run(proto.String(), func(t *testing.T) {
			withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
				st.handlePages(func(w http.ResponseWriter, r *http.Request) {
					_ = http.NewResponseController(w).Flush()
					<-r.Context().Done() // blocks like the live status page
				})
				tr := st.h2cClient()
				tr.Protocols = proto
				res, err := tr.RoundTrip(newRequest(t, "GET", "/status/live", nil))
				if err != nil {
					t.Fatal(err)
				}
				defer res.Body.Close()
				begun := time.Now()
				if err := st.s.Shutdown(t.Context()); err != nil || time.Since(begun) > 2*time.Second {
					t.Errorf("Shutdown: %v after %v", err, time.Since(begun))
				}
				if err := st.s.Close(); err != nil {
					t.Error(err)
				}
				if _, err := res.Body.Read(make([]byte, 1)); err == nil {
					t.Error("Close does not cut the page off")
				}
			})
		})
	}
}

func TestPageOverHTTP1ReadsItsBodyAndIsTheLastRequest(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		st.handlePages(func(w http.ResponseWriter, r *http.Request) {
			b, err := io.ReadAll(r.Body)
			fmt.Fprintf(w, "status: %q, %v, minor %d", b, err, r.ProtoMinor)
		})
		const get, chunked = "GET /status/ HTTP/1.1\nHost: x\n", "Transfer-Encoding: chunked\n\n"
		for _, tc := range [][2]string{
			{get + "\n" + get + "\n", `"", <nil>, minor 1`},
			{get + "Connection: upgrade\nUpgrade: websocket\n\n", `"", <nil>, minor 1`},
			{"GET /status/ HTTP/1.0\n\n", `"", <nil>, minor 0`},
			{get + "Content-Length: 5\n\nhello", `"hello", <nil>, minor 1`},
			{get + "Content-Length: 5\n\nhe", `"he", read pipe: i/o timeout, minor 1`},
			{get + chunked + "5\nhello\n0\n\n", `"hello", <nil>, minor 1`},
			{get + chunked + "zz\nhello\n0\n\n", `"", chunk_size: A chunk size is not a hexadecimal number., minor 1`},
			{get + chunked + "0\nA: b\n\n", `"", <nil>, minor 1`},
		} {
			c := st.dial(clientAddr, "")
			if got := c.roundTrip(tc[0]); got != "200 status: "+tc[1]+" close" || !c.isClosed() {
				t.Errorf("%q got %q, want %q; closed: %v", tc[0], got, tc[1], c.isClosed())
			}
		}
	})
}

// A local handler gives the same response as under net/http's server, in both HTTP versions.
func TestLocalHandlersBehaveAsInNetHTTP(t *testing.T) {
	for what, page := range map[string]http.HandlerFunc{
		"nothing":    func(http.ResponseWriter, *http.Request) {},
		"HTML":       respondWithName("<html>hello"),
		"much":       respondWithName(strings.Repeat("x", 200<<10)),
		"an error":   http.NotFound,
		"in parts":   func(w http.ResponseWriter, _ *http.Request) { writeAndFlush(w, "a"); writeAndFlush(w, "b") },
		"no content": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204); fmt.Fprint(w, "x") },
		"a file": func(w http.ResponseWriter, r *http.Request) {
			http.ServeContent(w, r, "a.css", time.Now(), strings.NewReader(strings.Repeat("x", 9000)))
		},
		"headers set too late": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(103)
			w.WriteHeader(201)
			w.Header().Set("X-Late", "1")
		},
		"a body shorter than Content-Length": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "5")
			writeAndFlush(w, "a")
		},
		"trailers": func(w http.ResponseWriter, r *http.Request) {
			if r.Method != "HEAD" {
				w.Header().Set("Trailer", "X-A")
				fmt.Fprint(w, "a")
				w.Header().Set("X-A", "1")
				w.Header().Set(http.TrailerPrefix+"X-B", "2")
			}
		},
		"the request": func(w http.ResponseWriter, r *http.Request) {
			b, err := io.ReadAll(r.Body)
			fmt.Fprintln(w, r.Method, r.Host, r.URL, r.RequestURI, r.Header["X-A"], r.ContentLength, string(b), err)
		},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve(localOriginAddr, page)
			l.serveAgent("front", frontAddr, &Settings{StatusPath: "/status/", Status: page})
			ask := func(addr string, protocols *http.Protocols, method, body string) string {
				tr := l.transport(addr, protocols)
				tr.ExpectContinueTimeout = time.Hour // a timeout would show in Date
				req := newRequest(t, method, "/status/a%20b?c", strings.NewReader(body))
				req.Header = http.Header{"X-A": {"1", "2"}}
				if what == "the request" {
					req.Header.Set("Expect", "100-continue")
				}
				res, got := fetch(tr, req)
				got, _, broken := strings.Cut(got, ", then ")
				return fmt.Sprint(res.StatusCode, res.Header, res.Trailer, broken, got)
			}
			for method, body := range map[string]string{"GET": "", "HEAD": "", "POST": "hello"} {
				want := ask(localOriginAddr, onlyHTTP1, method, body)
				for _, protocols := range []*http.Protocols{onlyHTTP1, onlyH2C} {
					if got := ask(frontAddr, protocols, method, body); got != want {
						t.Errorf("%s, %s, %v:\n%.300s, want\n%.300s", what, method, protocols, got, want)
					}
				}
			}
		})
	}
}

func TestLocalHandlerMayHijackHTTP1(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		st.handlePages(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery == "head" {
				w.Header().Set("Upgrade", "echo")
				w.WriteHeader(http.StatusSwitchingProtocols)
			}
			c, rw, err := http.NewResponseController(w).Hijack()
			if err != nil {
				fmt.Fprint(w, err)
				return
			}
			go func() { // outlives the handler
				defer c.Close()
				_, _ = io.CopyN(c, rw, int64(len("early, late")))
			}()
		})
		for _, query := range []string{"", "head"} {
			c := st.dial(clientAddr, "GET /status/?"+query+" HTTP/1.1\nHost: x\n\nearly, ")
			time.AfterFunc(time.Hour, func() { c.send("late") })
			if query == "head" {
				if res, err := http.ReadResponse(c.r, nil); err != nil || res.StatusCode != 101 || res.Header.Get("Upgrade") != "echo" {
					t.Errorf("got %+v, %v", res, err)
				}
			}
			if got, err := io.ReadAll(c.r); string(got) != "early, late" {
				t.Errorf("%q, %v", got, err)
			}
		}
		if _, got := st.do(st.h2cClient(), newRequest(t, "GET", "/status/", nil)); got != http.ErrNotSupported.Error() {
			t.Errorf("over HTTP/2: %q", got)
		}
	})
}
