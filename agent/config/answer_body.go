package config

import (
	"mime"
	"net/http"
	"strings"
	"unicode"
)

// maxAnswerBody is small because every request of a route can keep the body across reloads.
const maxAnswerBody = 64 << 10

// readAnswerBody reads route.body and route.content_type. route.answer must have been read.
func (p *parser) readAnswerBody(s *section, r *Route) {
	contentType, hasType := s.StringOr("content_type", "text/plain; charset=utf-8")
	if hasType && !isContentType(contentType) {
		p.Errorf(s.LineOf("content_type"),
			`route.content_type is %q: use a media type, such as "application/json"`, contentType)
	}
	if _, ok := s.String("body", `"OK\n"`); !ok {
		if hasType && !s.Has("body") {
			p.Errorf(s.LineOf("content_type"), "route.content_type requires route.body: add it, or "+
				"use response_headers to change the type of other responses")
		}
		return
	}
	body, _ := s.Get("body").Raw.(string) // with its surrounding white space
	switch line := s.LineOf("body"); {
	case !s.Has("answer") || s.Has("redirect") || s.Has(farmKey(s)):
		p.Errorf(line, "route.body applies only to a fixed response: "+
			"set answer = 200, without farm, split, to or redirect")
	case r.Answer == http.StatusNoContent || r.Answer == http.StatusResetContent:
		p.Errorf(line, "route.body is set, but status %d has no body: remove it, or set answer = 200",
			r.Answer)
	case len(body) > maxAnswerBody:
		p.Errorf(line, "route.body has %d bytes, and the limit is %d KiB: serve it from a web server",
			len(body), maxAnswerBody>>10)
	default:
		r.Body, r.ContentType = body, contentType
	}
}

func isContentType(text string) bool {
	mediaType, _, err := mime.ParseMediaType(text)
	return err == nil && strings.Contains(mediaType, "/") && !strings.Contains(mediaType, "*") &&
		!strings.ContainsFunc(text, unicode.IsControl)
}
