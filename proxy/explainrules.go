package proxy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"backhand/proxy/internal/headers"
)

// Met is a rule or a limit that a request would meet.
type Met struct {
	Key   string `json:"key"` // as in the file
	Value string `json:"value"`
	From  string `json:"from"` // "route" and its label, "listen", "status", or "proxy" for what holds for all
}

// listenerOf returns the listener at which a question would come in: that of its port; if it names none, and there is none at the
// usual one, the first that speaks its scheme.
func (s *site) listenerOf(q *Question) (found Listener) {
	port, tls := headers.PortOrDefault(q.Host, q.Scheme), q.Scheme == "https"
	for _, l := range s.Listeners {
		if strconv.Itoa(int(l.Port)) == port && q.Scheme != "" {
			return l
		}
		if found.Name == "" && (l.TLS || l.BehindTLS) == tls && q.Scheme != "" && headers.Port(q.Host) == "" {
			found = l
		}
	}
	return found
}

// met returns the rules of the request in the order in which it meets them. forwarded adds those on the way to a member.
func (x *exchange) met(forwarded bool) (all []Met) {
	if x.isStatus {
		if x.site.StatusUsers != "" {
			all = append(all, Met{"users", x.site.StatusUsers, "status"})
		}
		return all
	}
	from := func(r *route) string {
		if r == nil {
			return "proxy"
		}
		return "route " + r.label
	}
	for _, r := range x.layers {
		if r.When != "" {
			all = append(all, Met{"when", strings.Join(strings.Fields(r.When), " "), from(r)})
		}
	}
	for i, r := range x.access {
		if i >= len(x.layers) && deniesAccess(r) {
			all = append(all, Met{"answer", strconv.Itoa(r.Answer), from(r)})
		}
		if hasDeny(r) {
			all = append(all, Met{"deny", networksText(r.Deny), from(r)})
		}
	}
	for r := range x.access.holding(hasAllow) {
		all = append(all, Met{"allow", networksText(r.Allow), from(r)})
	}
	if r := x.access.first(wantsCert); r != nil {
		all = append(all, Met{"client_cert", "demanded", from(r)})
	}
	for r := range x.access.holding(hasRate) {
		all = append(all, Met{"rate", r.Rate.String(), from(r)})
	}
	for r := range x.access.holding(hasUsers) {
		all = append(all, Met{"users", r.Users, from(r)})
	}
	if forwarded {
		all = append(all,
			Met{"max_body", sizeText(x.maxBody()), from(x.layers.narrowest(hasMaxBody))},
			Met{"response_head", x.responseHead().String(), from(x.layers.narrowest(hasResponseHead))})
		if r := x.layers.narrowest(hasBuffer); r != nil {
			all = append(all, Met{"buffer", string(r.Buffer), from(r)})
		}
		for _, r := range slices.Backward(x.layers) {
			all = x.metEdits(all, "request_headers", r.request, from(r))
		}
	}
	if x.listener != nil {
		all = x.metEdits(all, "response_headers", x.listener.response, "listen")
	}
	for _, r := range slices.Backward(x.layers) {
		all = x.metEdits(all, "response_headers", r.response, from(r))
	}
	return all
}

// metEdits adds changes of fields, and takes out the earlier ones that they undo.
func (x *exchange) metEdits(all []Met, key string, edits []edit, from string) []Met {
	for _, e := range edits {
		line := e.Name + ": " + cmp.Or(string(x.written(e.value, nil)), "(removed)")
		if e.Add {
			line = "+" + line
		} else if !e.rewrites {
			all = slices.DeleteFunc(all, func(m Met) bool {
				name, _, _ := strings.Cut(strings.TrimPrefix(m.Value, "+"), ":")
				return m.Key == key && headers.SameName([]byte(name), e.plain)
			})
		}
		all = append(all, Met{key, line, from})
	}
	return all
}

// networksText formats the first networks of a list, which may come from a large file.
func networksText(list []netip.Prefix) string {
	const maxShown = 32
	text := cmp.Or(strings.Trim(fmt.Sprint(list[:min(len(list), maxShown)]), "[]"), "nobody")
	if len(list) > maxShown {
		text += fmt.Sprintf(" and %d more", len(list)-maxShown)
	}
	return text
}

func sizeText(n int64) string {
	if n <= 0 {
		return "no limit"
	}
	units := []string{" bytes", "KiB", "MiB", "GiB"}
	for n%1024 == 0 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	return strconv.FormatInt(n, 10) + units[0]
}
