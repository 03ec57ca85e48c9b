package router

import (
	"cmp"
	"errors"
	"fmt"

	"backhand/candidacy"
	"backhand/proxy/internal/copies"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/access"
	"backhand/proxy/internal/routing/filter/compress"
	"backhand/proxy/internal/routing/filter/errorpages"
	"backhand/proxy/internal/routing/filter/forwardauth"
	"backhand/proxy/internal/routing/filter/header"
	"backhand/proxy/internal/routing/filter/hold"
	"backhand/proxy/internal/routing/filter/limit"
	"backhand/proxy/internal/routing/filter/redirect"
	"backhand/proxy/internal/routing/filter/retry404"
	"backhand/proxy/internal/routing/filter/rewrite"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/route"
)

// ruleKind is a kind of route rule.
type ruleKind struct {
	setting string // the name in the configuration file
	// access marks a rule that restricts access. Routes can inherit it, it also guards rewritten
	// paths, and it is part of the access digest. Its filter must be a filter.Guard.
	access  bool
	combine combination
	traits  filter.Traits
	// compile returns a route's filter, and whether the route has the setting.
	compile func(r *ruleInput) (filter.Filter, bool)
}

// ruleKinds lists the kinds of rules, at most 64, in order of execution. The rules of a request,
// Explain, Bypasses and AccessDigests are all derived from it.
var ruleKinds = []ruleKind{
	{"redirect", false, firstRoute, filter.NeedsHTTPS, func(r *ruleInput) (filter.Filter, bool) {
		return redirect.HTTPS{Status: r.Answer}, r.Redirect == route.RedirectHTTPS
	}},
	{"answer", true, inheritedRoutes, filter.FixedResponse, func(r *ruleInput) (filter.Filter, bool) {
		return r.compileAnswer(), deniesAccess(r.Route)
	}},
	{"deny", true, allRoutes, 0, func(r *ruleInput) (filter.Filter, bool) {
		return access.Deny{Networks: access.NewNetworks(r.index, r.Deny, r.denied)}, r.Deny != nil
	}},
	{"allow", true, routesInEffect, filter.KnownClients | filter.AllowList, func(r *ruleInput) (filter.Filter, bool) {
		return access.Allow{Networks: access.NewNetworks(r.index, r.Allow, r.allowed)}, r.Allow != nil
	}},
	{"client_cert", true, firstRoute, filter.KnownClients | filter.NeedsTLS, func(r *ruleInput) (filter.Filter, bool) {
		return access.ClientCert{}, r.ClientCert
	}},
	// Limits by address, by header or cookie, and by user are separate kinds, so that a key that
	// clients can invent never replaces a limit by address.
	{"rate", true, routesInEffect, filter.CountsRequests, func(r *ruleInput) (filter.Filter, bool) {
		return r.compileRate(access.ByAddress)
	}},
	{"rate", true, routesInEffect, filter.CountsRequests, func(r *ruleInput) (filter.Filter, bool) {
		return r.compileRate(access.ByHeader, access.ByCookie)
	}},
	{"rate", true, routesInEffect, filter.CountsRequests, func(r *ruleInput) (filter.Filter, bool) {
		return r.compileRate(access.ByUser)
	}},
	// The rate limits precede the password check, to bound guessing.
	{"users", true, routesInEffect, filter.KnownClients | filter.NeedsHTTPS, func(r *ruleInput) (filter.Filter, bool) {
		return access.Users(r.Users), r.Users != ""
	}},
	{"forward_auth", true, routesInEffect, filter.KnownClients, func(r *ruleInput) (filter.Filter, bool) {
		if r.ForwardAuth == nil {
			return nil, false
		}
		return r.compileForwardAuth(r.ForwardAuth), true
	}},
	{"redirect", false, firstRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		if r.Redirect == "" || r.Redirect == route.RedirectHTTPS || rewrite.IsTemplate(r.PathRegex, r.Redirect) {
			return redirect.Captures{Target: r.template, Prefix: r.prefix, Status: r.Answer}, r.template != nil && r.To == ""
		}
		url, err := redirect.Parse(r.Redirect, r.prefix, r.Answer)
		r.errs = append(r.errs, err)
		return url, true
	}},
	{"answer", false, firstRoute, filter.FixedResponse, func(r *ruleInput) (filter.Filter, bool) {
		return r.compileAnswer(), r.Answer != 0 && r.Redirect == ""
	}},
	{"max_body", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return limit.MaxBody(r.MaxBody), r.MaxBody != 0
	}},
	{"response_head", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return limit.ResponseHead(r.ResponseHead), r.ResponseHead != 0
	}},
	{"buffer", false, narrowestOfAll, 0, func(r *ruleInput) (filter.Filter, bool) {
		return limit.Buffer(r.Buffer), r.Buffer != ""
	}},
	{"sticky", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return limit.Sticky{IsOn: r.Sticky}, r.Sticky != nil
	}},
	{"long_poll", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return limit.LongPoll(r.LongPoll != nil && *r.LongPoll), r.LongPoll != nil
	}},
	{"keep_copies", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return copies.Keep(r.KeepCopies), r.KeepCopies != 0
	}},
	// hold precedes retry_404, so that a request that has waited can be repeated too.
	{"hold", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return hold.Timeout(r.Hold), r.Hold != 0
	}},
	{"retry_404", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return retry404.Enabled(r.Retry404 != nil && *r.Retry404), r.Retry404 != nil
	}},
	{"request_headers", false, allRoutesReversed, 0, func(r *ruleInput) (filter.Filter, bool) {
		return header.NewRequest(r.headerRules(r.RequestFields, false)), len(r.RequestFields) > 0
	}},
	{"to", false, firstRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		if r.template != nil {
			return rewrite.Captures{Target: r.template, Prefix: r.prefix}, r.To != ""
		}
		return rewrite.Prefix{From: r.prefix, To: r.To}, r.To != ""
	}},
	{"rewrite_location", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		mode := rewrite.Location(r.RewriteLocation)
		switch mode {
		case "", rewrite.LocationAuto, rewrite.LocationOff, rewrite.LocationAlways:
		default:
			r.errs = append(r.errs, fmt.Errorf("rewrite_location is %q, want true, false or always", mode))
		}
		return mode, mode != ""
	}},
	{"response_headers", false, allRoutesReversed, 0, func(r *ruleInput) (filter.Filter, bool) {
		return header.Response(r.headerRules(r.ResponseFields, true)), len(r.ResponseFields) > 0
	}},
	{"error_pages", false, allByNarrowness, 0, func(r *ruleInput) (filter.Filter, bool) {
		byKey := errorpages.Pages{}
		for key, page := range r.responses.ErrorPages {
			byKey[key] = nil
			if page != nil {
				byKey[key] = page
			}
		}
		return byKey, r.responses.ErrorPages != nil
	}},
	{"intercept_errors", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		intercept := r.responses.InterceptErrors
		if intercept == nil || !*intercept {
			return errorpages.Intercept{}, intercept != nil
		}
		if statuses := r.responses.InterceptStatuses; statuses != nil {
			return errorpages.Intercept(statuses), true
		}
		return errorpages.Intercept{"5xx"}, true
	}},
	// The header rules precede compression, so that they can prevent it and cannot remove its Vary.
	{"compress", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return compress.Codings(r.responses.Compress), r.responses.Compress != nil
	}},
	{"compress_types", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return compress.Types(r.responses.CompressTypes), r.responses.CompressTypes != nil
	}},
	{"compress_min_size", false, narrowestRoute, 0, func(r *ruleInput) (filter.Filter, bool) {
		return compress.MinSize(r.responses.CompressMinSize), r.responses.CompressMinSize != 0
	}},
}

// FarmFactory returns the farm to which a filter sends subrequests.
type FarmFactory = func(name string, chain *candidacy.Chain) filter.Farm

// ruleInput is a route whose rules are being compiled.
type ruleInput struct {
	*Route
	responses route.ResponseRules // zero if the route has none
	newFarm   FarmFactory
	errs      []error
}

func (r *ruleInput) compileAnswer() *access.Answer {
	a := &access.Answer{Status: r.Answer}
	if r.hasBody() {
		a.Body, a.ContentType = []byte(r.Body), cmp.Or(r.ContentType, "text/plain; charset=utf-8")
	}
	return a
}

// compileForwardAuth returns the filter, which must not be used if it has recorded an error.
func (r *ruleInput) compileForwardAuth(a *route.ForwardAuth) *forwardauth.Guard {
	s := forwardauth.Settings{
		Farm: r.newFarm(a.Farm, a.Chain), Host: a.Host, Target: a.Target,
		CopyHeaders: a.CopyHeaders, Login: a.Login, Timeout: a.Timeout,
		AmbiguousPaths: a.AllowAmbiguousPaths,
	}
	for _, f := range a.RequestFields {
		s.RequestHeaders = append(s.RequestHeaders, header.Field(f))
	}
	guard, setting, err := forwardauth.Compile(s)
	switch {
	case err != nil:
		r.errs = append(r.errs, fmt.Errorf("forward_auth.%s: %w", setting, err))
	case !hop.ValidFarm(a.Farm) || a.Chain == nil:
		r.errs = append(r.errs, errors.New("forward_auth needs a farm and a chain"))
	}
	return guard
}

// headerRules compiles the valid fields, and records the errors of the others.
func (r *ruleInput) headerRules(fields []route.Field, response bool) (rules []header.Rule) {
	for _, f := range fields {
		if rule, err := header.Compile(header.Field(f), response); err != nil {
			r.errs = append(r.errs, fmt.Errorf("header %q: %w", f.Name, err))
		} else {
			rules = append(rules, rule)
		}
	}
	return rules
}

// compileFilters sets r.rules. from names the route for Explain. The result may contain nil errors.
func (r *Route) compileFilters(from string, newFarm FarmFactory) []error {
	in := ruleInput{Route: r, responses: *cmp.Or(r.Responses, &route.ResponseRules{}), newFarm: newFarm}
	r.rules = make([]*filter.Rule, len(ruleKinds))
	for k, kind := range ruleKinds {
		if f, isSet := kind.compile(&in); isSet {
			r.rules[k] = &filter.Rule{Filter: f, Setting: kind.setting, From: from, Access: kind.access, Traits: kind.traits}
			r.kinds |= 1 << k
		}
	}
	return in.errs
}
