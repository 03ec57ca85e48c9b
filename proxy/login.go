package proxy

import (
	"bytes"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
)

// logsIn reports whether the client logs in for a whole connection.
func (x *exchange) logsIn() bool {
	return x.req.Has(h1.Authorization) && headers.HasConnAuth(&x.req.Section, h1.Authorization)
}

// loginNeedsHTTP1 reports whether a 401 leaves the client nothing but a login that takes several requests on one connection: it is amid
// one, or is offered NTLM and no other kind. Negotiate alone is mostly Kerberos, which takes one request, and does in any version; and
// not every client can change that.
func (x *exchange) loginNeedsHTTP1(res *h1.Response) bool {
	if x.logsIn() {
		return headers.HasConnAuth(&res.Section, h1.WWWAuthenticate)
	}
	ntlm := false
	for _, line := range headers.Values(&res.Section, h1.WWWAuthenticate) {
		for offer := range bytes.SplitSeq([]byte(line), []byte(",")) {
			if !headers.ListsConnAuth(offer) {
				return false
			}
			ntlm = ntlm || headers.EqualFold(bytes.TrimSpace(offer), "ntlm")
		}
	}
	return ntlm
}
