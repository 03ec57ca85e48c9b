//go:build long

package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// ntlmClient is a client that randomly authenticates, sends requests and reconnects. It must
// never be served as another user.
type ntlmClient struct {
	*testing.T
	addr  string
	user  string // "": it never logs in
	r     *rand.Rand
	known *atomic.Int64 // requests that were served as an authenticated user
}

func (g *ntlmClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		c, err := net.Dial("tcp", g.addr)
		if err != nil {
			g.Error(err)
			return
		}
		_ = c.SetDeadline(time.Now().Add(20 * time.Second))
		in, asked := bufio.NewReader(c), ""
		for ctx.Err() == nil && g.r.IntN(30) > 0 {
			fields := ""
			switch {
			case g.user == "" && g.r.IntN(4) == 0:
				fields = "Authorization: Negotiate YII=\r\n"
			case g.user == "":
			case asked != "":
				fields = "Authorization: NTLM " + g.user + "+" + asked + "\r\n"
			case g.r.IntN(4) == 0:
				fields = "Authorization: NTLM hello\r\n"
			}
			body := strings.Repeat("x", g.r.IntN(100))
			if _, err := fmt.Fprintf(c, "POST / HTTP/1.1\r\nHost: x\r\n%sContent-Length: %d\r\n\r\n%s", fields, len(body), body); err != nil {
				break
			}
			asked, err = g.readChallenge(in)
			if err != nil {
				break
			}
		}
		_ = c.Close()
	}
}

// readChallenge reads a response and returns its NTLM challenge, if any.
func (g *ntlmClient) readChallenge(in *bufio.Reader) (asked string, err error) {
	res, err := http.ReadResponse(in, nil)
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(res.Body) // a member may close the connection after the headers
	if err != nil {
		return "", err
	}
	if res.StatusCode == 200 {
		g.known.Add(1)
		if user, _, _ := strings.Cut(string(body), " at "); user != g.user {
			g.Errorf("%q was authenticated as %q", g.user, user)
		}
	}
	return strings.TrimPrefix(strings.TrimPrefix(last(res.Header["Www-Authenticate"]), "NTLM"), " "), nil
}

// No client may ever be served as another user. There are fewer member connections than clients, so
// connections are constantly taken away from the clients that logged in on them.
func TestConnAuthStress(t *testing.T) {
	skipUnlessFullSuite(t)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	var members []net.Addr
	for _, name := range []string{"p", "q"} {
		var conns atomic.Int64
		members = append(members, listenLoopback(t, func(c net.Conn) {
			n := int(conns.Add(1))
			if n%5 == 0 {
				time.AfterFunc(time.Duration(n%50)*time.Millisecond, func() { _ = c.Close() })
			}
			connAuthServer(name)(n, c, bufio.NewReader(c))
		}).Addr())
	}
	reach := ConnSettings{Conns: 6, Queue: 50 * time.Millisecond}
	h, addr := loopbackFront(t, ServerConfig{}, &Settings{Physicals: map[string]ConnSettings{"web": reach}}, members...)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	var known atomic.Int64
	var wg sync.WaitGroup
	for i := range 24 {
		g := &ntlmClient{T: t, addr: addr, r: rand.New(rand.NewPCG(seed, uint64(i))), known: &known}
		if i%3 != 0 {
			g.user = fmt.Sprintf("user%d", i)
		}
		wg.Go(func() { g.run(ctx) })
	}
	wg.Wait()
	if known.Load() == 0 {
		t.Error("no client could log in")
	}
	drained, stop := context.WithTimeout(context.Background(), 10*time.Second)
	defer stop()
	if err := h.Drain(drained); err != nil {
		t.Error(err)
	}
	checkNoLeaks(t, h)
}
