package copies

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/message/headers"
)

// maxTarget limits the length of a URL with a copy.
const maxTarget = 2 << 10

// Key names a copy. A client gets one only if its request was routed like the anonymous one.
type Key struct {
	Listener string `json:"Listener"`
	Scheme   string `json:"Scheme"`
	Host     string `json:"Host"`
	Target   string `json:"Target"`

	Farm     string `json:"Farm"`
	Upstream string `json:"Upstream"` // the host and target for the member, as far as a route has changed them
	IsPage   bool   `json:"IsPage"`   // the request asks for HTML
}

// Clone returns a key that shares no memory with a request.
func (k Key) Clone() Key {
	for _, s := range []*string{&k.Listener, &k.Scheme, &k.Host, &k.Target, &k.Farm, &k.Upstream} {
		*s = strings.Clone(*s)
	}
	return k
}

// Normalize returns the key with its percent escapes in upper case, because both cases mean the
// same (RFC 9110, section 4.2.3). spelling is the original target, if that differs.
func (k Key) Normalize() (_ Key, spelling string) {
	if target := upperEscapes(k.Target); target != k.Target {
		k.Target, spelling = target, k.Target
	}
	k.Upstream = upperEscapes(k.Upstream)
	return k, spelling
}

var percentEscape = regexp.MustCompile(`%[[:xdigit:]]{2}`)

func upperEscapes(text string) string {
	if !strings.Contains(text, "%") {
		return text
	}
	return percentEscape.ReplaceAllStringFunc(text, strings.ToUpper)
}

// spelled undoes Normalize for the target.
func (k Key) spelled(spelling string) Key {
	k.Target = cmp.Or(spelling, k.Target)
	return k
}

// trackers are the parameters, besides utm_*, that only tell a link's origin.
var trackers = strings.Fields("fbclid gclid gbraid wbraid msclkid mc_cid mc_eid igshid")

// Target returns a request target without tracking parameters. query may have its question mark.
func Target(path, query string) string {
	if query == "" {
		return path
	}
	kept := slices.DeleteFunc(strings.Split(strings.TrimPrefix(query, "?"), "&"), func(parameter string) bool {
		name, _, _ := strings.Cut(parameter, "=")
		return strings.HasPrefix(name, "utm_") || slices.Contains(trackers, name)
	})
	if len(kept) == 0 {
		return path
	}
	return path + "?" + strings.Join(kept, "&")
}

// FindObstacle returns why a request without a body can never get a copy, or "".
func FindObstacle(req *h1.Request) string {
	switch {
	case req.MethodID != h1.MethodGet:
		return "the method is not GET"
	case req.Has(h1.Authorization):
		return "the request has credentials"
	case req.Has(h1.Range):
		return "the request has a range"
	case len(req.Upgrade) > 0, bytes.HasPrefix(req.Value(h1.Accept), []byte("text/event-stream")):
		return "the request is for a stream"
	case len(req.Target) > maxTarget:
		return "the URL is too long"
	}
	return ""
}

// isSubresource reports whether a browser is loading a part of a page. It says so only over HTTPS.
// Otherwise the Referer tells it from a monitor. Behind a service worker, or without a file name,
// only Accept shows a style sheet or an image.
func isSubresource(req *h1.Request, purpose classify.Request) bool {
	accept := req.Value(h1.Accept)
	acceptsPart := bytes.HasPrefix(accept, []byte("text/css")) || bytes.HasPrefix(accept, []byte("image/"))
	if purpose.IsDeclared {
		return purpose.IsPartOfPage() || acceptsPart
	}
	return (purpose.HasFileName() || acceptsPart) && req.Has(h1.Referer)
}

// A request is anonymous if it has only the headers below. Any other one may be an API key. A name
// that ends in a hyphen is a prefix. A CDN's headers are listed singly, because some name a user.
var (
	// traitHeaders describe a visitor, so a page may depend on them.
	traitHeaders = strings.Fields(`user-agent accept accept-language accept-charset referer from dnt
		save-data upgrade-insecure-requests x-requested-with sec-fetch- sec-ch- sec-gpc
		cf-ipcountry cf-ipcity cf-ipcontinent cf-iplatitude cf-iplongitude cf-region cf-region-code
		cf-metro-code cf-postal-code cf-timezone cf-device-type cloudfront-is-
		cloudfront-viewer-country cloudfront-viewer-country-name cloudfront-viewer-country-region
		cloudfront-viewer-city cloudfront-viewer-time-zone cloudfront-viewer-asn
		cdn-requestcountrycode cdn-requeststatecode cdn-mobiledevice`)
	// transportHeaders describe how the request has arrived.
	transportHeaders = strings.Fields(`host connection keep-alive te accept-encoding priority
		cache-control pragma if-none-match if-modified-since content-length purpose sec-purpose
		via cdn-loop forwarded x-forwarded-for x-forwarded-proto x-forwarded-host x-forwarded-port
		x-forwarded-server x-forwarded-scheme x-forwarded-ssl x-real-ip true-client-ip
		x-request-id x-request-start traceparent tracestate x-cloud-trace-context x-amzn-trace-id
		cf-ray cf-visitor cf-connecting-ip cf-connecting-ipv6 cf-pseudo-ipv4 cf-ew-via cf-warp-tag-id
		x-amz-cf-id cloudfront-forwarded-proto cloudfront-viewer-address cloudfront-viewer-tls
		cloudfront-viewer-http-version fastly-client-ip fastly-client fastly-ff fastly-ssl
		fastly-orig-accept-encoding x-timer x-varnish akamai-origin-hop x-azure-clientip
		x-azure-socketip x-azure-ref x-azure-requestchain x-azure-fdid cdn-serverid cdn-serverzone
		cdn-pullzoneid cdn-proxyver cdn-requestid cdn-connectionid cdn-host cdn-loopcount`)
)

func isListed(list []string, name []byte) bool {
	return slices.ContainsFunc(list, func(listed string) bool {
		if strings.HasSuffix(listed, "-") && len(name) > len(listed) {
			return headers.EqualFold(name[:len(listed)], listed)
		}
		return headers.EqualFold(name, listed)
	})
}

func isAnonymousHeader(name []byte) bool {
	return isListed(traitHeaders, name) || isListed(transportHeaders, name)
}

// findPersonalHeader returns the name of a header that may identify a user, or "".
func findPersonalHeader(req *h1.Request) string {
	for _, f := range req.Fields {
		if len(f.Name) > 0 && !isAnonymousHeader(f.Name) {
			return headers.UnsafeString(f.Name)
		}
	}
	return ""
}

// analyticsCookies are the prefixes of the cookies that common scripts give to every reader.
var analyticsCookies = strings.Fields("_ga= _ga_ _gat= _gat_ _gid= _gcl_ _fbp= _pk_ __cf cf_clearance=")

// MayHaveSession reports whether the request has a cookie that the application may know.
func MayHaveSession(req *h1.Request) bool {
	for _, f := range req.Fields {
		if f.ID != h1.Cookie {
			continue
		}
		for cookie := range strings.SplitSeq(headers.UnsafeString(f.Value), ";") {
			hasPrefix := func(prefix string) bool { return strings.HasPrefix(strings.TrimSpace(cookie), prefix) }
			if !slices.ContainsFunc(analyticsCookies, hasPrefix) {
				return true
			}
		}
	}
	return false
}

var seed = maphash.MakeSeed()

// audienceOf returns a hash of what applications most often choose a page by, without saying so in
// Vary: the kind of client, its language and its country.
func audienceOf(req *h1.Request) uint64 {
	type audience struct {
		isBrowser, isRobot, isPhone bool
		language, country           string
	}
	agent := headers.UnsafeString(req.Value(h1.UserAgent))
	a := audience{
		isBrowser: strings.HasPrefix(agent, "Mozilla/"), isRobot: strings.Contains(agent, "bot"),
		isPhone: strings.Contains(agent, "Mobi"), language: headers.UnsafeString(req.Value(h1.AcceptLanguage)),
	}
	if end := strings.IndexAny(a.language, "-,;"); end >= 0 {
		a.language = a.language[:end]
	}
	for _, name := range []string{"CF-IPCountry", "CloudFront-Viewer-Country", "CDN-RequestCountryCode"} {
		if country, found := req.Lookup(name); found {
			a.country = headers.UnsafeString(country)
		}
	}
	return maphash.Comparable(seed, a)
}
