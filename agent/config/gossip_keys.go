package config

import (
	"errors"
	"fmt"

	"backhand/gossip/text/document"
	"backhand/gossip/wire"
)

// gossipKeyFile is read with the configuration, and again by a running agent when it changes.
var gossipKeyFile = secretKind{noun: "key", examplePath: "/etc/backhand/keys", createCommand: "backhand keygen"}

// Keyring returns the gossip keyring, or nil if gossip.keys is not set.
func (c *Config) Keyring() (*wire.Keyring, error) {
	g := c.Gossip
	if g.KeyFile == "" {
		return nil, nil
	}
	return wire.NewKeyring(c.Cluster, g.Keys, g.KeyMode)
}

// ReadKeys reads a gossip key file. Invalid lines yield *[document.Errors]. Other errors mean that the file
// is unreadable, has unsafe permissions or has no key ([wire.ErrNoKey]).
func ReadKeys(file string) ([]wire.Key, error) {
	text, err := gossipKeyFile.read(file)
	if err != nil {
		return nil, err
	}
	return parseKeys(file, text)
}

// parseKeys parses a gossip key file. Errors never contain a secret.
func parseKeys(file string, text []byte) ([]wire.Key, error) {
	keys, err := wire.ParseKeys(text)
	if err == nil {
		return keys, nil
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	var out document.Errors
	for _, err := range joined.Unwrap() {
		m := document.Diagnostic{File: file, Line: 1, Message: err.Error()}
		if e, ok := errors.AsType[*wire.LineError](err); ok {
			m.Line, m.Message = e.Line, e.Err.Error()
		}
		out = append(out, m)
	}
	return nil, &out
}
