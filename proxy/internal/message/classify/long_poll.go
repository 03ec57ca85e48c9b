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
	query := headers.UnsafeString(req.Query)
	switch req.MethodID {
	case h1.MethodGet:
		return isPollByGet(req, dir, name, query)
	case h1.MethodPost:
		return isPollByPost(dir, name, query)
	}
	return false
}

// isPollByGet leaves out handshakes. They are answered at once, so their wait shows a hang.
func isPollByGet(req *h1.Request, dir, name, query string) bool {
	switch {
	case name == "sync": // Matrix
		return strings.Contains(dir, "/_matrix/client/")
	case saysLongPoll(name): // Phoenix begins without a token
		return hasParameter(query, "token=") || !hasParameter(query, "vsn=")
	case saysLongPoll(path.Base(dir)):
		return true
	case query == "":
		return false
	case name == "_changes" && hasParameter(query, "feed=continuous"): // CouchDB also has feed=longpoll
		return true
	case hasParameter(query, "lookIntoFuture=1"): // Nextcloud Talk
		return strings.Contains(dir, "/spreed/")
	case hasParameter(query, "transport=polling"): // Socket.IO
		return hasParameter(query, "EIO=") && hasParameter(query, "sid=")
	case hasParameter(query, "id=") && isFromSignalR(req):
		return true
	}
	return strings.Contains(query, "longpoll") || isSignalRPoll(name, query)
}

// isFromSignalR recognizes the clients of SignalR on ASP.NET Core, whose URLs have only an ID.
func isFromSignalR(req *h1.Request) bool {
	_, isInBrowser := req.Lookup("X-SignalR-User-Agent")
	agent, _ := req.Lookup("User-Agent")
	return isInBrowser || strings.HasPrefix(headers.UnsafeString(agent), "Microsoft SignalR/")
}

func isPollByPost(dir, name, query string) bool {
	switch name {
	case "http-bind", "bosh": // XMPP
		return true
	case "xhr", "xhr_streaming": // SockJS has /NUMBER/SESSION/xhr
		server := segmentBeforeLast(dir)
		return server != "" && strings.Trim(server, "0123456789") == ""
	case "poll": // MessageBus, as in Discourse, and Odoo
		return segmentBeforeLast(dir) == "message-bus" || saysLongPoll(path.Base(dir)) || isSignalRPoll(name, query)
	case "connect": // CometD, whose path may end in a version
		return strings.Contains(dir, "/cometd/")
	case "_changes":
		return hasParameter(query, "feed=longpoll")
	}
	// Phoenix sends its messages to the URL of its polls.
	return saysLongPoll(name) && !hasParameter(query, "vsn=")
}

// isSignalRPoll recognizes the earlier SignalR, on ASP.NET.
func isSignalRPoll(name, query string) bool {
	return name == "poll" && hasParameter(query, "transport=longPolling")
}

// saysLongPoll reports whether a path segment is such as "longpoll", "long-polling" or "LongPoll.php".
func saysLongPoll(segment string) bool {
	if len(segment) < len("longpoll") || !strings.EqualFold(segment[:4], "long") {
		return false
	}
	rest := strings.TrimLeft(segment[4:], "-_")
	rest, _, _ = strings.Cut(rest, ".")
	return strings.EqualFold(rest, "poll") || strings.EqualFold(rest, "polling")
}

// hasParameter reports whether a parameter of the query begins with prefix.
func hasParameter(query, prefix string) bool {
	for parameter := range strings.SplitSeq(strings.TrimPrefix(query, "?"), "&") {
		if strings.HasPrefix(parameter, prefix) {
			return true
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
