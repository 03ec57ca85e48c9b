package config

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"backhand/gossip/node"
)

const unixPrefix = "unix:"

// cutUnixPrefix strips "unix:", or "unix://" (gRPC), "unix@" (HAProxy) or "unix/" (Caddy).
func cutUnixPrefix(text string) (file string, isUnix bool) {
	for _, prefix := range []string{unixPrefix + "//", unixPrefix, "unix@", "unix/"} {
		if len(text) >= len(prefix) && strings.EqualFold(text[:len(prefix)], prefix) {
			file, isUnix = strings.TrimSpace(text[len(prefix):]), true
			if path.IsAbs(file) {
				break
			}
		}
	}
	return file, isUnix
}

func checkSocketPath(file string) error {
	switch {
	case !path.IsAbs(file):
		return errors.New(`use an absolute socket path, such as "unix:/run/backhand/http.sock"`)
	case len(path.Clean(file)) > maxSocketPath:
		return fmt.Errorf("the path has %d bytes: the maximum is %d", len(file), maxSocketPath)
	case strings.HasSuffix(file, "/") || strings.ContainsRune(file, 0):
		return errors.New("not a valid file name")
	}
	return nil
}

// cutSocketURL splits "unix:/run/app.sock", optionally preceded by a scheme. A host named unix,
// followed by a port or nothing, is not a socket.
func cutSocketURL(text string) (scheme, socket string, isSocket bool) {
	socket, isSocket = cutUnixPrefix(text)
	if isSocket {
		return "http", socket, true
	}
	if (path.IsAbs(text) && strings.Contains(path.Base(text), "sock")) || (strings.HasSuffix(text, ".sock") && !strings.Contains(text, ":")) {
		return "http", text, true
	}
	scheme, rest, _ := strings.Cut(text, "://")
	socket, isSocket = cutUnixPrefix(rest)
	return strings.ToLower(scheme), socket, isSocket && path.IsAbs(socket)
}

// socketURL parses "/run/app.sock" with an optional ":/path" suffix. It returns nil on error.
func socketURL(s *section, key, scheme, socket string, schemes []string) *url.URL {
	file, page, _ := strings.Cut(socket, ":")
	sent, query, _ := strings.Cut(cmp.Or(page, "/"), "?")
	u, err := url.Parse(strings.TrimSuffix(sent, "/"))
	switch {
	case strings.Contains(file, "|"):
		err = errors.New("remove | and everything after it; " +
			"the socket must serve HTTP, because FastCGI is not supported")
	case scheme == "https" || !slices.Contains(schemes, scheme):
		err = fmt.Errorf("%s is not supported on a Unix socket: use %q", scheme, unixPrefix+socket)
	default:
		err = cmp.Or(checkSocketPath(file), checkUpstreamPath(sent), err)
	}
	if err != nil {
		s.Errorf(s.LineOf(key), "%s is %q: %v", s.FullKey(key), unixPrefix+socket, err)
		return nil
	}
	if strings.Contains(file, "fpm") {
		s.Warnf(s.LineOf(key), "%s %q looks like a php-fpm socket, which serves FastCGI, not HTTP: "+
			"use the address of the web server in front of it", s.FullKey(key), file)
	}
	u.Scheme, u.RawQuery = scheme, query
	return node.SocketURL(*u, path.Clean(file))
}
