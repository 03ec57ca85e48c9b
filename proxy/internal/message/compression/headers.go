package compression

import (
	"bytes"
	"slices"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// ChooseCoding returns the coding for a final response, or "". It makes only the changes to the
// headers that are right even if the body is then sent uncompressed.
func (s *Settings) ChooseCoding(req *h1.Request, res *h1.Response) (coding string) {
	if res.Status == 304 {
		s.editNotModified(req, res)
		return ""
	}
	isPartial := res.Status == 206 || res.Has(h1.ContentRange)
	isShort := !isPartial && res.Length >= 0 && res.Length < s.MinSize
	if res.Status == 204 || res.Status == 205 || isShort || !s.matchesType(res) || !mayTransform(res) {
		return ""
	}
	addVary(res)
	coding = s.Negotiate(req)
	if coding == "" || isPartial {
		return "" // ranges refer to the uncompressed body
	}
	return coding
}

// SetCoding changes the headers and framing of res to those of the compressed body.
func SetCoding(res *h1.Response, coding string) {
	res.Fields = slices.DeleteFunc(res.Fields, func(f h1.Field) bool {
		return headers.EqualFold(f.Name, "Accept-Ranges")
	})
	if f := findETag(res); f != nil {
		f.Value = markETag(f.Value, coding)
	}
	headers.Add(res, "Content-Encoding", coding)
	res.Framing, res.Length = h1.FramingChunked, -1
}

// editNotModified makes a 304 agree with the stored response, whose headers it updates.
func (s *Settings) editNotModified(req *h1.Request, res *h1.Response) {
	if res.Has(h1.ContentType) && !s.matchesType(res) {
		return
	}
	addVary(res)
	coding := s.Negotiate(req)
	if coding == "" {
		return
	}
	res.Length = -1 // it may be the uncompressed length
	if f := findETag(res); f != nil {
		marked := markETag(f.Value, coding)
		for _, line := range headers.Values(&req.Section, h1.IfNoneMatch) {
			if bytes.Contains([]byte(line), bytes.TrimPrefix(marked, weakPrefix)) {
				f.Value = marked
			}
		}
	}
}

func addVary(res *h1.Response) {
	if !listContains(&res.Section, "Vary", "Accept-Encoding") && !listContains(&res.Section, "Vary", "*") {
		// Some caches read only one line.
		for i := range res.Fields {
			if f := &res.Fields[i]; !f.Named && len(f.Value) > 0 && headers.EqualFold(f.Name, "Vary") {
				f.Value = slices.Concat(f.Value, []byte(", Accept-Encoding"))
				return
			}
		}
		headers.Add(res, "Vary", "Accept-Encoding")
	}
}

func findETag(res *h1.Response) *h1.Field {
	for i := range res.Fields {
		if f := &res.Fields[i]; !f.Named && headers.EqualFold(f.Name, "ETag") {
			return f
		}
	}
	return nil
}

// A compressed body depends on how the member's output was split, so its entity tag must be weak.
// That also keeps If-Range from joining it with uncompressed ranges. But a weak tag never satisfies
// If-Match, which would break updates in APIs and WebDAV. So the strong tag "x" becomes
// W/"x-bh-gzip", from which it can be restored.

var weakPrefix = []byte("W/")

func etagSuffix(coding string) string { return "-bh-" + coding + `"` }

// markETag returns the entity tag of the compressed body. Weak and malformed tags stay unchanged.
func markETag(tag []byte, coding string) []byte {
	if len(tag) < 2 || tag[0] != '"' || tag[len(tag)-1] != '"' {
		return tag
	}
	return slices.Concat(weakPrefix, tag[:len(tag)-1], []byte(etagSuffix(coding)))
}

// HasETags reports whether a request header can hold entity tags to restore. If is the conditional
// header of WebDAV (RFC 4918, section 10.4).
func HasETags(name []byte) bool {
	return headers.EqualFold(name, "If") || headers.EqualFold(name, "If-Match") ||
		headers.EqualFold(name, "If-None-Match")
}

// RestoreETags returns the value of f, a header of req that HasETags selects, with the member's own
// entity tags.
func (s *Settings) RestoreETags(req *h1.Request, f *h1.Field) []byte {
	isRead := req.MethodID == h1.MethodGet || req.MethodID == h1.MethodHead
	if f.ID == h1.IfNoneMatch && isRead {
		// A 304 must not select a stored response that this client cannot decode.
		if coding := s.Negotiate(req); coding != "" {
			return unmarkETags(f.Value, coding)
		}
		return f.Value
	}
	return unmarkETags(unmarkETags(f.Value, Gzip), Zstd)
}

// unmarkETags undoes markETag in a list of tags. Some clients remove the W/ themselves. The list
// may be an If header, whose URLs and lock tokens cannot contain quotes.
func unmarkETags(list []byte, coding string) []byte {
	var out []byte
	for suffix := []byte(etagSuffix(coding)); ; {
		before, after, found := bytes.Cut(list, suffix)
		start := bytes.LastIndexByte(before, '"')
		switch {
		case (!found || start < 0) && out == nil:
			return list
		case !found || start < 0:
			return append(out, list...)
		}
		out = append(out, bytes.TrimSuffix(before[:start], weakPrefix)...)
		out, list = append(append(out, before[start:]...), '"'), after
	}
}
