package proxy

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
)

// maxBody returns how many bytes the request's body may have; 0 or less: any number.
func (x *exchange) maxBody() int64 { return cmp.Or(x.terms.MaxBody, x.site.MaxBody) }

// responseHead returns how long a member may take to answer the request.
func (x *exchange) responseHead() time.Duration {
	return cmp.Or(x.terms.ResponseHeaderTimeout, x.site.ResponseHead)
}

// appendTerms tells an agent the terms, if there are any. hop is the value of that field.
func (x *exchange) appendTerms(b, hopValue []byte) []byte {
	if x.terms == (hop.RouteLimits{}) {
		return b
	}
	b = append(b, hop.HeaderTerms+": "...)
	from := len(b)
	b = append(strconv.AppendInt(b, x.terms.MaxBody, 10), ',')
	b = strconv.AppendInt(b, x.terms.ResponseHeaderTimeout.Milliseconds(), 10)
	if x.h.cfg.Proof != nil {
		c := x.claim(false, x.h.cfg.Self)
		c.Hop, c.Limit = hopValue, b[from:] // no limit has a comma: neither proof passes for the other
		b = x.h.cfg.Proof.Append(append(b, ' '), c)
	}
	return append(b, "\r\n"...)
}

// hopTerms returns the terms that came over a believed hop. What is malformed, or not proved, is none.
func (x *exchange) hopTerms() hop.RouteLimits {
	if !x.req.Has(h1.BackhandOther) {
		return hop.RouteLimits{}
	}
	line, found := x.req.Lookup(hop.HeaderTerms)
	if !found {
		return hop.RouteLimits{}
	}
	said, proof, _ := strings.Cut(headers.UnsafeString(line), " ")
	t, ok := hop.ParseRouteLimits(said)
	if ok && x.h.cfg.Proof != nil {
		c, _ := x.hopClaim()
		c.Limit = line[:len(said)]
		ok = len(proof) <= hop.MaxProofLen && x.h.cfg.Proof.Check(proof, c) == nil
	}
	if !ok {
		return hop.RouteLimits{}
	}
	return t
}
