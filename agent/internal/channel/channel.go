// Package channel lets one agent ask another for something, sealed. It is the only way by which agents do so: what all shall
// hear goes by beats and notes.
//
// An exchange is two POST requests to the address that a node announces. Both have the field "Backhand-Hop: channel", which is no
// hop: so no path is taken from the site, and an agent that has no channel answers 421 and passes nothing on.
//
//  1. The first has no body. Its answer is a challenge, which counts once, for half a minute, at that process.
//  2. The second has the number of a key (1 byte), the challenge (40) and the sealed message: the id of who asks (16), the
//     length of its type (1), the type, and JSON. Its answer is sealed, too: 0 and JSON, or 1 and why it was not done.
//
// Sealing is XChaCha20-Poly1305 with a random nonce in front. The associated data of a message are "ask", the id of the node
// that is meant, and the 41 bytes before it; those of an answer are "answer" and the nonce of its message. So nothing counts
// twice, or at another node, and no two clocks are compared. A message must come from the address of the node in whose name it
// speaks, and each type must be allowed by itself.
//
// The keys are those of the cluster, which every node has. What not every node may know is sealed once more by who sends it.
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
	maxMessageBytes       = 4 << 20          // bytes of a message, and of an answer
	maxConcurrentMessages = 32               // messages that are being read and answered
	exchangeTimeout       = 10 * time.Second // for an exchange
	headerSize            = 1 + challengeSize
	nonceSize             = chacha20poly1305.NonceSizeX
)

// What an answer begins with.
const (
	resultOK byte = iota
	resultRejected
)

// ErrNoKeys is why an agent has no channel.
var ErrNoKeys = errors.New(`messages between agents require enforced keys: ` +
	`set gossip.keys and key_mode = "enforce"`)

// Keys are those of the cluster, see wire.Keyring.
type Keys interface {
	Sealing() uint8
	ChannelKey(id uint8) []byte
}

// Config is what a channel needs of its agent. The functions are called for each exchange, by any goroutine.
type Config struct {
	Self node.ID
	Keys func() Keys
	Node func(node.ID) *node.Node // nil if it is not known
	// Dial connects from the address that we announce, with TLS if the node speaks it.
	Dial func(ctx context.Context, to *node.Node) (net.Conn, error)
}

// Channel is one agent's end. It starts no goroutine that outlives a call.
type Channel struct {
	cfg        Config
	challenges *challengeIssuer
	slots      chan struct{}
	handlers   map[string]func(from *node.Node, body []byte) (any, error)
}

// New returns a channel that knows no type of message yet.
func New(cfg Config) *Channel {
	return &Channel{
		cfg: cfg, challenges: newChallengeIssuer(), slots: make(chan struct{}, maxConcurrentMessages),
		handlers: map[string]func(*node.Node, []byte) (any, error){},
	}
}

// Handle has messages of a type answered, whenever allow returns nil for them. The errors of both functions are told to who
// asks. It is called before the channel is served.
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

// Enabled reports whether there are keys with which the channel works.
func (c *Channel) Enabled() bool {
	keys := c.cfg.Keys()
	return keys.ChannelKey(keys.Sealing()) != nil
}

// Seal returns a random nonce and behind it the text, encrypted under a key of 32 bytes and bound to a context.
func Seal(key, text []byte, context string) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(key)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, nonceSize, nonceSize+len(text)+aead.Overhead())
	_, _ = rand.Read(nonce) // it ends the program rather than fail
	return aead.Seal(nonce, nonce, text, []byte(context)), nil
}

// Open returns the text that Seal was given with the same key and context.
func Open(key, sealed []byte, context string) (text []byte, ok bool) {
	aead, err := chacha20poly1305.NewX(key)
	if err != nil || len(sealed) < nonceSize {
		return nil, false
	}
	text, err = aead.Open(nil, sealed[:nonceSize], sealed[nonceSize:], []byte(context))
	return text, err == nil
}

// ResponseContext returns the context that binds an answer to what Seal has made, or Open has taken.
func ResponseContext(sealed []byte) string { return "answer" + string(sealed[:nonceSize]) }

func requestContext(to node.ID, header []byte) string { return "ask" + string(to[:]) + string(header) }
