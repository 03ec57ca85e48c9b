package convert

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

const reasonBodyNotLiteral = "the text is not sent, because route.body must be literal UTF-8 text"

// setBody gives a fixed response its body, unless the status allows none.
func (r *rule) setBody(text, contentType string, from ...*directive) {
	switch status := r.get("answer"); {
	case status == "204" || status == "205":
	case !utf8.ValidString(text):
		from[0].addNote(Approximated, reasonBodyNotLiteral)
	default:
		r.set("body", tomlText(text), from[0])
		r.set("content_type", tomlString(contentType), from...)
	}
}

// fixedResponse identifies the rule's status and body.
func (r *rule) fixedResponse() string {
	return r.get("answer") + r.get("body") + r.get("content_type")
}

// convertReturnText converts the text of nginx's "return STATUS TEXT".
func (n nginxConverter) convertReturnText(s scope, r *rule, d *directive) {
	text := d.arg(1)
	if strings.Contains(text, "$") {
		d.addNote(Approximated, reasonBodyNotLiteral)
		return
	}
	from := []*directive{d}
	contentType := n.mediaTypeFor(s, r.prefix())
	if contentType == "" {
		fallback := s.findEffective("default_type")
		contentType, from = cmp.Or(fallback.arg(0), "text/plain"), append(from, fallback)
	}
	if !r.exact && contentType == "application/octet-stream" {
		d.addNote(Approximated, "the content type does not depend on the extension of the request's path")
	}
	charset := s.findEffective("charset")
	if charset != nil && !charset.matches("*/off") && slices.Contains(nginxCharsetTypes, contentType) {
		contentType, from = contentType+"; charset="+charset.arg(0), append(from, charset)
	}
	r.setBody(text, contentType, from...)
}

// nginxCharsetTypes is the default of charset_types.
var nginxCharsetTypes = []string{
	"text/html", "text/xml", "text/plain", "text/vnd.wap.wml", "application/javascript", "application/rss+xml",
}

// commonMediaTypes stands in for a mime.types that is not part of the source.
var commonMediaTypes = map[string]string{
	"html": "text/html", "txt": "text/plain", "css": "text/css", "xml": "text/xml",
	"js": "application/javascript", "json": "application/json", "svg": "image/svg+xml",
}

// mediaTypeFor returns the type that nginx derives from the extension of a path, or "".
func (n nginxConverter) mediaTypeFor(s scope, urlPath string) (mediaType string) {
	extension := strings.ToLower(strings.TrimPrefix(path.Ext(urlPath), "."))
	blocks := s.findInnermost("types")
	for _, d := range blocks {
		mediaType = cmp.Or(d.mediaTypes[extension], mediaType)
	}
	isComplete := n.httpBlock.name == "http" && s.findAll("include") == nil
	if blocks == nil && (!isComplete || extension == "html") { // nginx has text/html built in
		return commonMediaTypes[extension]
	}
	return mediaType
}

var lineComment = regexp.MustCompile(`#.*`)

// parseMediaTypes returns the types by extension for the inside of nginx's types block.
func parseMediaTypes(text string) map[string]string {
	types := map[string]string{}
	for entry := range strings.SplitSeq(lineComment.ReplaceAllString(text, ""), ";") {
		words := splitWords(entry, "")
		for i := 1; i < len(words); i++ {
			types[strings.ToLower(words[i])] = words[0]
		}
	}
	return types
}

// convertHAProxyReply converts the options of "http-request return" or "deny", which are the
// arguments of d from 1 to end. It reports whether all of them have an equivalent.
func convertHAProxyReply(r *rule, d *directive, end int) (exact bool) {
	var text, contentType string
	hasText, exact := false, true
	for i := 1; i < end; i += 2 {
		switch option := d.arg(i); option {
		case "status", "deny_status":
		case "content-type":
			contentType = d.arg(i + 1)
		case "string", "lf-string":
			text = d.arg(i + 1)
			hasText = !d.isUnresolved(text+d.argAfter("content-type")) && (option == "string" || !strings.Contains(text, "%"))
			exact = exact && hasText
		case "hdr":
			value, known := translateHAProxyVariables(d.arg(i + 2))
			r.editHeader(responseHeadersKey, d.arg(i+1), value, true, known, d)
			i++
		case "default-errorfiles":
			i--
		default:
			return false
		}
	}
	if hasText && contentType != "" {
		r.setBody(text, contentType, d)
	}
	return exact
}

// apacheNonLiteral matches an ErrorDocument that is a path, a URL or an expression.
var apacheNonLiteral = regexp.MustCompile(`^(/|[\w+.-]+:)\S*$|%\{|\$\d|\\`)

// convertErrorText converts an ErrorDocument with a message for a fixed response, and reports
// whether d is one.
func (r *rule) convertErrorText(d *directive) bool {
	if len(d.args) != 2 || r.get("redirect") != "" || apacheNonLiteral.MatchString(d.arg(1)) {
		return false
	}
	r.removeErrorPage(d.arg(0))
	r.setBody(d.arg(1), "text/html; charset=iso-8859-1", d)
	d.setDefaultNote(NotNeeded, reasonOverridden)
	return true
}
