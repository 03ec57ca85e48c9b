package node

import (
	"net/url"
	"strings"
)

const socketPrefix = "unix:/"

// SocketHost is the default Host header for requests to a Unix socket.
const SocketHost = "localhost"

// SocketURL returns u redirected to the Unix socket at file, which must be an absolute path without
// a colon. The URL prints in nginx's notation: http://unix:/run/app.sock:/path.
func SocketURL(u url.URL, file string) *url.URL {
	u.Host, u.Opaque = SocketHost, "//unix:"+file
	if u.Path != "" {
		u.Opaque += ":" + u.EscapedPath()
	}
	return &u
}

// SocketPath extracts the socket's path from a [HostPort] result, or returns false if it has none.
func SocketPath(hostPort string) (file string, isSocket bool) {
	if !strings.HasPrefix(hostPort, socketPrefix) {
		return "", false
	}
	return hostPort[len("unix:"):], true
}
