package retry404

import (
	"path"
	"strings"

	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
)

// A member ignores the query of app.js?ver=2, and sends the script that it has. No 404 reveals a
// wrong one, so caches must not keep any until all members have the same version.

// revalidation is the filter that makes them ask again.
type revalidation struct{}

var revalidationRule = &filter.Rule{Filter: revalidation{}, Setting: "retry_404", From: "proxy"}

func (revalidation) Explain(e *filter.Explanation) {
	if e.Forwarded {
		e.Add("Cache-Control: no-cache, while the farm has several versions")
	}
}

func (revalidation) EditResponse(_ *filter.Request, res *filter.Response) {
	if res.Source != filter.FromTunnel {
		headers.RequireRevalidation(res.Head)
	}
}

// hasVersionInQuery reports whether an asset's query may name its version. That of an image more
// often names a size, and scaling it again for each visitor would be costly.
func hasVersionInQuery(r *filter.Request) bool {
	if r.Query == "" {
		return false
	}
	if classify.Of(r.Head, r.Path.Normalized).Kind == classify.Script || path.Ext(r.Path.Normalized) == ".wasm" {
		return true
	}
	for parameter := range strings.SplitSeq(r.Query, "&") {
		name, _, hasValue := strings.Cut(parameter, "=")
		if !hasValue || name == "v" || name == "ver" || name == "version" {
			return true
		}
	}
	return false
}
