// Package classify decides what a request is for, and from which network it comes. Callers apply
// their own policies to the result. Nothing here allocates.
//
// Balancing and the agent need the same answers about file names and clients, so those come from
// [node.FileTypeOf] and [node.ClientOf].
package classify

import (
	"path"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// Kind is the purpose of a request. The zero value means that it has not been classified.
type Kind uint8

// The kinds of requests.
const (
	Other       Kind = iota + 1 // such as an API call, a feed or a monitor
	Navigation                  // a browser loads a page into its tab
	Frame                       // any other navigation
	FetchedPage                 // a script, such as Turbo, loads a page
	Script                      // or a style sheet
	Asset                       // another part of a page, such as an image or a font
	Stream                      // a WebSocket or an event stream
	LongPoll                    // of a well-known protocol, or as a route declares
)

// Request is the classification of a request.
type Request struct {
	Kind Kind
	File node.FileType // by the extension, although a page may be named after a file
	// IsDeclared says that the client has sent Sec-Fetch headers, as browsers do only over HTTPS.
	IsDeclared  bool
	AcceptsHTML bool
}

// Of classifies a request with the given normalized path.
func Of(req *h1.Request, urlPath string) Request {
	accept := headers.UnsafeString(req.Value(h1.Accept))
	destination, mode := readFetchHeaders(req)
	r := Request{
		File: fileTypeOf(urlPath), IsDeclared: destination != "" || mode != "",
		AcceptsHTML: strings.HasPrefix(accept, "text/html") || strings.Contains(accept, "text/html"), // browsers put it first
	}
	switch {
	case len(req.Upgrade) > 0 && !r.AcceptsHTML, strings.HasPrefix(accept, "text/event-stream"):
		r.Kind = Stream
	case r.IsDeclared:
		r.Kind = findDeclaredKind(destination, mode)
	}
	if r.Kind == 0 {
		r.Kind = r.guessKind(accept)
	}
	if r.Kind == Other && isLongPoll(req, urlPath) {
		r.Kind = LongPoll
	}
	return r
}

func readFetchHeaders(req *h1.Request) (destination, mode string) {
	for i := range req.Fields {
		f := &req.Fields[i]
		if f.ID != h1.Unknown || len(f.Name) != len("Sec-Fetch-Dest") {
			continue
		}
		if headers.EqualFold(f.Name, "Sec-Fetch-Dest") {
			destination = headers.UnsafeString(f.Value)
		} else if headers.EqualFold(f.Name, "Sec-Fetch-Mode") {
			mode = headers.UnsafeString(f.Value)
		}
	}
	return destination, mode
}

// findDeclaredKind returns 0 if the headers do not decide it.
func findDeclaredKind(destination, mode string) Kind {
	switch destination {
	case "document":
		return Navigation
	case "iframe":
		return Frame
	case "script", "worker", "sharedworker", "style":
		return Script
	case "image", "font":
		return Asset
	}
	if mode == "navigate" {
		return Frame
	}
	return 0
}

func (r Request) guessKind(accept string) Kind {
	// Some libraries also ask for HTML first, but not for XHTML. Scripts put a space after the
	// comma.
	others, prefersHTML := strings.CutPrefix(accept, "text/html")
	switch {
	case prefersHTML && !r.IsDeclared && strings.HasPrefix(others, ",application/xhtml+xml"):
		return Navigation
	case accept == "text/html", r.AcceptsHTML && strings.Contains(accept, "application/xhtml+xml"):
		return FetchedPage
	case prefersHTML:
		return Other
	case r.File == node.FileScript:
		return Script
	case r.File == node.FileAsset:
		return Asset
	}
	return Other
}

func fileTypeOf(urlPath string) node.FileType {
	return node.FileTypeOf(strings.TrimPrefix(path.Ext(urlPath), "."))
}

// IsNavigation reports whether a browser will show the response as it is.
func (r Request) IsNavigation() bool { return r.Kind == Navigation || r.Kind == Frame }

// IsPageLoad reports whether a person waits for the page. Such a request is never a long poll.
func (r Request) IsPageLoad() bool { return r.IsNavigation() || r.Kind == FetchedPage }

// IsPartOfPage reports whether the request is for a script, style, image or font.
func (r Request) IsPartOfPage() bool { return r.Kind == Script || r.Kind == Asset }

// HasFileName reports whether the path ends like that of a static file.
func (r Request) HasFileName() bool { return r.File >= node.FileScript }

// IsFile reports whether the response may have come without the application. No list of extensions
// is complete, so its Content-Type counts too. That is nil without a response.
func (r Request) IsFile(contentType []byte) bool {
	if r.File != node.FileNone || r.IsPartOfPage() {
		return true
	}
	switch major, minor, _ := strings.Cut(headers.UnsafeString(contentType), "/"); major {
	case "image", "font", "audio", "video":
		return true
	default:
		return strings.HasPrefix(minor, "css") || strings.HasPrefix(minor, "javascript")
	}
}
