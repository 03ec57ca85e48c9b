// Package channel implements encrypted, authenticated calls from one agent to another. It is the
// only request-response protocol between agents; broadcasts use beats and notes.
//
// An exchange is two POST requests to a node's announced address. Both carry the header
// "Backhand-Hop: channel", which is not a valid hop. The protocol therefore reserves no URL path,
// and an agent without channel support responds with 421 instead of forwarding the request.
//
//  1. The first request has no body. The response is a single-use challenge that is valid for 30
//     seconds at that process.
//  2. The second holds the key ID (1 byte), the challenge (40) and the encrypted message: sender ID
//     (16), length of the type (1), type, and JSON. The response is also encrypted: 0 followed by
//     JSON, or 1 followed by an error text.
//
// Encryption is XChaCha20-Poly1305 with a random nonce as prefix. The associated data of a request
// is "ask", the recipient's ID and the 41 preceding bytes; that of a response is "answer" and the
// request's nonce. This prevents replay, also to another node, without comparing clocks. A message
// must come from its sender's announced address, and each type is authorized separately.
//
// Every node has the cluster keys, so senders must encrypt again what only some nodes may read.
package channel

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net"
	"time"

	"golang.org/x/crypto/chacha20poly1305"

	"backhand/gossip/node"
)

const (
	maxMessageBytes       = 4 << 20 // applies to requests and responses
	maxConcurrentMessages = 32
	exchangeTimeout       = 10 * time.Second
	headerSize            = 1 + challengeSize
	nonceSize             = chacha20poly1305.NonceSizeX
)

// Values of the first byte of a response.
const (
	resultOK byte = iota
	resultRejected
)

// ErrNoKeys is returned when the channel is disabled because keys are not enforced.
var ErrNoKeys = errors.New(`messages between agents require enforced keys: ` +
	`set gossip.keys and key_mode = "enforce"`)

// ErrUnknownType matches the [RemoteError] of a node that has no handler for the message type.
var ErrUnknownType = errors.New("the remote agent does not support the message type")

// unknownTypeSuffix ends the text of that error in all releases. It is part of the protocol.
const unknownTypeSuffix = ": upgrade it"

// Keys provides the cluster keys; see wire.Keyring.
type Keys interface {
	Sealing() uint8
	ChannelKey(id uint8) []byte
}

// Config configures a [Channel]. Its functions are called concurrently, for each exchange.
type Config struct {
	Self node.ID
	Keys func() Keys
	Node func(node.ID) *node.Node // returns nil for an unknown node
	// Dial connects from this node's announced address, using TLS if the peer does.
	Dial func(ctx context.Context, to *node.Node) (net.Conn, error)
}

// Channel is one agent's endpoint. It starts no goroutine that outlives a call.
type Channel struct {
	cfg        Config
	challenges *challengeIssuer
	slots      chan struct{}
	handlers   map[string]func(from *node.Node, body []byte) (any, error)
}

// New returns a Channel without handlers.
func New(cfg Config) *Channel {
	return &Channel{
		cfg: cfg, challenges: newChallengeIssuer(), slots: make(chan struct{}, maxConcurrentMessages),
		handlers: map[string]func(*node.Node, []byte) (any, error){},
	}
}

// Handle registers the handler for a message type. It runs only if allow returns nil. Errors from
// both functions are sent to the caller. Handle must be called before the channel is served.
func Handle[In, Out any](c *Channel, kind string, allow func(from *node.Node) error, response func(from *node.Node, in In) (Out, error)) {
	c.handlers[kind] = func(from *node.Node, body []byte) (any, error) {
		if err := allow(from); err != nil {
			return nil, err
		}
		var in In
		if err := json.Unmarshal(body, &in); err != nil {
			return nil, errors.New("the remote agent cannot parse the message")
		}
		return response(from, in)
	}
}

// Enabled reports whether the channel has usable keys.
func (c *Channel) Enabled() bool {
	keys := c.cfg.Keys()
	return keys.ChannelKey(keys.Sealing()) != nil
}

// Seal encrypts text with a 32-byte key, using context as associated data. It returns a random
// nonce followed by the ciphertext.
func Seal(key, text []byte, context string) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(key)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, nonceSize, nonceSize+len(text)+aead.Overhead())
	_, _ = rand.Read(nonce) // crashes the program instead of failing
	return aead.Seal(nonce, nonce, text, []byte(context)), nil
}

// Open decrypts the result of [Seal], given the same key and context.
func Open(key, sealed []byte, context string) (text []byte, ok bool) {
	aead, err := chacha20poly1305.NewX(key)
	if err != nil || len(sealed) < nonceSize {
		return nil, false
	}
	text, err = aead.Open(nil, sealed[:nonceSize], sealed[nonceSize:], []byte(context))
	return text, err == nil
}

// ResponseContext returns the associated data that binds a response to the request sealed, which
// must come from Seal or have passed Open.
func ResponseContext(sealed []byte) string { return "answer" + string(sealed[:nonceSize]) }

func requestContext(to node.ID, header []byte) string { return "ask" + string(to[:]) + string(header) }
