package convert

import (
	"cmp"
	"fmt"
	"slices"
)

// threat says which requests a directive could deny if it is not converted.
type threat int

const (
	harmless threat = iota
	// deniesProxied is for redirects, rewrites and unknown directives. The local web server still
	// applies them to the requests that it serves.
	deniesProxied
	// deniesAny is for access rules. They are not left to the local web server, which sees the
	// agent's address instead of the client's until it is reconfigured.
	deniesAny
)

const (
	// clientCertificateChecks matter only to rules that require a client certificate.
	clientCertificateChecks = "ssl_client_certificate ssl_crl ssl_ocsp sslcacertificate* " +
		"sslcarevocation* sslocspenable"
	// rewritePhase are the directives that can run before a converted redirect or return.
	rewritePhase = "include* return rewrite rewriterule"
)

// fail records that d is not converted and could deny requests, whatever its name suggests.
func (d *directive) fail(why string) {
	d.note(Lost, why)
	d.failed = true
}

// threatOf classifies a directive by its name and arguments.
func (c *converter) threatOf(d *directive) threat {
	switch known := c.dialect; {
	case len(d.args) == 1 && d.is("*/off"):
		return harmless
	case known.denies(d):
		return deniesAny
	case d.is(known.diverts):
		return deniesProxied
	case c.From == "haproxy", d.is(known.needless), d.is(known.files), d.is(known.filters):
		return harmless
	case known.reason(d) == "":
		return deniesProxied
	}
	return harmless
}

// closeScopes is the final pass: each directive that could deny a request and is not converted
// closes the rules in its scope. It reports whether any rule changed.
func (c *converter) closeScopes(top *directive) (changed bool) {
	for _, r := range c.rules() {
		r.markConverted()
	}
	for _, t := range c.tables {
		t.markConverted()
	}
	top.has(func(d *directive) bool {
		if d.checked || d == top {
			return false
		}
		threat := deniesAny
		if !d.failed {
			handled := d.converted || d.frame || d.notes != nil
			if d.spare != (note{}) || handled && d.lostReason() == "" {
				return false
			}
			threat = c.threatOf(d)
		}
		if threat != harmless {
			d.checked = true
			changed = c.closeScope(d, threat) || changed
		}
		return false
	})
	return changed
}

// closeScope closes the rules to which d applies, and reports whether there are any.
func (c *converter) closeScope(d *directive, threat threat) (found bool) {
	block, only := c.enclosingScope(d)
	for e := d; e != block; e = e.parent {
		if e.closed != "" { // already closed, by a narrower condition than its block
			return false
		}
	}
	local := false
	for _, s := range c.sites {
		var rules []*rule
		for _, r := range s.rules {
			switch {
			case !r.governedBy(d, block) || !r.overlaps(only) || r.shut && !r.closed:
			case r.local && threat == deniesProxied:
				local = true
			case only.when == "" || r.closed:
				r.markClosed(d)
				found = true
			default:
				part := newRule(r.and(only.when), r.from...)
				part.scope, part.early, part.local = r.scope, r.early, r.local
				part.markClosed(d)
				rules, found = append(rules, part), true
			}
			rules = append(rules, r)
		}
		s.rules = rules
	}
	switch {
	case found:
		d.note(Lost, cmp.Or(d.lostReason(), c.reasonFor(d)))
		d.closed = describeScope(block, only.when != "")
	case local:
		d.notes, d.spare = nil, note{Stays, ""}
	case d.notes == nil:
		d.spare = note{Needless, "no request that it applies to is passed to a server"}
	}
	return found
}

// enclosingScope returns the nearest block around d that has rules, and a condition that holds for
// all requests in that block to which d applies.
func (c *converter) enclosingScope(d *directive) (block *directive, only match) {
	only = everything
	for block = d; block.parent != nil && (block == d || !block.hasRules); block = block.parent {
		only = only.and(block.only.when)
		only.begins = cmp.Or(only.begins, block.only.begins)
	}
	return block, only
}

// governedBy reports whether d, whose nearest block with rules is block, applies to the rule.
func (r *rule) governedBy(d, block *directive) bool {
	i := slices.Index(r.scope, block)
	switch {
	case i < 0 && block.parent != nil:
		return false
	case d.is(clientCertificateChecks) && r.get("client_cert") == "" && !r.closed:
		return false
	case r.early != nil && !d.is(clientCertificateChecks+" ssl_verify_client bind .if"):
		return d.is(rewritePhase) && (i < len(r.scope)-1 || d.order < r.early.order)
	}
	replaceable := d.is("limit_req ssl_client_certificate sslcacertificatefile")
	for _, inner := range r.scope[i+1:] {
		if inner != d.parent && slices.ContainsFunc(inner.block, func(e *directive) bool {
			return e.name == d.name && (replaceable || len(e.args) == 1 && e.is("*/off"))
		}) {
			return false
		}
	}
	return true
}

func describeScope(block *directive, partly bool) string {
	name := "all sites"
	if block != nil && block.parent != nil && block.name != "http" {
		name = fmt.Sprintf("%s (%s:%d)", block.text, block.file, block.line)
	}
	if partly {
		return "the matching requests of " + name
	}
	return name
}

// close closes a rule whose condition is already the scope of d.
func (r *rule) close(d *directive, why string) {
	if r.markClosed(d); d != nil {
		d.note(Lost, why)
		d.closed, d.checked = cmp.Or(d.closed, describeScope(d.parent, true)), true
	}
}

// markClosed makes the rule answer 403 on account of d.
func (r *rule) markClosed(d *directive) {
	r.refuse(d)
	r.closed = true
}

func (t *table) markConverted() {
	from := t.from
	for _, e := range t.entries {
		from = slices.Concat(from, e.from)
	}
	for _, d := range from {
		if d != nil {
			d.converted = true
		}
	}
}

// rules returns the rules of all sites.
func (c *converter) rules() (all []*rule) {
	for _, s := range c.sites {
		all = append(all, s.rules...)
	}
	return all
}

// webServerNote returns the remark for a directive that only a web server can carry out. It is
// left to the web server only if the requests that it affects still go there.
func (c *converter) webServerNote(d *directive, why string) note {
	block, _ := c.enclosingScope(d)
	filter := d.is(c.dialect.filters) && !d.inside("<directory* <files* location/@*")
	errorPage := d.is("error_page errordocument")
	local := false
	for _, r := range c.rules() {
		if !slices.Contains(r.scope, block) {
			continue
		}
		local = local || r.local
		affected := r.get("farm")+r.get("to") != "" || r.closed || errorPage && r.refuses()
		if filter && affected && !r.local && (errorPage || r.governedBy(d, block)) {
			return note{Lost, "proxied requests no longer pass through the web server, and the " +
				"agent does not do this: configure it on the members"}
		}
	}
	switch {
	case local:
		return note{Stays, why}
	case d.inside("location/@* upstream"):
		return note{Lost, "only the web server could use it, and no route leads there"}
	}
	return note{Needless, "it affects only requests that the web server serves, and there are none"}
}
