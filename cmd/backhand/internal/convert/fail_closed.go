package convert

import (
	"cmp"
	"fmt"
	"slices"
)

// denyRisk classifies which requests an unconverted directive could have denied.
type denyRisk int

const (
	deniesNothing denyRisk = iota
	// deniesProxied is for redirects, rewrites and unknown directives. The local web server still
	// applies them to the requests that it serves.
	deniesProxied
	// deniesAny is for access rules. They are not left to the local web server, which sees the
	// agent's address instead of the client's until it is reconfigured.
	deniesAny
)

const (
	// clientCertDirectives matter only to rules that require a client certificate.
	clientCertDirectives = "ssl_client_certificate ssl_crl ssl_ocsp sslcacertificate* " +
		"sslcarevocation* sslocspenable"
	// rewritePhaseDirectives are the directives that can run before a converted redirect or return.
	rewritePhaseDirectives = "include* return rewrite rewriterule"
)

// requireFailClosed records that d is not converted and could deny requests, despite its name.
func (d *directive) requireFailClosed(reason string) {
	d.addNote(NotConverted, reason)
	d.mustFailClosed = true
}

func (c *converter) denyRiskOf(d *directive) denyRisk {
	switch known := c.dialect; {
	case len(d.args) == 1 && d.matches("*/off"):
		return deniesNothing
	case known.canDeny(d):
		return deniesAny
	case d.matches(known.redirectDirectives):
		return deniesProxied
	case c.Format == "haproxy", d.matches(known.ignoredDirectives), d.matches(known.localDirectives), d.matches(known.filterDirectives):
		return deniesNothing
	case known.lookupReason(d) == "":
		return deniesProxied
	}
	return deniesNothing
}

// failClosedScopes runs after conversion. For each unconverted directive that could deny requests,
// it makes the rules in its scope respond with 403. It reports whether any rule changed.
func (c *converter) failClosedScopes(top *directive) (changed bool) {
	for _, r := range c.allRules() {
		r.markConverted()
	}
	for _, t := range c.tables {
		t.markConverted()
	}
	top.containsFunc(func(d *directive) bool {
		if d.denyChecked || d == top {
			return false
		}
		risk := deniesAny
		if !d.mustFailClosed {
			handled := d.converted || d.isContainer || d.notes != nil
			if d.defaultNote != (conversionNote{}) || (handled && d.notConvertedReason() == "") {
				return false
			}
			risk = c.denyRiskOf(d)
		}
		if risk != deniesNothing {
			d.denyChecked = true
			changed = c.failClosedScope(d, risk) || changed
		}
		return false
	})
	return changed
}

// failClosedScope makes the rules that d applies to return 403. It reports whether there are any.
func (c *converter) failClosedScope(d *directive, risk denyRisk) (found bool) {
	block, only := c.enclosingScope(d)
	for e := d; e != block; e = e.parent {
		if e.closedScope != "" { // already closed, by a narrower condition than its block
			return false
		}
	}
	local, sites := false, block.sites
	if block.parent == nil {
		sites = c.sites
	}
	for _, s := range sites {
		var rules []*rule
		for _, r := range s.rules {
			switch {
			case !r.governedBy(d, block) || !r.overlaps(only) || (r.deniesAll && !r.failedClosed):
			case r.viaLocalServer && risk == deniesProxied:
				local = true
			case only.condition == "" || r.failedClosed:
				r.markFailedClosed(d)
				found = true
			default:
				part := newRule(r.and(only.condition), r.sources...)
				part.scope = r.scope
				part.earlyResponder = r.earlyResponder
				part.viaLocalServer = r.viaLocalServer
				part.markFailedClosed(d)
				rules, found = append(rules, part), true
			}
			rules = append(rules, r)
		}
		s.rules = rules
	}
	switch {
	case found:
		d.addNote(NotConverted, cmp.Or(d.notConvertedReason(), c.reasonFor(d)))
		d.closedScope = describeScope(block, only.condition != "")
	case local:
		d.notes, d.defaultNote = nil, conversionNote{LeftToWebServer, ""}
	case d.notes == nil:
		d.defaultNote = conversionNote{NotNeeded, "no request that it applies to is passed to a server"}
	}
	return found
}

// enclosingScope returns the nearest block around d that has rules, and a condition that holds for
// all requests in that block to which d applies.
func (c *converter) enclosingScope(d *directive) (block *directive, only match) {
	only = matchAll
	for block = d; block.parent != nil && (block == d || block.sites == nil); block = block.parent {
		only = only.and(block.appliesTo.condition)
		only.requiredPrefix = cmp.Or(only.requiredPrefix, block.appliesTo.requiredPrefix)
	}
	return block, only
}

// governedBy reports whether d, whose nearest block with rules is block, applies to the rule.
func (r *rule) governedBy(d, block *directive) bool {
	i := slices.Index(r.scope, block)
	switch {
	case i < 0 && block.parent != nil:
		return false
	case d.matches(clientCertDirectives) && r.get("client_cert") == "" && !r.failedClosed:
		return false
	case d.matches("limit_req limit_conn") && r.scope.findEffective(d.name+"_dry_run").arg(0) == "on":
		return false
	case r.earlyResponder != nil && !d.matches(clientCertDirectives+" ssl_verify_client bind .if"):
		return d.matches(rewritePhaseDirectives) && (i < len(r.scope)-1 || d.order < r.earlyResponder.order)
	}
	replaceable := d.matches("limit_req ssl_client_certificate sslcacertificatefile")
	for _, inner := range r.scope[i+1:] {
		if inner != d.parent && slices.ContainsFunc(inner.children, func(e *directive) bool {
			return e.name == d.name && (replaceable || (len(e.args) == 1 && e.matches("*/off")))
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

// failClosed makes r respond with 403 because d is not converted. r must match exactly d's scope.
func (r *rule) failClosed(d *directive, reason string) {
	r.markFailedClosed(d)
	if d != nil {
		d.addNote(NotConverted, reason)
		d.closedScope, d.denyChecked = cmp.Or(d.closedScope, describeScope(d.parent, true)), true
	}
}

// markFailedClosed is like failClosed, but adds no note to d.
func (r *rule) markFailedClosed(d *directive) {
	r.deny(d)
	r.failedClosed = true
}

func (t *table) markConverted() {
	from := slices.Clone(t.sources)
	for _, e := range t.entries {
		from = append(from, e.sources...)
	}
	for _, d := range from {
		if d != nil {
			d.converted = true
		}
	}
}

func (c *converter) allRules() []*rule { return rulesOf(c.sites) }

func rulesOf(sites []*site) (all []*rule) {
	for _, s := range sites {
		all = append(all, s.rules...)
	}
	return all
}

// webServerNote returns the remark for a directive that only a web server can carry out. It is
// left to the web server only if the requests that it affects still go there.
func (c *converter) webServerNote(d *directive, reason string) conversionNote {
	block, _ := c.enclosingScope(d)
	filter := d.matches(c.dialect.filterDirectives) && !d.isInside("<directory* <files* location/@*")
	errorPage := d.matches("error_page errordocument")
	local := false
	for _, r := range rulesOf(block.sites) {
		if !slices.Contains(r.scope, block) {
			continue
		}
		local = local || r.viaLocalServer
		affected := r.get("farm")+r.get("to") != "" || r.failedClosed || (errorPage && r.returnsErrorStatus())
		if filter && affected && !r.viaLocalServer && (errorPage || r.governedBy(d, block)) {
			return conversionNote{NotConverted, "proxied requests no longer pass through the web server, and the " +
				"agent does not do this: configure it on the members"}
		}
	}
	switch {
	case local:
		return conversionNote{LeftToWebServer, reason}
	case d.isInside("location/@* upstream"):
		return conversionNote{NotConverted, "only the web server could use it, and no route leads there"}
	}
	return conversionNote{NotNeeded, "it affects only requests that the web server serves, and there are none"}
}
