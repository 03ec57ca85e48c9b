package node

import (
	"net/url"
	"strings"
)

const socketPrefix = "unix:/"

// SocketHost is the Host of requests to a Unix socket that have none of their own.
const SocketHost = "localhost"

// SocketURL returns the URL with the scheme, path and query of u at a Unix socket, whose path is absolute and has no colon. It is
// printed as nginx writes it: http://unix:/run/app.sock:/path.
func SocketURL(u url.URL, file string) *url.URL {
	u.Host, u.Opaque = SocketHost, "//unix:"+file
	if u.Path != "" {
		u.Opaque += ":" + u.EscapedPath()
	}
	return &u
}

// SocketPath returns the path in what [HostPort] gives for a Unix socket, and false for any other address.
func SocketPath(hostPort string) (file string, isSocket bool) {
	if !strings.HasPrefix(hostPort, socketPrefix) {
		return "", false
	}
	return hostPort[len("unix:"):], true
}
