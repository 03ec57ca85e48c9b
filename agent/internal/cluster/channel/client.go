package channel

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"

	"backhand/gossip/node"
)

// RemoteError is the error text of a node that rejected a call. It is untrusted and at most 1 KiB.
type RemoteError string

// Error returns the text.
func (r RemoteError) Error() string { return string(r) }

// Is reports whether r stands for target, which can be [ErrUnknownType]. The protocol has no error
// codes, so this is the one place that interprets a text.
func (r RemoteError) Is(target error) bool {
	return target == ErrUnknownType && strings.HasSuffix(string(r), unknownTypeSuffix)
}

// Call sends a message of the given type and decodes the response into out, unless out is nil.
// After an error other than a [RemoteError], the node may still have executed the call.
func (c *Channel) Call(ctx context.Context, to *node.Node, kind string, in, out any) error {
	keys := c.cfg.Keys()
	key := keys.ChannelKey(keys.Sealing())
	switch {
	case key == nil:
		return ErrNoKeys
	case to.AnnounceOnly || to.Untrusted:
		return errors.New("the node only announces itself, so no agent listens on its address")
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	transport := &http.Transport{
		DialContext:        func(context.Context, string, string) (net.Conn, error) { return c.cfg.Dial(ctx, to) },
		DisableCompression: true, MaxResponseHeaderBytes: 64 << 10,
	}
	defer transport.CloseIdleConnections()

	challenge, err := post(ctx, transport, to, nil)
	if err != nil {
		return err
	}
	if len(challenge) != challengeSize {
		return fmt.Errorf("the server at %v is not an agent", to.Addr)
	}
	header := append([]byte{keys.Sealing()}, challenge...)
	sealed, err := Seal(key, slices.Concat(c.cfg.Self[:], []byte{byte(len(kind))}, []byte(kind), body), requestContext(to.ID, header))
	if err != nil {
		return err
	}
	response, err := post(ctx, transport, to, append(header, sealed...))
	if err != nil {
		return err
	}
	switch text, ok := Open(key, response, ResponseContext(sealed)); {
	case !ok || len(text) == 0:
		return fmt.Errorf("the response from %v failed authentication", to.Addr)
	case text[0] != resultOK:
		return RemoteError(text[1:min(len(text), 1<<10)])
	case out != nil:
		return json.Unmarshal(text[1:], out)
	}
	return nil
}

// statusMessages explains unencrypted error responses, whose untrusted bodies are not shown.
var statusMessages = map[int]string{
	http.StatusMisdirectedRequest: "the remote agent is too old for this, " +
		"or its gossip.accept or listen.peers excludes this host",
	http.StatusPreconditionFailed: `the remote agent does not enforce keys: ` +
		`set key_mode = "enforce" there`,
	http.StatusForbidden: "the remote agent has different keys, " +
		"or another node now has its address",
	http.StatusGone: "the remote agent has just restarted, " +
		"or the message took too long: try again",
	http.StatusServiceUnavailable:    "the remote agent is handling too many messages: try again",
	http.StatusRequestEntityTooLarge: "the message is too large for the remote agent",
}

func post(ctx context.Context, transport *http.Transport, to *node.Node, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+to.Addr.String()+"/", bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Backhand-Hop", "channel")
	req.Header.Set("User-Agent", "backhand-channel")
	res, err := transport.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("no response from %v: %w", to.Addr, err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, errors.New(cmp.Or(statusMessages[res.StatusCode],
			fmt.Sprintf("%v responded with status %d", to.Addr, res.StatusCode)))
	}
	return io.ReadAll(io.LimitReader(res.Body, maxMessageBytes))
}
