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
	maxPEM  = 32 << 10 // bytes of a key and its chain
	maxText = 600      // bytes of what an authority, or another front, says
)

// record is what is known of one name.
type record struct {
	cert  *certificate // nil: none yet
	tries tries        // to get the next one

	// What is this front's alone.
	turn    time.Time // since when an order is due; zero: it is not
	hurry   bool      // the file was read again since the last failure
	advised time.Time // when the authority wants it renewed; zero: not known
	askAt   time.Time // when it is asked for that again
	unkept  error     // why it is not on the disk
}

// certificate does not change.
type certificate struct {
	bundle
	pair    tls.Certificate
	version version
}

// bundle is a certificate as it travels and is kept.
type bundle struct {
	PEM       string `json:"pem"` // key and chain
	OrderedBy string `json:"ordered_by"`
	Directory string `json:"directory"`
}

// version tells certificates apart. The zero value is that of none.
type version struct {
	Directory string `json:"directory"`
	Begins    int64  `json:"begins"` // as the certificate says
	Hash      string `json:"hash"`
}

// compare is positive if v wins: one of the authority that the file names goes first, then the younger one.
func (v version) compare(o version, directory string) int {
	named := func(v version) int {
		if v.Directory == directory {
			return 1
		}
		return 0
	}
	return cmp.Or(named(v)-named(o), cmp.Compare(v.Begins, o.Begins), cmp.Compare(v.Hash, o.Hash))
}

func (b bundle) parse(name string) (*certificate, error) {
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
	b.OrderedBy = cut(b.OrderedBy)
	sum := sha256.Sum256(pair.Leaf.Raw)
	return &certificate{b, pair, version{b.Directory, pair.Leaf.NotBefore.Unix(), hex.EncodeToString(sum[:12])}}, nil
}

func (c *certificate) life() time.Duration { return c.pair.Leaf.NotAfter.Sub(c.pair.Leaf.NotBefore) }

// lastPart returns when the last n-th of its life begins.
func (c *certificate) lastPart(n time.Duration) time.Time {
	return c.pair.Leaf.NotAfter.Add(-c.life() / n)
}

func (r *record) version() version {
	if r.cert == nil {
		return version{}
	}
	return r.cert.version
}

// renewal returns from when on another certificate is wanted.
func (r *record) renewal(directory string) time.Time {
	switch {
	case r.cert == nil || r.cert.Directory != directory:
		return time.Time{}
	case r.advised.IsZero():
		return r.cert.lastPart(3)
	case r.advised.After(r.cert.lastPart(6)): // there must be time to fail
		return r.cert.lastPart(6)
	}
	return r.advised
}

// tries is what was done to get the next certificate. Of two for the same certificate, that with the higher count wins.
type tries struct {
	Count   uint64      `json:"count"`
	By      string      `json:"by"` // id of who has counted last
	Fails   int         `json:"fails"`
	Orders  []time.Time `json:"orders"` // the last ones that the authority may have counted against us, the oldest first
	Next    time.Time   `json:"next"`
	Firm    bool        `json:"firm"` // no reload shortens the wait
	Trouble string      `json:"trouble"`
}

func (t tries) compare(o tries) int {
	return cmp.Or(cmp.Compare(t.Count, o.Count), cmp.Compare(o.By, t.By))
}

// travelling is what stands for now in times that travel: so they are spans.
var travelling = time.Unix(0, 0).UTC()

// moved returns them as they are by a clock that reads to when theirs reads from, and within bounds.
func (t tries) moved(from, to time.Time) tries {
	t.Next = to.Add(min(max(t.Next.Sub(from), 0), longestWait))
	t.Orders = slices.Clone(t.Orders[max(len(t.Orders)-ordersAnHour, 0):])
	for i, at := range t.Orders {
		t.Orders[i] = to.Add(min(max(at.Sub(from), -time.Hour), 0))
	}
	t.Fails, t.By, t.Trouble = min(max(t.Fails, 0), 1<<20), cut(t.By), cut(t.Trouble)
	return t
}

func cut(text string) string { return text[:min(len(text), maxText)] }
