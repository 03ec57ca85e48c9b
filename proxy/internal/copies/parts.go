package copies

import (
	"net/netip"
	"slices"
	"time"
)

// An application that generates its styles and scripts may send them empty, with the status 200,
// while its database is down. MediaWiki does. So for partsTime, each of a farm's last maxReaders
// readers of a saved page gets their copies.
const partsTime, maxReaders = 10 * time.Second, 64

// reader is a client that has got a page's copy in an outage.
type reader struct {
	client netip.Addr
	at     time.Time
}

func (f *farm) addReader(r reader) {
	f.readers = append(f.readers[max(len(f.readers)-maxReaders+1, 0):], r)
}

// FindForSavedPage returns the copy that replaces a 200 for a generated style or script, or nil.
func (v *Visit) FindForSavedPage(now time.Time) *Copy {
	if !v.isSubresource || v.Purpose.HasFileName() {
		return nil
	}
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	isThisClient := func(r reader) bool { return r.client == v.Client && now.Sub(r.at) < partsTime }
	c := v.findForOutage(now)
	if c == nil || !c.isCode() || !slices.ContainsFunc(v.store.farmOf(v.Key).readers, isThisClient) {
		return nil
	}
	return c
}
