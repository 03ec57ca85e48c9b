package channel

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

// fakeKeyring is a fake key ring. Each element holds a key's number and a seed byte from which
// the key is derived. The first key is used for encryption.
type fakeKeyring [][2]byte

func (r fakeKeyring) Sealing() uint8 {
	if len(r) == 0 {
		return 0
	}
	return r[0][0]
}

func (r fakeKeyring) ChannelKey(id uint8) []byte {
	for _, k := range r {
		if k[0] == id {
			return bytes.Repeat(k[1:], 32)
		}
	}
	return nil
}

// agentPair holds two agents, of which one calls the other, and the messages between them.
type agentPair struct {
	from, to               *node.Node
	callerKeys, calleeKeys fakeKeyring
	kind, text             string
	caller, callee         *Channel
	editRequest            func(message []byte) []byte
	editResponse           func(answer *httptest.ResponseRecorder)

	messages, responses [][]byte
	handled             int
}

func newAgentPair(t testing.TB) *agentPair {
	p := &agentPair{
		from: &node.Node{ID: node.ID{1}, Name: "www1", Key: 1, Addr: netip.MustParseAddrPort("127.0.0.1:80")},
		to:   &node.Node{ID: node.ID{2}}, callerKeys: fakeKeyring{{1, 'a'}}, calleeKeys: fakeKeyring{{1, 'a'}}, kind: "echo", text: "confidential",
		editRequest: func(b []byte) []byte { return b }, editResponse: func(*httptest.ResponseRecorder) {},
	}
	p.caller = New(Config{Self: p.from.ID, Keys: func() Keys { return p.callerKeys }, Dial: func(ctx context.Context, to *node.Node) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", to.Addr.String())
	}})
	p.callee = New(Config{Self: p.to.ID, Keys: func() Keys { return p.calleeKeys }, Node: func(node.ID) *node.Node { return p.from }})
	echo := func(from *node.Node, in string) (string, error) { p.handled++; return from.Name + ": " + in, nil }
	Handle(p.callee, "echo", func(*node.Node) error { return nil }, echo)
	Handle(p.callee, "other", func(*node.Node) error { return errors.New("its file does not allow it") }, echo)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		message, _ := io.ReadAll(r.Body)
		if len(message) > 0 {
			message = p.editRequest(message)
		}
		answer := p.post(message)
		if len(message) > 0 {
			p.messages, p.responses = append(p.messages, message), append(p.responses, answer.Body.Bytes())
			p.editResponse(answer)
		}
		w.WriteHeader(answer.Code)
		_, _ = w.Write(answer.Body.Bytes())
	}))
	t.Cleanup(server.Close)
	p.to.Addr = netip.MustParseAddrPort(server.Listener.Addr().String())
	return p
}

func (p *agentPair) post(message []byte) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(message))
	r.RemoteAddr = "127.0.0.1:50000"
	p.callee.ServeHTTP(w, r)
	return w
}

func (p *agentPair) call(t testing.TB) (out string, err error) {
	return out, p.caller.Call(t.Context(), p.to, p.kind, p.text, &out)
}

func TestMessageIsEncryptedAndCannotBeReplayed(t *testing.T) {
	p := newAgentPair(t)
	p.calleeKeys = fakeKeyring{{2, 'b'}, {1, 'a'}} // in the middle of a key rotation
	if got, err := p.call(t); err != nil || got != "www1: confidential" {
		t.Fatalf("got %q, %v", got, err)
	}
	if bytes.Contains(p.messages[0], []byte(p.text)) || bytes.Contains(p.responses[0], []byte(p.text)) {
		t.Error("the text is sent unencrypted")
	}
	if got := p.post(p.messages[0]).Code; got != http.StatusGone || p.handled != 1 {
		t.Errorf("replay: got status %d and %d executions, want 410 and 1", got, p.handled)
	}
	p.callee.challenges = newChallengeIssuer()
	if got := p.post(p.messages[0]).Code; got != http.StatusGone || p.handled != 1 {
		t.Errorf("replay after a restart: got status %d and %d executions, want 410 and 1", got, p.handled)
	}
	p.editResponse = func(w *httptest.ResponseRecorder) { w.Body = bytes.NewBuffer(p.responses[0]) }
	if _, err := p.call(t); err == nil || !strings.Contains(err.Error(), "failed authentication") {
		t.Errorf("replayed response: got %v, want an authentication error", err)
	}
}

func TestRejectedCallsAreNotExecuted(t *testing.T) {
	for _, c := range []struct {
		when   string
		change func(*agentPair)
		want   string
	}{
		{"the caller has no keys", func(p *agentPair) { p.callerKeys = nil }, "require enforced keys"},
		{"the receiver has no keys", func(p *agentPair) { p.calleeKeys = nil }, "does not enforce keys"},
		{"another key with the same number", func(p *agentPair) { p.calleeKeys = fakeKeyring{{1, 'b'}} }, "different keys"},
		{"a removed key", func(p *agentPair) { p.calleeKeys = fakeKeyring{{2, 'b'}} }, "different keys"},
		{"addressed to another node", func(p *agentPair) { p.to.ID = node.ID{3} }, "another node now has its address"},
		{"from an unknown node", func(p *agentPair) { p.from = nil }, "has not received this node's beats"},
		{"from a node with unencrypted beats", func(p *agentPair) { p.from.Key = 0 }, "has not received this node's beats"},
		{"from another address", func(p *agentPair) { p.from.Addr = netip.MustParseAddrPort("127.0.0.2:80") }, "came from 127.0.0.1"},
		{"a message type that is not allowed", func(p *agentPair) { p.kind = "other" }, "its file does not allow it"},
		{"an unknown message type", func(p *agentPair) { p.kind = "later" }, `does not support message type "later"`},
		{"sent to a web server", func(p *agentPair) { p.to.AnnounceOnly = true }, "only announces"},
		{"too long", func(p *agentPair) { p.editRequest = func([]byte) []byte { return make([]byte, maxMessageBytes+1) } }, "too large"},
		{"a flipped bit", func(p *agentPair) { p.editRequest = func(b []byte) []byte { b[9] ^= 1; return b } }, "different keys"},
		{"too many concurrent calls", func(p *agentPair) { p.callee.slots = nil }, "too many messages"},
	} {
		t.Run(c.when, func(t *testing.T) {
			p := newAgentPair(t)
			c.change(p)
			if _, err := p.call(t); err == nil || !strings.Contains(err.Error(), c.want) || p.handled != 0 {
				t.Errorf("done %d times, error %v, want %q", p.handled, err, c.want)
			}
		})
	}
}

func TestChallengesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newChallengeIssuer()
		used, late := c.issue(), c.issue()
		time.Sleep(challengeTTL - time.Second)
		if !c.redeem(used) || c.redeem(used) {
			t.Error("want a challenge taken once")
		}
		time.Sleep(challengeTTL + time.Second)
		if c.redeem(late) || c.redeem(used) || len(c.used) > 0 {
			t.Errorf("an expired challenge was accepted, or is among the %d still stored", len(c.used))
		}
	})
}

func FuzzMessage(f *testing.F) {
	p := newAgentPair(f)
	f.Add([]byte("0123456789abcdef\x04echo\"hello\""))
	f.Add(bytes.Repeat([]byte{1}, 100))
	f.Fuzz(func(t *testing.T, b []byte) {
		if got := p.post(b).Code; got == http.StatusOK && len(b) > 0 {
			t.Error("an unauthenticated message got status 200")
		}
		if out, err := p.callee.dispatch(b, p.from.Addr.Addr()); err == nil && !bytes.HasPrefix(out, []byte(`"www1: `)) {
			t.Errorf("unexpected response %q", out)
		}
	})
}

func TestUnknownTypeIsRecognized(t *testing.T) {
	p := newAgentPair(t)
	for kind, want := range map[string]bool{"future": true, "other": false} {
		p.kind = kind
		if _, err := p.call(t); errors.Is(err, ErrUnknownType) != want {
			t.Errorf("type %s: %v matches ErrUnknownType: %v", kind, err, !want)
		}
	}
	if !errors.Is(RemoteError(`it knows no message "ban": upgrade it`), ErrUnknownType) {
		t.Error("the text of release 1.1 is not recognized")
	}
}
