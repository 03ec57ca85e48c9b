package routedrift

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/proxy/route"
)

// description is the text from which a route's digest is made. Agents of different releases compare
// digests, so the names and formats here change only together with version.
type description []byte

// add appends a setting unless it has its zero value, so that releases with different settings agree.
func add[T comparable](d *description, name string, value T) {
	var unset T
	if value != unset {
		*d = fmt.Appendf(*d, "%s=%q ", name, fmt.Sprint(value))
	}
}

func addList[T comparable](d *description, name string, values []T) {
	for _, v := range values {
		*d = fmt.Appendf(*d, "%s+=%q ", name, fmt.Sprint(v))
	}
	add(d, name, values != nil && len(values) == 0) // an empty list may turn something off
}

func addOptional(d *description, name string, value *bool) {
	if value != nil {
		add(d, name, fmt.Sprint(*value))
	}
}

// describeRoute returns the settings of r, without its hosts and without the values that are local
// to a host: ports, paths and contents of files, header values that name the node, and environment
// variables in headers and the body. Networks are left to the comparison of access rules.
func describeRoute(cfg *config.Config, r config.Route) string {
	d := new(description)
	add(d, "listen", len(r.Listen) > 0)
	add(d, "path", r.Path)
	addList(d, "files", slices.Sorted(slices.Values(r.Files)))
	add(d, "when", r.When)
	add(d, "path_regex", r.PathRegex)
	add(d, "host_regex", r.HostRegex)
	add(d, "redirect", r.Redirect)
	add(d, "answer", r.Answer)
	add(d, "farm", r.Farm)
	add(d, "split", r.Split.String())
	add(d, "to", r.To)
	if r.Chain != nil {
		addList(d, "chain", r.Chain.Text())
	}
	add(d, "when_empty", r.WhenEmpty)
	addList(d, "retry_on", r.RetryOn)
	addList(d, "error_on", r.ErrorOn)
	add(d, "hedge", r.Hedge)
	add(d, "sitemap", r.Sitemap)
	d.addAccessRules(cfg, &r.Rules)
	d.addOtherRules(cfg, &r.Rules)
	return string(*d)
}

func (d *description) addAccessRules(cfg *config.Config, r *route.Rules) {
	add(d, "no_inherit", r.NoInherit)
	add(d, "deny", r.Deny != nil)
	add(d, "allow", r.Allow != nil)
	add(d, "client_cert", r.ClientCert)
	add(d, "rate", r.Rate.Requests)
	add(d, "rate.per", int64(r.Rate.Per))
	add(d, "burst", r.Rate.Burst)
	add(d, "rate_by", r.RateBy)
	add(d, "rate_shared", r.RateShared)
	add(d, "rate_headers", r.RateHeaders)
	add(d, "users", r.Users != "")
	a := r.ForwardAuth
	if a == nil {
		return
	}
	add(d, "forward_auth.farm", a.Farm)
	if a.Chain != nil {
		addList(d, "forward_auth.chain", a.Chain.Text())
	}
	add(d, "forward_auth.host", a.Host)
	add(d, "forward_auth.target", a.Target)
	addList(d, "forward_auth.copy_headers", a.CopyHeaders)
	d.addHeaders(cfg, "forward_auth.request_headers", a.RequestFields)
	add(d, "forward_auth.login", a.Login)
	add(d, "forward_auth.timeout", int64(a.Timeout))
	add(d, "forward_auth.allow_ambiguous_paths", a.AllowAmbiguousPaths)
}

func (d *description) addOtherRules(cfg *config.Config, r *route.Rules) {
	add(d, "body", cfg.Hide(r.Body))
	add(d, "content_type", r.ContentType)
	add(d, "max_body", r.MaxBody)
	add(d, "response_head", int64(r.ResponseHead))
	add(d, "buffer", string(r.Buffer))
	addOptional(d, "sticky", r.Sticky)
	addOptional(d, "long_poll", r.LongPoll)
	add(d, "hold", int64(r.Hold))
	addOptional(d, "retry_404", r.Retry404)
	add(d, "keep_copies", int64(r.KeepCopies))
	d.addHeaders(cfg, "request_headers", r.RequestFields)
	d.addHeaders(cfg, "response_headers", r.ResponseFields)
	add(d, "rewrite_location", r.RewriteLocation)
	if res := r.Responses; res != nil {
		addList(d, "error_pages", slices.Sorted(maps.Keys(res.ErrorPages)))
		addOptional(d, "intercept_errors", res.InterceptErrors)
		addList(d, "intercept_statuses", res.InterceptStatuses)
		addList(d, "compress", res.Compress)
		addList(d, "compress_types", res.CompressTypes)
		add(d, "compress_min_size", res.CompressMinSize)
	}
}

func (d *description) addHeaders(cfg *config.Config, name string, fields []route.Field) {
	for _, f := range fields {
		if f.Value != "" && (f.Value == cfg.Node.Name || f.Value == cfg.Node.Zone) {
			f.Value = "{node}"
		}
		add(d, name, fmt.Sprintf("%q %q %t %q", strings.ToLower(f.Name), cfg.Hide(f.Value), f.Add, cfg.Hide(f.Regex)))
	}
}
