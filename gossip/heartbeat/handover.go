package heartbeat

import (
	"encoding/json"
	"net/netip"
	"time"
)

// handoverHost is a host as passed to a new process. Other versions read it; keep the JSON keys.
type handoverHost struct {
	From netip.Addr    `json:"From"`
	Last Message       `json:"Last"`
	Ago  time.Duration `json:"Ago"`
}

// HandOver returns the known hosts as JSON, for the Monitor of another process.
func (m *Monitor) HandOver() ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []handoverHost
	for _, h := range m.table.hosts {
		all = append(all, handoverHost{h.addr.Addr(), h.lastMessage, time.Since(h.lastSeen)})
	}
	return json.Marshal(all)
}

// TakeOver imports the result of HandOver if the Monitor is listening. Call it after Set.
func (m *Monitor) TakeOver(text []byte) error {
	var all []handoverHost
	err := json.Unmarshal(text, &all)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, h := range all {
		if m.links.Listen != nil {
			m.table.recordMessage(h.Last, h.From, time.Now().Add(-h.Ago))
		}
	}
	return err
}
