package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"backhand/proxy/internal/hop"

	"backhand/proxy/h1"
)

const behindAddr = "10.0.0.2:80"

// overHop runs a front that hands all to another agent, whose origin is at that URL.
func (l *lab) overHop(url string) {
	l.addNode("front", frontAddr)
	l.addNode("www", behindAddr, "web")
	o := origin("web", ownAddr)
	o.URL = mustURL(url)
	l.agent("www", behindAddr, &Site{Origins: []*Origin{o}})
	l.agent("front", frontAddr, l.toWeb())
}

func TestWhatAgentsAddDoesNotCount(t *testing.T) {
	// Each fills a head that has one field up to the limit, and so much beyond.
	for name, fill := range map[string]func(head string, beyond int) string{
		"fields": func(head string, beyond int) string {
			return head + strings.Repeat("A: b\n", h1.DefaultFields-1+beyond) + "\n"
		},
		"bytes": func(head string, beyond int) string {
			return head + "A: " + strings.Repeat("b", h1.DefaultHead-len(head)-len("\r\rA: \r\n\r\n")+beyond) + "\n\n"
		},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.rawMember(ownAddr, func(_ int, c net.Conn, r *bufio.Reader) {
				for req, err := http.ReadRequest(r); err == nil; req, err = http.ReadRequest(r) {
					_, _ = io.WriteString(c, strings.ReplaceAll(fill("HTTP/1.1 200 OK\nContent-Length: 0\n", len(req.URL.RawQuery)), "\n", "\r\n"))
				}
			})
			l.overHop("http://" + ownAddr)
			const get = "GET / HTTP/1.1\nHost: x\n"
			said := hop.Info{Sender: idOf("front"), Farm: "web", Client: netip.MustParseAddr(clientAddr), Proto: "http"}
			asHop := get + hop.HeaderHop + ": " + string(said.Append(nil)) + "\n"
			for _, tc := range []struct {
				what, to, from, request string
				status                  int
			}{
				{"request and response at the limit", frontAddr, clientAddr, fill(get, 0), 200},
				{"a request beyond it", frontAddr, clientAddr, fill(get, 1), 431},
				{"a stranger in the accepted network who claims a hop", behindAddr, "10.0.0.99", fill(asHop, 1), 431},
				{"a client on a node's host", behindAddr, "10.0.0.1", fill(get, 1), 431},
				{"a hop beyond the room", behindAddr, "10.0.0.1", fill(asHop, hop.ExtraHeaderBytes+1), 431},
				{"a response beyond the limit", frontAddr, clientAddr, request("GET", "/?1"), 502},
			} {
				if r := l.sendTo(tc.to, tc.from, tc.request); r.StatusCode != tc.status {
					t.Errorf("%s, %s: %d %q, want %d", name, tc.what, r.StatusCode, r.body, tc.status)
				}
			}
		})
	}
}
