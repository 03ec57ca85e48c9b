// Package errorpage loads custom error pages and prepares the headers of responses that carry one.
package errorpage

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
	"unique"
	"unsafe"

	"backhand/gossip/text/human"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// MaxSize is the size limit of a page in bytes. It leaves space for inline images and fonts.
const MaxSize = 4 << 20

// Page is an immutable response body.
type Page struct {
	File        string
	ContentType string
	Body        []byte // read-only

	// content is the memory of Body. Equal pages share it, so that long requests from before a
	// reload do not each hold a copy.
	content unique.Handle[string]
}

// Parse returns the page for a file's content. The file's extension determines the media type. A
// complete HTTP response, as in HAProxy's errorfile, supplies its body and Content-Type.
func Parse(file string, content []byte) (Page, error) {
	if len(content) > MaxSize {
		return Page{}, fmt.Errorf("it has %d bytes, and the limit is %d MiB", len(content), MaxSize>>20)
	}
	p := Page{File: file, Body: content}
	// Browsers decode a byte order mark only in HTML, whose own charset it overrides.
	if text := human.Decode(content); (bytes.HasPrefix(text, []byte("HTTP/1.")) && !bytes.HasPrefix(content, text[:2])) ||
		path.Ext(file) == ".json" {
		content, p.Body = text, text
	}
	if bytes.HasPrefix(content, []byte("HTTP/1.")) {
		r := bufio.NewReader(bytes.NewReader(content))
		res, err := http.ReadResponse(r, nil)
		if err != nil || !h1.ValidValue([]byte(res.Header.Get("Content-Type"))) {
			return Page{}, errors.New("it starts like an HTTP response, but its headers are malformed")
		}
		p.Body, _ = io.ReadAll(r) // ignores Content-Length, which is often outdated
		p.ContentType = res.Header.Get("Content-Type")
	}
	if p.ContentType == "" {
		p.ContentType = cmp.Or(mime.TypeByExtension(path.Ext(file)), http.DetectContentType(p.Body))
		if !utf8.Valid(p.Body) { // the page must declare its own encoding
			p.ContentType = strings.TrimSuffix(p.ContentType, "; charset=utf-8")
		}
	}
	p.content = unique.Make(string(p.Body))
	p.Body = unsafe.Slice(unsafe.StringData(p.content.Value()), len(p.Body))
	return p, nil
}

// Keys returns the keys that can select a page for the status, such as "503" and "5xx".
func Keys(status int) [2]string {
	exact := strconv.Itoa(status)
	return [2]string{exact, exact[:1] + "xx"}
}

// Headers that would let a cache store or revalidate an error as if it were the requested resource.
var cachingHeaders = []string{
	"age", "accept-ranges", "cache-control", "cdn-cache-control", "etag", "expires", "last-modified",
	"pragma", "surrogate-control", "x-accel-expires",
}

// Headers that describe the body, in addition to Content-*.
var bodyHeaders = []string{
	"digest", "repr-digest", "signature", "signature-input", "trailer", "x-content-type-options",
}

// ForbidCaching replaces the validators and caching headers of res with "Cache-Control: no-store".
func ForbidCaching(res *h1.Response) {
	dropHeaders(res, func(name string) bool { return slices.Contains(cachingHeaders, name) })
	headers.Add(res, "Cache-Control", "no-store")
}

// SetHeaders makes res describe the page. Headers that do not depend on the body stay, such as
// Retry-After, WWW-Authenticate, Set-Cookie and Access-Control-Allow-Origin.
func (p *Page) SetHeaders(res *h1.Response) {
	dropHeaders(res, func(name string) bool {
		if name == "content-range" && res.Status == http.StatusRequestedRangeNotSatisfiable {
			return false // it has the length of the requested resource
		}
		return strings.HasPrefix(name, "content-") || slices.Contains(bodyHeaders, name)
	})
	res.Framing, res.Length = h1.FramingLength, int64(len(p.Body))
	headers.Add(res, "Content-Type", p.ContentType)
	headers.Add(res, "X-Content-Type-Options", "nosniff")
	ForbidCaching(res)
}

func dropHeaders(res *h1.Response, matches func(lowerName string) bool) {
	res.Fields = slices.DeleteFunc(res.Fields, func(f h1.Field) bool {
		return matches(strings.ToLower(headers.UnsafeString(f.Name)))
	})
}
