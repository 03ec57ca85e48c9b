package config

import (
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"backhand/gossip/node"
)

const exampleServerURL = `"http://127.0.0.1:8080"`

// readServerURL reads an http, https or h2c URL without a path, and adds the default port.
func readServerURL(s *section, key string) *url.URL {
	u := readURL(s, key, exampleServerURL, "http", "https", "h2c")
	if u == nil {
		return nil
	}
	if (u.Path != "" && u.Path != "/") || u.RawQuery != "" || u.ForceQuery {
		s.Errorf(s.LineOf(key),
			"%s is %q: remove everything after the port; the request's own path is used", s.FullKey(key),
			u)
		return nil
	}
	u.Path = ""
	return u
}

// readServerURLWithPath is like readServerURL but allows a path, and strips its trailing slash.
func readServerURLWithPath(s *section, key string) *url.URL {
	u := readURL(s, key, exampleServerURL, "http", "https", "h2c")
	switch {
	case u == nil:
		return nil
	case u.RawQuery != "" || u.ForceQuery:
		s.Errorf(s.LineOf(key), "%s is %q: remove the query string; the request's own query is used",
			s.FullKey(key), u)
		return nil
	}
	if u.Opaque != "" {
		return u // a Unix socket; socketURL has checked the path
	}
	text, _ := s.String(key, exampleServerURL)
	_, rest, _ := strings.Cut(withScheme(text), "://")
	n := strings.IndexByte(rest, '/')
	if n < 0 {
		return u
	}
	path := rest[n:] // as written; u has already escaped invalid characters
	if err := checkUpstreamPath(path); err != nil {
		s.Errorf(s.LineOf(key), "%s is %q: %v", s.FullKey(key), text, err)
		return nil
	}
	if strings.HasSuffix(path, "/") {
		u.Path, u.RawPath = strings.TrimSuffix(u.Path, "/"), strings.TrimSuffix(u.RawPath, "/")
	}
	return u
}

// isH2C reports whether u is the URL of a server with cleartext HTTP/2. u is nil after an error.
func isH2C(u *url.URL) bool { return u != nil && u.Scheme == "h2c" }

// readPageURL reads a URL of the form "http://host:port/path?query".
func readPageURL(s *section, key, example string) *url.URL { return readURL(s, key, example, "http") }

// readURL reads a URL with one of the given schemes, and adds the default port if it has none.
func readURL(s *section, key, example string, schemes ...string) *url.URL {
	text, ok := s.String(key, example)
	if !ok {
		return nil
	}
	if scheme, socket, isSocket := cutSocketURL(text); isSocket {
		return socketURL(s, key, scheme, socket, schemes)
	}
	u := parseURL(s, key, withScheme(text), example, schemes...)
	if u != nil {
		switch _, err := netip.ParseAddr(u.Hostname()); {
		case withScheme(text) != text && (u.Port() == "443" || u.Port() == "8443"):
			s.Errorf(s.LineOf(key),
				"%s is %q, and that port is commonly used for TLS: add https:// or http:// before it",
				s.FullKey(key), text)
		case err != nil && strings.Trim(u.Hostname(), "0123456789.") == "":
			s.Warnf(s.LineOf(key), "%s is %q, whose host is not a valid IP address and would be "+
				"looked up in DNS: "+
				"use four numbers from 0 to 255 without leading zeros, and a colon before the port",
				s.FullKey(key), text)
		}
		u.Host = node.HostPort(u)
	}
	return u
}

// withScheme prefixes "host:port/path" with http://, using 127.0.0.1 for an empty host. Other input
// is unchanged, including a single word, which could be a port or a farm name.
func withScheme(text string) string {
	first, _, _ := strings.Cut(text, "/")
	host, port, err := net.SplitHostPort(first)
	switch hasPort := err == nil && isPort(port); {
	case hasPort && host == "":
		return "http://127.0.0.1" + text
	case hasPort, isHost(strings.Trim(first, "[]")) && (strings.ContainsAny(first, ".[") || strings.EqualFold(first, "localhost")):
		return "http://" + text
	}
	return text
}

// parseURL parses a URL with one of the given schemes and an optional port.
func parseURL(s *section, key, text, example string, schemes ...string) *url.URL {
	u, err := url.Parse(text)
	reason := ""
	switch {
	case err != nil || u.Scheme == "" || u.Opaque != "" || strings.ContainsAny(text, " \t\r\n"):
		reason = "which is not a URL: use one such as " + example
	case !slices.Contains(schemes, u.Scheme):
		reason = "but this setting supports only " + strings.Join(schemes, ", ") +
			": use a URL such as " + example
	case u.Hostname() == "" || u.User != nil || strings.Contains(text, "#"):
		reason = "but it must have a host and no user name or fragment: use a URL such as " + example
	case !isHost(u.Hostname()):
		reason = "whose host is not a valid name or IP address: use a URL such as " + example
	}
	if reason != "" {
		if u != nil && u.User != nil {
			text = u.Redacted()
		}
		s.Errorf(s.LineOf(key), "%s is %q, %s", s.FullKey(key), hideQuery(text), reason)
		return nil
	}
	if port := u.Port(); port != "" {
		if _, err := parsePort(port); err != nil {
			s.Errorf(s.LineOf(key), "%s is %q: %v", s.FullKey(key), hideQuery(text), err)
			return nil
		}
	}
	return u
}

// hideQuery shortens a URL for an error, which a failed reload shows on the status page.
func hideQuery(text string) string {
	if before, query, _ := strings.Cut(text, "?"); query != "" {
		return before + "?..."
	}
	return text
}
