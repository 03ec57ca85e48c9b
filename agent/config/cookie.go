package config

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/wire"
	"backhand/proxy"
	"backhand/proxy/h1"
)

// What applications say of where requests go, and by what, for those who know the file only.
type (
	Cookie      = proxy.Cookie
	Instruction = proxy.Instruction
)

// The file with the keys by which applications sign the cookie of [cookie] has one key a line. Every one of them verifies, the
// first also signs. They are text, so that an application in any language reads them: the bytes of the line are the key.

const (
	defaultCookie    = "athena"
	maxCookieName    = 64  // bytes
	maxCookieKeys    = 16  // of a file
	minCookieKey     = 16  // bytes
	maxCookieKey     = 256 // bytes
	mostCookieFaults = 20  // of a file that are told; one that has more is something else
)

var cookieFile = secretKind{thing: "key", example: "/etc/backhand/cookie.keys"}

// readCookie reads by which cookie applications say where requests go.
func (p *parser) readCookie(s *section) {
	name := p.readCookieName(s)
	p.secret(s, "key_file", cookieFile, func(file string, text []byte) error {
		keys, err := parseCookieKeys(file, text)
		if err == nil {
			p.cfg.Cookie = proxy.NewCookie(name, keys...)
		}
		return err
	})
	if p.cfg.lacks("cookie.key_file") {
		// By a key that nobody knows, every such cookie is a forgery, and is removed. Without a Cookie members would get them all.
		p.cfg.Cookie = proxy.NewCookie(name, []byte(rand.Text()))
	}
	s.Close()
	switch {
	case !s.There():
	case !s.Has("key_file"):
		s.Missing("key_file", strconv.Quote(cookieFile.example)+", a file with one key per line")
	case len(p.cfg.Route) == 0 && !p.Broken:
		p.Odd(s.Line(), "[cookie] has no effect without a [[route]]")
	}
}

func (p *parser) readCookieName(s *section) string {
	name, ok := s.TextOr("name", defaultCookie)
	if !ok {
		return defaultCookie
	}
	if !h1.ValidToken([]byte(name)) || len(name) > maxCookieName {
		p.Wrong(s.LineOf("name"),
			"cookie.name is %q: use at most %d letters, digits, hyphens and underscores", name,
			maxCookieName)
	}
	return name
}

// parseCookieKeys reads the text of a file with such keys. No error shows one.
func parseCookieKeys(file string, text []byte) ([][]byte, error) {
	if len(text) > wire.MaxKeyFile {
		return nil, fmt.Errorf("%s is too large: the maximum for a key file is %d bytes", file,
			wire.MaxKeyFile)
	}
	var keys [][]byte
	var faults Errors
	n := 0
	for line := range strings.Lines(string(text)) {
		n++
		key := strings.TrimSpace(line)
		if key == "" || key[0] == '#' {
			continue
		}
		fault := faultOfCookieKey(key)
		switch {
		case fault != "":
		case slices.ContainsFunc(keys, func(k []byte) bool { return string(k) == key }):
			fault = "duplicate key: remove one"
		case len(keys) == maxCookieKeys:
			fault = fmt.Sprintf("too many keys: "+
				"keep only keys that signed cookies still in use, at most %d", maxCookieKeys)
		default:
			keys = append(keys, []byte(key))
			continue
		}
		if faults = append(faults, Mistake{File: file, Line: n, Message: fault}); len(faults) == mostCookieFaults {
			break
		}
	}
	if err := faults.orNil(); err != nil {
		return nil, err
	}
	if keys == nil {
		return nil, fmt.Errorf("%s contains no key: "+
			"add one per line, such as the output of 'openssl rand -hex 32'", file)
	}
	return keys, nil
}

// faultOfCookieKey returns what is wrong with a key, or "".
func faultOfCookieKey(key string) string {
	for i := range len(key) {
		if c := key[i]; c <= ' ' || c > '~' || c == '#' {
			return "a key must be printable ASCII without spaces or #: put comments on separate lines"
		}
	}
	if len(key) < minCookieKey || len(key) > maxCookieKey {
		return fmt.Sprintf("the key has %d characters: "+
			"use %d to %d, such as the output of 'openssl rand -hex 32'", len(key), minCookieKey,
			maxCookieKey)
	}
	return ""
}

// ReadCookie returns the cookie of which the keys stand in that file, to sign and verify values by. Mistakes in its lines come
// as *[Errors]; any other error means that it cannot be read, that others can, or that it has no key.
func ReadCookie(file string) (*Cookie, error) {
	text, err := cookieFile.read(file)
	if err != nil {
		return nil, err
	}
	keys, err := parseCookieKeys(file, text)
	if err != nil {
		return nil, err
	}
	return proxy.NewCookie(defaultCookie, keys...), nil
}
