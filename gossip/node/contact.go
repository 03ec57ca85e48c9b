package node

// Contact is the result of this agent's latest contact with a member. Unlike [Live.Unreachable], it
// does not expire. It is only for reports, and balancing ignores it.
type Contact uint32

// The results of a contact.
const (
	ContactUnverified Contact = iota // there was none, or it was inconclusive
	ContactSucceeded
	ContactFailed
)

// Contact returns the result of the latest contact. This node's own health check replaces it for
// the local origin.
func (m *Member) Contact() Contact {
	if m.Self {
		return ContactSucceeded
	}
	return Contact(m.Live.contact.Load())
}

// SetContact records the result of a contact. Only a success ends ContactFailed.
func (l *Live) SetContact(c Contact) {
	old := Contact(l.contact.Load())
	if old != c && (old != ContactFailed || c == ContactSucceeded) {
		l.contact.CompareAndSwap(uint32(old), uint32(c))
	}
}
