package retry404

import (
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/routing/filter"
)

// IsAsset reports whether a request is a GET or HEAD for a script, style, image or font.
func IsAsset(req *h1.Request, urlPath string) bool {
	return isRead(req) && classify.Of(req, urlPath).IsPartOfPage()
}

func isRead(req *h1.Request) bool {
	return req.MethodID == h1.MethodGet || req.MethodID == h1.MethodHead
}

// rulesOutHTML reports whether HTML means that a member lacks the file, because single-page
// applications return it for any unknown path. A script without the extension may come from a
// program that calls all its output HTML.
func rulesOutHTML(r *filter.Request) bool {
	purpose := classify.Of(r.Head, r.Path.Normalized)
	return purpose.IsPartOfPage() && purpose.File == node.FileScript
}
