package config

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/text/document"
	"backhand/gossip/wire"
	"backhand/proxy"
	"backhand/proxy/h1"
)

// Aliases for the routing cookie and its contents, so that callers need not import package proxy.

// The cookie key file has one key per line. All keys verify, and the first also signs. A key is the
// literal bytes of its line, so that applications in any language can read it.

const (
	defaultCookieName  = "athena"
	maxCookieNameLen   = 64
	maxCookieKeys      = 16
	minCookieKeyLen    = 16
	maxCookieKeyLen    = 256
	maxCookieKeyErrors = 20 // with more errors, it is probably not a key file
)

var cookieKeyFile = secretKind{noun: "key", examplePath: "/etc/backhand/cookie.keys"}

func (p *parser) readCookie(s *section) {
	name := p.readCookieName(s)
	p.readSecretSetting(s, "key_file", cookieKeyFile, func(file string, text []byte) error {
		keys, err := parseCookieKeys(file, text)
		if err == nil {
			p.cfg.Cookie = proxy.NewCookie(name, keys...)
		}
		return err
	})
	if p.cfg.isAbsent("cookie.key_file") {
		// With a random key, all routing cookies fail verification and are removed. With a nil
		// Cookie, they would reach the members unverified.
		p.cfg.Cookie = proxy.NewCookie(name, []byte(rand.Text()))
	}
	s.ReportUnknownKeys()
	switch {
	case !s.Exists():
	case !s.Has("key_file"):
		s.ReportMissing("key_file", strconv.Quote(cookieKeyFile.examplePath)+", a file with one key per line")
	case len(p.cfg.Route) == 0 && !p.Broken:
		p.Warnf(s.Line(), "[cookie] has no effect without a [[route]]")
	}
}

func (p *parser) readCookieName(s *section) string {
	name, ok := s.StringOr("name", defaultCookieName)
	if !ok {
		return defaultCookieName
	}
	if !h1.ValidToken([]byte(name)) || len(name) > maxCookieNameLen {
		p.Errorf(s.LineOf("name"),
			"cookie.name is %q: use at most %d letters, digits, hyphens and underscores", name,
			maxCookieNameLen)
	}
	return name
}

// parseCookieKeys parses a cookie key file. Errors never contain a key.
func parseCookieKeys(file string, text []byte) ([][]byte, error) {
	if len(text) > wire.MaxKeyFile {
		return nil, fmt.Errorf("%s is too large: the maximum for a key file is %d bytes", file,
			wire.MaxKeyFile)
	}
	var keys [][]byte
	var errs document.Errors
	n := 0
	for line := range strings.Lines(string(text)) {
		n++
		key := strings.TrimSpace(line)
		if key == "" || key[0] == '#' {
			continue
		}
		problem := cookieKeyProblem(key)
		switch {
		case problem != "":
		case slices.ContainsFunc(keys, func(k []byte) bool { return string(k) == key }):
			problem = "duplicate key: remove one"
		case len(keys) == maxCookieKeys:
			problem = fmt.Sprintf("too many keys: "+
				"keep only keys that signed cookies still in use, at most %d", maxCookieKeys)
		default:
			keys = append(keys, []byte(key))
			continue
		}
		errs = append(errs, document.Diagnostic{File: file, Line: n, Message: problem})
		if len(errs) == maxCookieKeyErrors {
			break
		}
	}
	if err := errs.OrNil(); err != nil {
		return nil, err
	}
	if keys == nil {
		return nil, fmt.Errorf("%s contains no key: "+
			"add one per line, such as the output of 'openssl rand -hex 32'", file)
	}
	return keys, nil
}

// cookieKeyProblem describes why key is invalid, or returns "".
func cookieKeyProblem(key string) string {
	for i := range len(key) {
		if c := key[i]; c <= ' ' || c > '~' || c == '#' {
			return "a key must be printable ASCII without spaces or #: put comments on separate lines"
		}
	}
	if len(key) < minCookieKeyLen || len(key) > maxCookieKeyLen {
		return fmt.Sprintf("the key has %d characters: "+
			"use %d to %d, such as the output of 'openssl rand -hex 32'", len(key), minCookieKeyLen,
			maxCookieKeyLen)
	}
	return ""
}

// ReadCookie returns a Cookie that signs and verifies with the keys in file. Invalid lines yield
// *[document.Errors]. Other errors mean that the file is unreadable, has unsafe permissions or has no key.
func ReadCookie(file string) (*proxy.Cookie, error) {
	text, err := cookieKeyFile.read(file)
	if err != nil {
		return nil, err
	}
	keys, err := parseCookieKeys(file, text)
	if err != nil {
		return nil, err
	}
	return proxy.NewCookie(defaultCookieName, keys...), nil
}
