package statedir

import (
	"crypto/rand"
	"errors"
)

// QUICResetSecret returns the secret for QUIC's stateless resets, and creates it on first use. It
// outlives the process, so that after a crash the next one can tell clients to reconnect.
func (d *Dir) QUICResetSecret() string {
	const name = "quic_reset_key"
	d.mu.Lock()
	defer d.mu.Unlock()
	secret, ok := read(d, name, func(text string) (string, error) {
		if len(text) < len(rand.Text()) {
			return "", errors.New("the key is too short")
		}
		return text, nil
	})
	if !ok {
		secret = rand.Text()
		d.write(name, secret)
	}
	return secret
}
