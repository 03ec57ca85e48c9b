package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

// HTTP/1.1 and HTTP/2 clients receive the complete response through one or two agents: all headers,
// the length if declared, interim responses and trailers. The proxy adds Date and Via.
func TestResponsesReachClientsComplete(t *testing.T) {
	for _, tc := range []struct {
		what, method string
		answer       []string // header lines and the body
		want         string   // expected output of the function summary
	}{
		{"an ordinary page", "GET", []string{
			"HTTP/1.1 200 OK", "Server: x", "Link: </a>", "Link: </b>", "Set-Cookie: a=1", "Set-Cookie: b=2", "X-Empty:", "Age: 3", "ETag: \"1\"",
			"Vary: A", "vary: B", "Alt-Svc: clear", "Content-Type: text/html", "Content-Length: 2", "", "hi",
		}, `200 length 2 "hi" map[Age:[3] Alt-Svc:[clear] Content-Length:[2] Content-Type:[text/html] Etag:["1"] Link:[</a> </b>] Server:[x] Set-Cookie:[a=1 b=2] Vary:[A B] X-Empty:[]]`},
		{"a page without a type", "GET", []string{"HTTP/1.1 200 OK", "Content-Length: 6", "", "<html>"}, `200 length 6 "<html>" map[Content-Length:[6]]`},
		{"trailers, announced and not", "GET", []string{
			"HTTP/1.1 200 OK", "Trailer: X-Sum", "Transfer-Encoding: chunked", "", "2", "hi", "0", "X-Sum: 5", "Server-Timing: a;dur=1", "Server-Timing: b;dur=2", "", "",
		}, `200 length -1 "hi" map[] trailers map[Server-Timing:[a;dur=1 b;dur=2] X-Sum:[5]]`},
		{
			"trailers after an empty body", "GET",
			[]string{"HTTP/1.1 200 OK", "Transfer-Encoding: chunked", "", "0", "X-Sum: 0", "", ""},
			`200 length -1 "" map[] trailers map[X-Sum:[0]]`,
		},
		{
			"the answer to HEAD", "HEAD",
			[]string{"HTTP/1.1 200 OK", "Content-Type: a/b", "Content-Length: 15", "", ""},
			`200 length 15 "" map[Content-Length:[15] Content-Type:[a/b]]`,
		},
		{"nothing", "DELETE", []string{"HTTP/1.1 204 No Content", "X-A: 1", "", ""}, `204 length 0 "" map[X-A:[1]]`},
		{
			"a page that has not changed", "HEAD",
			[]string{"HTTP/1.1 304 Not Modified", "ETag: \"a\"", "Content-Length: 15", "", ""},
			`304 length 15 "" map[Content-Length:[15] Etag:["a"]]`,
		},
		{"interim responses", "GET", []string{
			"HTTP/1.1 103 Early Hints", "Link: </a>", "Link: </b>", "", "HTTP/1.1 102 Processing", "", "HTTP/1.1 200 OK", "Content-Length: 0", "", "",
		}, `103 map[Link:[</a> </b>]] 102 map[] 200 length 0 "" map[Content-Length:[0]]`},
	} {
		t.Run(tc.what, func(t *testing.T) {
			for _, agents := range []int{1, 2} {
				for name, protocols := range map[string]*http.Protocols{"HTTP/1.1": onlyHTTP1, "HTTP/2": onlyH2C} {
					t.Run(fmt.Sprint(name, " over ", agents), func(t *testing.T) {
						inLab(t, func(t *testing.T, l *lab) {
							l.serveConns(localOriginAddr, func(_ int, c net.Conn, r *bufio.Reader) {
								if _, err := http.ReadRequest(r); err == nil {
									// The acknowledgment of SETTINGS could send the headers before their END_STREAM.
									time.Sleep(time.Millisecond)
									_, _ = io.WriteString(c, strings.Join(tc.answer, "\r\n"))
								}
								_, _ = r.ReadByte()
							})
							l.startAgentChain(agents)
							tr := l.h2cClient()
							tr.Protocols = protocols
							if got := fetchSummary(t, tr, newRequest(t, tc.method, "/", nil)); got != tc.want {
								t.Error(cmp.Diff(tc.want, got))
							}
							synctest.Wait()
						})
					})
				}
			}
		})
	}
}

// startAgentChain starts one or two agents in front of the server at localOriginAddr.
func (l *lab) startAgentChain(agents int) {
	site := &Settings{Origins: []*Origin{newTestOrigin("web", localOriginAddr)}}
	if agents == 2 {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.serveAgent("www1", "10.0.0.2:80", site)
		site = l.webSite("order www1")
	}
	l.serveAgent("front", frontAddr, site)
}

// fetchSummary sends req and formats the response as text. It checks that the Date and Via
// headers are present, but leaves them out of the text.
func fetchSummary(t *testing.T, tr *http.Transport, req *http.Request) string {
	var b strings.Builder
	req = req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
			fmt.Fprint(&b, code, " ", h, " ")
			return nil
		},
	}))
	res, body := fetch(tr, req)
	if len(res.Header["Date"]) != 1 || len(res.Header["Via"]) == 0 {
		t.Errorf("Date %q, Via %q", res.Header["Date"], res.Header["Via"])
	}
	delete(res.Header, "Date")
	delete(res.Header, "Via")
	fmt.Fprintf(&b, "%d length %d %q %v", res.StatusCode, res.ContentLength, body, res.Header)
	if len(res.Trailer) > 0 {
		fmt.Fprint(&b, " trailers ", res.Trailer)
	}
	return b.String()
}

// A response may take hours, so a request must release its reference to the large cluster snapshot
// once its member is chosen.
func TestALongResponseHoldsNoSnapshot(t *testing.T) {
	for _, row := range []struct {
		name    string
		status  int
		retryOn []int
	}{
		{"from the first member", 200, nil},
		{"after a failed search for a retry", 503, []int{503}},
	} {
		t.Run(row.name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				goOn := make(chan struct{})
				l.serve("127.0.0.1:8081", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					w.WriteHeader(row.status)
					w.Write([]byte("first"))
					_ = http.NewResponseController(w).Flush()
					<-goOn
				}))
				l.addPhysical("web", "p", "http://127.0.0.1:8081")
				l.addPhysical("web", "q", "http://127.0.0.1:8082")
				h := l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route.Route{
					Path: "/", Farm: "web", Chain: l.chain("order p"), RetryOn: row.retryOn,
				})})
				farm, other := weak.Make(h.cfg.Snapshot().Farm("web")), weak.Make(findMember(h, "q"))
				c := l.conn(clientAddr, frontAddr)
				if _, err := c.Write([]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				l.setView("front", nil, nil) // replaces the snapshot
				runtime.GC()
				runtime.GC() // pooled objects need a second collection
				if farm.Value() != nil || other.Value() != nil {
					t.Error("the farm or an unchosen member is retained during the response")
				}
				close(goOn)
			})
		})
	}
}

func findMember(h *Proxy, name string) *node.Physical {
	for _, m := range h.cfg.Snapshot().Farm("web").Members {
		if m.Name == name {
			return m.Physical
		}
	}
	return nil
}
