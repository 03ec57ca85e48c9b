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
)

const (
	maxPEM       = 32 << 10 // bytes of a key and its chain
	maxTextBytes = 600      // bytes of what an authority, or another front, says
)

// record is what is known of one name.
type record struct {
	cert     *certificate  // nil: none yet
	attempts orderAttempts // to get the next one

	// What is this front's alone.
	dueSince         time.Time // since when an order is due; zero: it is not
	retryNow         bool      // the file was read again since the last failure
	suggestedRenewal time.Time // when the authority wants it renewed; zero: not known
	nextInfoQuery    time.Time // when it is asked for that again
	saveErr          error     // why it is not on the disk
}

// certificate does not change.
type certificate struct {
	pemBundle
	pair    tls.Certificate
	version certVersion
}

// pemBundle is a certificate as it travels and is kept.
type pemBundle struct {
	PEM       string `json:"pem"` // key and chain
	OrderedBy string `json:"ordered_by"`
	Directory string `json:"directory"`
}

// certVersion tells certificates apart. The zero value is that of none.
type certVersion struct {
	Directory string `json:"directory"`
	NotBefore int64  `json:"begins"` // as the certificate says
	Hash      string `json:"hash"`
}

// compare is positive if v wins: one of the authority that the file names goes first, then the younger one.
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

// lastFractionStart returns when the last n-th of its life begins.
func (c *certificate) lastFractionStart(n time.Duration) time.Time {
	return c.pair.Leaf.NotAfter.Add(-c.lifetime() / n)
}

func (r *record) version() certVersion {
	if r.cert == nil {
		return certVersion{}
	}
	return r.cert.version
}

// renewalTime returns from when on another certificate is wanted.
func (r *record) renewalTime(directory string) time.Time {
	switch {
	case r.cert == nil || r.cert.Directory != directory:
		return time.Time{}
	case r.suggestedRenewal.IsZero():
		return r.cert.lastFractionStart(3)
	case r.suggestedRenewal.After(r.cert.lastFractionStart(6)): // there must be time to fail
		return r.cert.lastFractionStart(6)
	}
	return r.suggestedRenewal
}

// orderAttempts is what was done to get the next certificate. Of two for the same certificate, that with the higher count wins.
type orderAttempts struct {
	Count     uint64      `json:"count"`
	By        string      `json:"by"` // id of who has counted last
	Failures  int         `json:"fails"`
	Orders    []time.Time `json:"orders"` // the last ones that the authority may have counted against us, the oldest first
	Next      time.Time   `json:"next"`
	MustWait  bool        `json:"firm"` // no reload shortens the wait
	LastError string      `json:"trouble"`
}

func (t orderAttempts) compare(o orderAttempts) int {
	return cmp.Or(cmp.Compare(t.Count, o.Count), cmp.Compare(o.By, t.By))
}

// wireEpoch is what stands for now in times that travel: so they are spans.
var wireEpoch = time.Unix(0, 0).UTC()

// rebase returns them as they are by a clock that reads to when theirs reads from, and within bounds.
func (t orderAttempts) rebase(from, to time.Time) orderAttempts {
	t.Next = to.Add(min(max(t.Next.Sub(from), 0), maxBackoff))
	t.Orders = slices.Clone(t.Orders[max(len(t.Orders)-maxOrdersPerHour, 0):])
	for i, at := range t.Orders {
		t.Orders[i] = to.Add(min(max(at.Sub(from), -time.Hour), 0))
	}
	t.Failures, t.By, t.LastError = min(max(t.Failures, 0), 1<<20), truncate(t.By), truncate(t.LastError)
	return t
}

func truncate(text string) string { return text[:min(len(text), maxTextBytes)] }
