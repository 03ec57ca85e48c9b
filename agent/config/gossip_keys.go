package config

import (
	"errors"
	"fmt"

	"backhand/gossip/wire"
)

// A key file is read together with the file that names it, and by a running agent whenever it has changed.
var gossipKeyFile = secretKind{noun: "key", examplePath: "/etc/backhand/keys", createCommand: "backhand keygen"}

// Keyring returns the keys as they are to be used, or nil if gossip.keys names no file.
func (c *Config) Keyring() (*wire.Keyring, error) {
	g := c.Gossip
	if g.KeyFile == "" {
		return nil, nil
	}
	return wire.NewKeyring(c.Cluster, g.Keys, g.KeyMode)
}

// ReadKeys reads a key file. Mistakes in its lines come as *[Errors]; any other error means that it cannot be read, that
// others can, or that it has no key ([wire.ErrNoKey]).
func ReadKeys(file string) ([]wire.Key, error) {
	text, err := gossipKeyFile.read(file)
	if err != nil {
		return nil, err
	}
	return parseKeys(file, text)
}

// parseKeys reads the text of a key file. No error shows a secret.
func parseKeys(file string, text []byte) ([]wire.Key, error) {
	keys, err := wire.ParseKeys(text)
	if err == nil {
		return keys, nil
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	var out Errors
	for _, err := range joined.Unwrap() {
		m := Mistake{File: file, Line: 1, Message: err.Error()}
		if e, ok := errors.AsType[*wire.LineError](err); ok {
			m.Line, m.Message = e.Line, e.Err.Error()
		}
		out = append(out, m)
	}
	return nil, &out
}
