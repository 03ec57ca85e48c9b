package classify

import (
	"path"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// isLongPoll reports whether a request is one that a well-known protocol holds until it has a
// message. The polls of a lively chat end within a second or two, and take longer with each user, so
// their times do not tell them from the calls of a busy application.
func isLongPoll(req *h1.Request, urlPath string) bool {
	dir, name := path.Split(strings.TrimSuffix(urlPath, "/"))
	switch req.MethodID {
	case h1.MethodGet:
		query := headers.UnsafeString(req.Query)
		// The handshake has no sid. It is answered at once, so its wait shows a hang.
		isSocketIO := strings.Contains(query, "transport=polling") && strings.Contains(query, "EIO=") &&
			strings.Contains(query, "sid=")
		isMatrix := name == "sync" && strings.Contains(dir, "/_matrix/client/")
		return isSocketIO || isMatrix
	case h1.MethodPost:
		switch name {
		case "http-bind", "bosh": // XMPP
			return true
		case "xhr", "xhr_streaming": // SockJS has /NUMBER/SESSION/xhr
			server := segmentBeforeLast(dir)
			return server != "" && strings.Trim(server, "0123456789") == ""
		case "poll": // MessageBus, as in Discourse
			return segmentBeforeLast(dir) == "message-bus"
		}
	}
	return false
}

// segmentBeforeLast returns "a" for the directory "/a/b/".
func segmentBeforeLast(dir string) string {
	parent, _ := path.Split(strings.TrimSuffix(dir, "/"))
	_, name := path.Split(strings.TrimSuffix(parent, "/"))
	return name
}
