package status

import (
	"cmp"
	"slices"
	"strings"
)

// DNSAddress is an address that a name with DNS failover has, or could have.
type DNSAddress struct {
	Name      string `json:"name"`
	Address   string `json:"address"`
	Host      string `json:"host,omitempty"` // the node's name; empty for a foreign address
	Published bool   `json:"published"`
	Silent    bool   `json:"silent,omitempty"` // it has failed this agent's probes for 10 s
	Reason    string `json:"reason,omitempty"` // why it is not published, if known
}

func newDNSAddresses(all []DNSAddress) []DNSAddress {
	out := slices.Clone(all)
	for i := range out {
		a := &out[i]
		a.Name, a.Address, a.Host, a.Reason = sanitize(a.Name), sanitize(a.Address), sanitize(a.Host), sanitize(a.Reason)
	}
	return out
}

// describeDNSAddresses returns a line for each name, such as "example.com points at 192.0.2.1
// (www1)", and one for each address that is not published.
func describeDNSAddresses(all []DNSAddress) (lines []string) {
	var published, others []string
	for i, a := range all {
		text := a.Address + " (" + cmp.Or(a.Host, "not managed") + ")"
		if a.Published {
			published = append(published, text)
		} else {
			others = append(others, strings.TrimSuffix(a.Name+" omits "+text+": "+a.Reason, ": "))
		}
		if i+1 == len(all) || all[i+1].Name != a.Name {
			lines = append(lines, a.Name+" points at "+cmp.Or(strings.Join(published, ", "), "no address"))
			lines, published, others = append(lines, others...), nil, nil
		}
	}
	return lines
}
