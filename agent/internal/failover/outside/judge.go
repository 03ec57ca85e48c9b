package outside

import (
	"net/netip"

	"backhand/gossip/node"
)

// state says what visitors find at a published address. The values appear in the status.
type state string

const (
	stateUnknown state = "unknown"
	stateServing state = "serving" // an agent of this site that can serve the name
	stateFailing state = "failing" // an agent of this site that cannot
	stateForeign state = "foreign" // another server, although other addresses lead to agents
	stateDead    state = "dead"
)

// evidence is what this host knows about one address of a name.
type evidence struct {
	contact
	addr       netip.Addr
	wasOurs    bool // an agent of this site has responded there
	sendsBeats bool // a live node has the address

	usesTLS, usesStandardPort bool // the main listener
	hasOurs                   bool // some address of the name leads to an agent of this site
	// hasMoved is set if the name has led to an agent before, and now has neither an agent nor
	// another server with a certificate at any address.
	hasMoved      bool
	reachesOthers bool // another host responds over this IP version
	// hasRoute is set if this host reaches other hosts over this IP version. isNotSelf is set if it
	// knows that the address is not its own behind NAT. Only a silent address needs them.
	hasRoute, isNotSelf bool
}

// isOurs reports whether an agent of this site has responded.
func (e evidence) isOurs() bool {
	switch e.Kind {
	case Silent, Connected, Foreign:
		return false
	case OtherSite:
		return e.wasOurs || e.sendsBeats // it lacks a reload
	}
	return true
}

// judge returns the state of an address, and whether visitors fail there.
func judge(e evidence) (s state, isFault bool) {
	isPublic := node.IsPublicAddr(e.addr)
	switch {
	case e.isOurs() && e.onOtherPort && !e.usesStandardPort: // a port is forwarded
		return stateUnknown, false
	case e.isOurs() && (e.onOtherPort || e.Kind == Unable || e.Kind == Down || e.Kind == OtherSite):
		return stateFailing, true
	case e.isOurs():
		return stateServing, false
	case e.Kind == Connected && (e.sendsBeats || e.isSelf): // it is at its connection limit
		return stateUnknown, false
	case !e.isHTTP() && e.wasOurs && e.hasRoute:
		return stateDead, true
	case e.Kind != Silent && e.hasMoved && isPublic && e.usesTLS && e.usesStandardPort: // as when it is parked
		return stateForeign, true
	case e.Kind != Silent && !e.hasOurs: // a CDN or another proxy
		return stateUnknown, false
	case e.Kind != Silent: // with a certificate, it is the operator's own server or proxy
		return stateForeign, isPublic && e.usesTLS && !e.hasCertificate
	case e.sendsBeats && !e.reachesOthers: // a firewall may admit only certain clients
		return stateUnknown, false
	case isPublic && e.usesStandardPort && e.hasRoute && e.isNotSelf:
		return stateDead, true
	}
	return stateUnknown, false
}
