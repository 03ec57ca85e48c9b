package status

import (
	"cmp"
	"slices"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

// DNSAddress is an address that a name has in DNS, or could have through DNS failover.
type DNSAddress struct {
	Name      string `json:"name"`
	Address   string `json:"address"`
	Host      string `json:"host,omitempty"` // the node's name, if known
	Published bool   `json:"published"`
	Silent    bool   `json:"silent,omitempty"` // it has failed this agent's probes for 10 s
	Reason    string `json:"reason,omitempty"` // why it is not published, if known
	// Failing is set if the address is published, and clients that choose it get no page.
	Failing bool `json:"failing,omitempty"`
	// State is serving, failing, foreign, dead or unknown. It is empty for the hosts of DNS
	// failover.
	State string `json:"state,omitempty"`
}

func newDNSAddresses(all []DNSAddress) []DNSAddress {
	out := slices.Clone(all)
	for i := range out {
		a := &out[i]
		a.Name = human.Printable(a.Name)
		a.Address = human.Printable(a.Address)
		a.Host = human.Printable(a.Host)
		a.Reason = human.Printable(a.Reason)
		a.State = human.Printable(a.State)
	}
	return out
}

// Label names the address's host, and any state but serving.
func (a DNSAddress) Label() string {
	if a.Host == "" || a.State == "" || a.State == "serving" {
		return cmp.Or(a.Host, a.State, "not managed")
	}
	return a.Host + ", " + a.State
}

// failingAddressCause returns the cause for published addresses at which clients fail, or nil. No
// agent sees those errors. Many clients try another address, so it is critical only without one.
func (cs *clusterStatus) failingAddressCause() (all []trackedCause) {
	addrs := newDNSAddresses(cs.info.DNSAddresses)
	for _, a := range addrs {
		if !a.Failing {
			continue
		}
		c := trackedCause{
			kind:  causeFailingAddress,
			Level: finding.LevelErrors, Text: "Clients cannot reach " + ShortenName(a.Name), Finding: finding.DNSFailover.Name, Subject: a.Name,
			What: a.Name + " points at " + a.Address + " (" + a.Label() + "), where requests fail without reaching the site",
		}
		if !slices.ContainsFunc(addrs, func(o DNSAddress) bool { return o.Name == a.Name && o.Published && !o.Failing }) {
			return []trackedCause{c}
		}
		if all == nil {
			c.Level, c.Text = finding.LevelLook, "Clients of "+ShortenName(a.Name)+" can fail"
			all = append(all, c)
		}
	}
	return all
}
