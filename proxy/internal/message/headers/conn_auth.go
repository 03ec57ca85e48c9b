package headers

import (
	"bytes"

	"backhand/proxy/h1"
)

// connAuthSchemes authenticate a whole connection instead of a request: NTLM (MS-NTHT), Negotiate
// (RFC 4559), which may wrap it, Nego2 (MS-N2HT), and the other schemes of Windows Remote
// Management.
var connAuthSchemes = [...]string{"ntlm", "negotiate", "nego2", "kerberos", "credssp"}

// ResponseHasConnAuth reports whether a response indicates connection-based authentication. IIS
// sends only Persistent-Auth if it has no final token for the client.
func ResponseHasConnAuth(res *h1.Response, client bool) bool {
	if res.Has(h1.WWWAuthenticate) && HasConnAuth(&res.Section, h1.WWWAuthenticate) {
		return true
	}
	persistent, _ := res.Lookup("Persistent-Auth")
	return client && EqualFold(persistent, "true")
}

// HasConnAuth reports whether the header names a connection-based authentication scheme.
//
//go:noinline
func HasConnAuth(s *h1.Section, id h1.ID) bool {
	for i := range s.Fields {
		if f := &s.Fields[i]; f.ID == id && ListsConnAuth(f.Value) {
			return true
		}
	}
	return false
}

// ListsConnAuth reports whether credentials or challenges (RFC 9110, section 11.3) include a
// connection-based scheme. Commas separate them, except inside quoted strings.
func ListsConnAuth(list []byte) bool {
	for quotes := true; len(list) > 0; {
		list = bytes.TrimLeft(list, " \t,")
		for _, name := range connAuthSchemes {
			if n := len(name); len(list) >= n && EqualFold(list[:n], name) && endsScheme(list[n:]) {
				return true
			}
		}
		list, quotes = nextChallenge(list, quotes)
	}
	return false
}

// endsScheme reports whether a token followed by rest is a whole scheme name, not a parameter.
func endsScheme(rest []byte) bool {
	return len(rest) == 0 || (rest[0] != '=' && !h1.ValidToken(rest[:1]))
}

// nextChallenge returns what follows the next unquoted comma. After an unterminated quote it
// ignores quotes, as other parsers may.
func nextChallenge(list []byte, quotes bool) (rest []byte, still bool) {
	if bytes.IndexByte(list, ',') < 0 {
		return nil, quotes // the common case, which avoids scanning a long token
	}
	for i := 0; i < len(list); i++ {
		switch {
		case list[i] == ',':
			return list[i+1:], quotes
		case list[i] == '"' && quotes:
			if n := quotedStringLen(list[i:]); n > 0 {
				i += n - 1
			} else {
				quotes = false
			}
		}
	}
	return nil, quotes
}

// quotedStringLen measures the quoted string that starts b (RFC 9110, section 5.6.4); 0 if
// unclosed.
func quotedStringLen(b []byte) int {
	for i := 1; i < len(b); i++ {
		switch b[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return 0
}
