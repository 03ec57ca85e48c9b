package agent

import (
	"crypto/rand"
	"errors"
)

// quicResetSecret returns the secret for QUIC's stateless resets, and creates it on first use. It
// outlives the process, so that after a crash the next one can tell clients to reconnect.
func (a *Agent) quicResetSecret() string {
	const name = "quic_reset_key"
	s := a.state
	s.mu.Lock()
	defer s.mu.Unlock()
	secret, ok := readState(s, name, func(text string) (string, error) {
		if len(text) < len(rand.Text()) {
			return "", errors.New("the key is too short")
		}
		return text, nil
	}, a.log)
	if !ok {
		secret = rand.Text()
		s.write(name, secret)
	}
	return secret
}
