package acme

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"backhand/agent/internal/failover/dnszone"
)

const (
	maxPEM        = 32 << 10 // bytes in a key and its chain
	maxTextBytes  = 600      // for text from a CA or peer
	maxErrorBytes = 4096     // for the error of an order, which may contain long links
	maxOrderBytes = 2048     // for the URL and key of an order
)

// record is the state of one name.
type record struct {
	cert     *certificate  // from the configured CA; nil until one is obtained
	attempts orderAttempts // for the next certificate

	// fallback is served while cert is missing or expired. It is from another CA or a [File].
	fallback *certificate

	// Local state, not replicated.
	serving          *certificate   // as in Manager.served
	dueSince         time.Time      // zero if no order is due
	retryNow         bool           // after a reload, a restart during an order, or a precheck that passes again
	suggestedRenewal time.Time      // from the CA; zero if unknown
	nextInfoQuery    time.Time      // when to query the renewal info again
	challenge        dnszone.Record // of the last attempt; see cacheExpiry
	wait             peerWait
	precheck         precheck
}

// certificate is an immutable parsed certificate with its key.
type certificate struct {
	pemBundle
	pair    tls.Certificate
	version certVersion
}

// pemBundle is a certificate as it is stored and replicated.
type pemBundle struct {
	PEM       string `json:"pem"` // key and chain
	OrderedBy string `json:"ordered_by"`
	Directory string `json:"directory"`
}

// certVersion identifies and orders certificates. The zero value means no certificate.
type certVersion struct {
	Directory string `json:"directory"`
	NotBefore int64  `json:"begins"` // Unix time
	Hash      string `json:"hash"`
}

// compare returns a positive number if v wins over o. A certificate from the configured directory
// wins, and then the newer one.
func (v certVersion) compare(o certVersion, directory string) int {
	named := func(v certVersion) int {
		if v.Directory == directory {
			return 1
		}
		return 0
	}
	return cmp.Or(named(v)-named(o), cmp.Compare(v.NotBefore, o.NotBefore), cmp.Compare(v.Hash, o.Hash))
}

func (b pemBundle) parse(name string) (*certificate, error) {
	if len(b.PEM) > maxPEM {
		return nil, fmt.Errorf("key and chain are %d bytes, want at most %d", len(b.PEM), maxPEM)
	}
	pair, err := tls.X509KeyPair([]byte(b.PEM), []byte(b.PEM))
	if err != nil {
		return nil, err
	}
	if err := pair.Leaf.VerifyHostname(name); err != nil {
		return nil, err
	}
	if !pair.Leaf.NotAfter.After(pair.Leaf.NotBefore) {
		return nil, errors.New("the certificate expires before it becomes valid")
	}
	b.OrderedBy = truncate(b.OrderedBy)
	sum := sha256.Sum256(pair.Leaf.Raw)
	return &certificate{b, pair, certVersion{b.Directory, pair.Leaf.NotBefore.Unix(), hex.EncodeToString(sum[:12])}}, nil
}

func (c *certificate) lifetime() time.Duration {
	return c.pair.Leaf.NotAfter.Sub(c.pair.Leaf.NotBefore)
}

// lastFractionStart returns when the last 1/n of the certificate's lifetime begins.
func (c *certificate) lastFractionStart(n time.Duration) time.Time {
	return c.pair.Leaf.NotAfter.Add(-c.lifetime() / n)
}

func (r *record) version() certVersion {
	if r.cert == nil {
		return certVersion{}
	}
	return r.cert.version
}

// needsFallback reports whether r.cert is missing or might expire before it is renewed.
func (r *record) needsFallback() bool {
	return r.cert == nil || !time.Now().Before(r.cert.lastFractionStart(3))
}

func (r *record) fallbackOrCert() *certificate { return cmp.Or(r.fallback, r.cert) }

// current returns the certificate to serve, or nil.
func (r *record) current() *certificate {
	if r.cert == nil || (r.fallback != nil && time.Now().After(r.cert.pair.Leaf.NotAfter) &&
		r.fallback.pair.Leaf.NotAfter.After(r.cert.pair.Leaf.NotAfter)) {
		return r.fallback
	}
	return r.cert
}

// renewalTime returns when a new certificate is needed.
func (r *record) renewalTime() time.Time {
	switch {
	case r.cert == nil:
		return time.Time{}
	case r.suggestedRenewal.IsZero():
		return r.cert.lastFractionStart(3)
	case r.suggestedRenewal.After(r.cert.lastFractionStart(6)): // leave time for retries
		return r.cert.lastFractionStart(6)
	}
	return r.suggestedRenewal
}

// orderAttempts tracks the attempts to obtain the next certificate. Of two values for the same
// certificate, the higher Count wins.
type orderAttempts struct {
	Count     uint64      `json:"count"`
	By        string      `json:"by"` // ID of the node that last raised Count
	Failures  int         `json:"fails"`
	Orders    []time.Time `json:"orders"` // recent rate-limited orders, oldest first
	Next      time.Time   `json:"next"`
	MustWait  bool        `json:"firm"` // a reload does not shorten the backoff
	LastError string      `json:"trouble"`
	// PauseUntil delays the orders for all names.
	PauseUntil time.Time `json:"pause_until,omitzero"`
	// Order is an unfinished order. Until OrderUntil, the next attempt continues it, on any node.
	Order      *placedOrder `json:"order,omitempty"`
	OrderUntil time.Time    `json:"order_until,omitzero"`
}

// hasOrder reports whether there is an order to continue.
func (t orderAttempts) hasOrder() bool { return t.Order != nil && time.Now().Before(t.OrderUntil) }

func (t orderAttempts) compare(o orderAttempts) int {
	return cmp.Or(cmp.Compare(t.Count, o.Count), cmp.Compare(o.By, t.By))
}

// wireEpoch stands for the current time in messages, which turns their times into durations.
var wireEpoch = time.Unix(0, 0).UTC()

// rebase translates the times in t from a clock that reads from to one that reads to, and clamps
// all fields to valid ranges.
func (t orderAttempts) rebase(from, to time.Time) orderAttempts {
	t.Next = to.Add(min(max(t.Next.Sub(from), 0), maxBackoff))
	if left := t.PauseUntil.Sub(from); left > 0 {
		t.PauseUntil = to.Add(min(left, maxPause))
	} else {
		t.PauseUntil = time.Time{}
	}
	if left := t.OrderUntil.Sub(from); left > 0 && t.Order != nil && len(t.Order.URL)+len(t.Order.Key) <= maxOrderBytes {
		t.OrderUntil = to.Add(min(left, maxOrderAge))
	} else {
		t.Order, t.OrderUntil = nil, time.Time{}
	}
	t.Orders = slices.Clone(t.Orders[max(len(t.Orders)-maxOrdersPerHour-1, 0):])
	for i, at := range t.Orders {
		t.Orders[i] = to.Add(min(max(at.Sub(from), -time.Hour), 0))
	}
	t.Failures, t.By = min(max(t.Failures, 0), 1<<20), truncate(t.By)
	t.LastError = t.LastError[:min(len(t.LastError), maxErrorBytes)]
	return t
}

func truncate(text string) string { return text[:min(len(text), maxTextBytes)] }
