package channel

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"sync"
	"time"
)

const (
	challengeSize     = signedSize + 16
	signedSize        = 8 + 16 // issue time relative to start, and random bytes
	challengeTTL      = 30 * time.Second
	maxUsedChallenges = 1 << 16
)

// challengeIssuer issues single-use challenges. Issuing is stateless, so unauthenticated clients
// cannot exhaust memory; only challenges returned in an authenticated message are stored.
type challengeIssuer struct {
	secret string
	start  time.Time

	mu    sync.Mutex
	used  map[string]time.Time
	queue []string // keys of used, oldest first
}

func newChallengeIssuer() *challengeIssuer {
	return &challengeIssuer{secret: rand.Text(), start: time.Now(), used: map[string]time.Time{}}
}

func (c *challengeIssuer) issue() []byte {
	b := make([]byte, signedSize, challengeSize)
	binary.BigEndian.PutUint64(b, uint64(time.Since(c.start)))
	_, _ = rand.Read(b[8:])
	return append(b, c.sign(b)...)
}

func (c *challengeIssuer) sign(b []byte) []byte {
	mac := hmac.New(sha256.New, []byte(c.secret))
	mac.Write(b)
	return mac.Sum(nil)[:challengeSize-signedSize]
}

// isValid reports whether b was issued by c and has not expired.
func (c *challengeIssuer) isValid(b []byte) bool {
	return hmac.Equal(b[signedSize:], c.sign(b[:signedSize])) &&
		time.Since(c.start)-time.Duration(binary.BigEndian.Uint64(b)) < challengeTTL
}

// redeem marks b as used and reports whether it was valid and unused.
func (c *challengeIssuer) redeem(b []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) > 0 && time.Since(c.used[c.queue[0]]) > challengeTTL {
		delete(c.used, c.queue[0])
		c.queue = c.queue[1:]
	}
	key := string(b)
	if _, again := c.used[key]; again || !c.isValid(b) || len(c.queue) >= maxUsedChallenges {
		return false
	}
	c.used[key], c.queue = time.Now(), append(c.queue, key)
	return true
}
