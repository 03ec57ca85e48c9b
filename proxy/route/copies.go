package route

import (
	"cmp"
	"slices"
)

// Sitemap names the pages that get copies without a visitor; see [Rules.KeepCopies].
type Sitemap struct {
	Hosts []string // the only ones that are requested; in lower case, without ports or wildcards
	Path  string   // of the first file
}

// CopyStats counts the copies of [Rules.KeepCopies], and their use since the handler was created.
type CopyStats struct {
	Held              int
	Bytes             int64  // of memory
	InOutage, InCrowd uint64 // responses
	Fetches           uint64 // the handler's own requests
}

// Equal reports whether m and o name the same file on the same hosts.
func (m Sitemap) Equal(o Sitemap) bool { return m.Path == o.Path && slices.Equal(m.Hosts, o.Hosts) }

// Name returns the first host and the path.
func (m Sitemap) Name() string { return cmp.Or(m.Hosts...) + m.Path }
