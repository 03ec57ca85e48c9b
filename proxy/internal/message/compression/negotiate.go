package compression

import (
	"iter"
	"path"
	"slices"
	"strconv"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// DefaultMinSize is the default of Settings.MinSize. A shorter response fits in one packet anyway.
const DefaultMinSize = 1 << 10

// DefaultTypes is the default of Settings.Types. It must not be modified.
var DefaultTypes = []string{
	"text/*", "*/*+json", "*/*+xml", "application/json", "application/javascript",
	"application/x-javascript", "application/xml", "application/wasm", "font/otf", "font/ttf",
	"image/vnd.microsoft.icon", "image/x-icon",
}

// Settings selects the responses to compress.
type Settings struct {
	Codings []string // in order of preference; none: compression is off
	Types   []string // lower-case path.Match patterns for the media type
	MinSize int64    // applies only to bodies of known length
}

// Negotiate returns the coding that the client prefers, or "" for none (RFC 9110, section 12.5.3).
func (s *Settings) Negotiate(req *h1.Request) (coding string) {
	// HTTP/1.0 has no chunked encoding, so a compressed body would have to end the connection.
	if req.Minor == 0 || forbidsTransform(&req.Section) {
		return ""
	}
	best := 0.0
	for _, c := range s.Codings {
		q, listed := quality(req, c)
		if !listed && c == Gzip { // few clients that send "*" can decode zstd
			q, _ = quality(req, "*")
		}
		if q > best {
			coding, best = c, q
		}
	}
	if q, _ := quality(req, "identity"); q > best {
		return ""
	}
	return coding
}

// quality returns the weight of a coding in Accept-Encoding. An invalid weight counts as 0.
func quality(req *h1.Request, coding string) (q float64, listed bool) {
	for element := range listElements(&req.Section, "Accept-Encoding") {
		name, weight, hasWeight := strings.Cut(element, ";")
		if !strings.EqualFold(strings.TrimSpace(name), coding) {
			continue
		}
		if !hasWeight {
			return 1, true
		}
		key, value, _ := strings.Cut(weight, "=")
		q, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
		if err != nil || !strings.EqualFold(strings.TrimSpace(key), "q") || !(q >= 0 && q <= 1) {
			return 0, true
		}
		return q, true
	}
	return 0, false
}

// listElements yields the elements of a comma-separated header, unless it is not forwarded. It
// searches by name, because headers that rules have added have no ID.
func listElements(s *h1.Section, name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range s.Fields {
			if f := &s.Fields[i]; !f.Named && headers.EqualFold(f.Name, name) {
				for element := range strings.SplitSeq(headers.UnsafeString(f.Value), ",") {
					if !yield(strings.TrimSpace(element)) {
						return
					}
				}
			}
		}
	}
}

func listContains(s *h1.Section, name, element string) bool {
	for e := range listElements(s, name) {
		if strings.EqualFold(e, element) {
			return true
		}
	}
	return false
}

func forbidsTransform(s *h1.Section) bool { return listContains(s, "Cache-Control", "no-transform") }

// matchesType reports whether the response's media type is selected. Patterns do not select event
// streams, whose short messages gain little.
func (s *Settings) matchesType(res *h1.Response) bool {
	for value := range listElements(&res.Section, "Content-Type") {
		mediaType, _, _ := strings.Cut(value, ";")
		mediaType = strings.ToLower(strings.TrimSpace(mediaType))
		return slices.ContainsFunc(s.Types, func(pattern string) bool {
			matches, _ := path.Match(pattern, mediaType)
			return matches && (mediaType != "text/event-stream" || pattern == mediaType)
		})
	}
	return false
}

// integrityHeaders are the lower-case prefixes of the headers that a changed body would invalidate.
var integrityHeaders = []string{
	"content-digest", "content-md5", "digest", "repr-digest", "signature", "x-amz-checksum-", "x-goog-hash",
}

// ProtectsBody reports whether a header or trailer carries a digest or signature.
func ProtectsBody(name string) bool {
	return slices.ContainsFunc(integrityHeaders, func(prefix string) bool {
		return len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix)
	})
}

// mayTransform reports whether the response's headers allow a content coding to be added.
func mayTransform(res *h1.Response) bool {
	for i := range res.Fields {
		f := &res.Fields[i]
		if !f.Named && (headers.EqualFold(f.Name, "Content-Encoding") || ProtectsBody(headers.UnsafeString(f.Name))) {
			return false
		}
	}
	for name := range listElements(&res.Section, "Trailer") {
		if ProtectsBody(name) {
			return false
		}
	}
	return !forbidsTransform(&res.Section)
}
