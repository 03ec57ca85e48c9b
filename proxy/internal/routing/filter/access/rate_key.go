package access

import (
	"bytes"
	"encoding/hex"
	"errors"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/rate"
)

// maxKeyValues is the number of different values that a request may have for a key.
const maxKeyValues = 8

// KeySource is the part of a request by which a rate limit counts.
type KeySource uint8

// The sources of a key.
const (
	ByAddress KeySource = iota
	ByHeader
	ByCookie
	ByUser
)

// RateKey is a parsed rate_by setting.
type RateKey struct {
	Source KeySource
	name   string // of the header or cookie, in the form that headers.SameName expects
}

var tokenPattern = regexp.MustCompile("^[-!#$%&'*+.^_`|~0-9a-z]+$")

// ParseRateKey parses "client" or "", "header:NAME", "cookie:NAME" or "user".
func ParseRateKey(text string) (RateKey, error) {
	source, name, hasName := strings.Cut(strings.ToLower(text), ":")
	name = strings.ReplaceAll(strings.TrimSpace(name), "_", "-")
	switch isValid := tokenPattern.MatchString(name); {
	case text == "" || (source == "client" && !hasName):
		return RateKey{}, nil
	case source == "user" && !hasName:
		return RateKey{Source: ByUser}, nil
	case source == "header" && isValid:
		return RateKey{ByHeader, name}, nil
	case source == "cookie" && isValid:
		return RateKey{ByCookie, name}, nil
	}
	return RateKey{}, errors.New(`use "client", "user", "header:NAME" or "cookie:NAME", such as "header:X-Api-Key"`)
}

func (k RateKey) String() string {
	return [...]string{"client", "header:", "cookie:", "user"}[k.Source] + k.name
}

// appendClients appends the different values of the header or cookie, at most maxKeyValues+1.
func (k RateKey) appendClients(list []rate.Client, s *h1.Section) []rate.Client {
	for i := range s.Fields {
		switch f := &s.Fields[i]; {
		case f.Named: // the application does not receive it
		case k.Source == ByHeader && headers.SameName(f.Name, k.name):
			list = appendClient(list, f.Value)
		case k.Source == ByCookie && f.ID == h1.Cookie:
			for cookie := range bytes.SplitSeq(f.Value, []byte(";")) {
				if name, value, _ := bytes.Cut(cookie, []byte("=")); k.isCookieName(name) {
					list = appendClient(list, value)
				}
			}
		}
	}
	return list
}

// isCookieName accepts the spellings that some application reads as the cookie: ASP.NET ignores
// case, and PHP turns dots, spaces and brackets into underscores.
func (k RateKey) isCookieName(name []byte) bool {
	var got, want [64]byte
	isSeparator := func(r rune) bool { return strings.ContainsRune("-_.[", r) }
	normalize := func(buf, name []byte) []byte {
		return slices.DeleteFunc(appendNormalized(buf, name), func(c byte) bool { return isSeparator(rune(c)) })
	}
	return bytes.Equal(normalize(got[:0], name), normalize(want[:0], []byte(k.name)))
}

func appendClient(list []rate.Client, value []byte) []rate.Client {
	var buf [256]byte
	value = appendNormalized(buf[:0], value)
	if len(value) == 0 || len(list) > maxKeyValues {
		return list
	}
	if c := rate.NamedClient(value); !slices.Contains(list, c) {
		return append(list, c)
	}
	return list
}

// appendNormalized appends a value without the differences that applications commonly ignore: it
// decodes percent-encoding, folds case, and drops quotes and white space, also in the form of "+".
func appendNormalized(b, value []byte) []byte {
	for i := 0; i < len(value); i++ {
		c := value[i]
		if c == '%' && i+2 < len(value) {
			var decoded [1]byte
			if _, err := hex.Decode(decoded[:], value[i+1:i+3]); err == nil {
				c, i = decoded[0], i+2
			}
		}
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		if c > ' ' && c != '"' && c != '+' {
			b = append(b, c)
		}
	}
	return b
}
