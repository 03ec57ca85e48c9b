package channel

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// ServeHTTP handles both requests of an exchange. Keyless clients get only a challenge or a status.
func (c *Channel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, status := c.respond(w, r)
	w.Header().Set("Content-Type", "application/octet-stream")
	if status != http.StatusOK {
		w.Header().Set("Connection", "close") // do not wait for the rest of the body
	}
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has gone
}

func (c *Channel) respond(w http.ResponseWriter, r *http.Request) (body []byte, status int) {
	switch {
	case r.Method != http.MethodPost || r.ContentLength < 0:
		return nil, http.StatusBadRequest
	case !c.Enabled():
		return nil, http.StatusPreconditionFailed
	case r.ContentLength > maxMessageBytes:
		return nil, http.StatusRequestEntityTooLarge
	case r.ContentLength == 0:
		return c.challenges.issue(), http.StatusOK
	}
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	default:
		return nil, http.StatusServiceUnavailable
	}
	// If this fails, the listener's own timeout applies.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(exchangeTimeout))
	message, err := io.ReadAll(io.LimitReader(r.Body, maxMessageBytes))
	if err != nil || len(message) < headerSize {
		return nil, http.StatusBadRequest
	}
	header, sealed := message[:headerSize], message[headerSize:]
	key := c.cfg.Keys().ChannelKey(header[0])
	text, ok := Open(key, sealed, requestContext(c.cfg.Self, header))
	if !ok {
		return nil, http.StatusForbidden
	}
	if !c.challenges.redeem(header[1:]) {
		return nil, http.StatusGone
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // the zero value matches no node
	result := resultOK
	response, err := c.dispatch(text, from.Addr().Unmap())
	if err != nil {
		result, response = resultRejected, []byte(err.Error())
	}
	body, err = Seal(key, append([]byte{result}, response...), ResponseContext(sealed))
	if err != nil {
		return nil, http.StatusInternalServerError
	}
	return body, http.StatusOK
}

// dispatch checks the sender of a decrypted message and calls its handler.
func (c *Channel) dispatch(text []byte, source netip.Addr) ([]byte, error) {
	const kindAt = len(node.ID{}) + 1
	if len(text) < kindAt || len(text) < kindAt+int(text[kindAt-1]) {
		return nil, errors.New("the remote agent cannot parse the message")
	}
	bodyAt := kindAt + int(text[kindAt-1])
	from, kind := c.cfg.Node(node.ID(text)), string(text[kindAt:bodyAt])
	switch {
	case from == nil || from.Key == 0:
		return nil, errors.New("the remote agent has not received this node's beats: " +
			"run backhand doctor there")
	case from.Addr.Addr().Unmap() != source:
		return nil, fmt.Errorf("the message came from %v but this node announces %v: "+
			"NAT between agents is not supported", source, from.Addr.Addr())
	case c.handlers[kind] == nil:
		return nil, fmt.Errorf("the remote agent does not support message type %q%s", kind, unknownTypeSuffix)
	}
	out, err := c.handlers[kind](from, text[bodyAt:])
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}
