package heartbeat

import (
	"encoding/json"
	"net/netip"
	"time"
)

// heardHost is a host as it is left to the next process. Other versions read it: names stay as they are.
type heardHost struct {
	From netip.Addr
	Last Message
	Ago  time.Duration
}

// HandOver returns who was heard, as JSON, for the Monitor of another process.
func (m *Monitor) HandOver() ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []heardHost
	for _, h := range m.table.hosts {
		all = append(all, heardHost{h.addr.Addr(), h.last, time.Since(h.heard)})
	}
	return json.Marshal(all)
}

// TakeOver takes in what HandOver has returned, if somebody listens. It is called after Set.
func (m *Monitor) TakeOver(text []byte) error {
	var all []heardHost
	err := json.Unmarshal(text, &all)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, h := range all {
		if m.links.Listen != nil {
			m.table.observe(h.Last, h.From, time.Now().Add(-h.Ago))
		}
	}
	return err
}
