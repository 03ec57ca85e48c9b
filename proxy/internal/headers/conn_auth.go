package headers

import (
	"bytes"

	"backhand/proxy/h1"
)

// Some logins belong to a connection, and not to a request: whatever comes over it later comes from whoever has logged in. What
// is known to do so, in lower case: NTLM (MS-NTHT), Negotiate (RFC 4559), which may stand for it, and their kin: Nego2 (MS-N2HT),
// and what Windows Remote Management offers besides.
var connAuthSchemes = [...]string{"ntlm", "negotiate", "nego2", "kerberos", "credssp"}

// ResponseHasConnAuth reports whether a response speaks of a login that holds for the connection. IIS says only that it lasts if nothing is
// left to be proved to the client.
func ResponseHasConnAuth(res *h1.Response, client bool) bool {
	if res.Has(h1.WWWAuthenticate) && HasConnAuth(&res.Section, h1.WWWAuthenticate) {
		return true
	}
	persistent, _ := res.Lookup("Persistent-Auth")
	return client && EqualFold(persistent, "true")
}

// HasConnAuth reports whether a field of that ID names a login that belongs to the connection.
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

// ListsConnAuth reports whether such a login is among credentials, or challenges (RFC 9110, section 11.3): several may stand in one
// field, between commas, of which quoted strings may hold some, too.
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

// endsScheme reports whether what stands behind a name leaves it the name of a scheme: neither of a longer one, nor of a parameter.
func endsScheme(rest []byte) bool {
	return len(rest) == 0 || rest[0] != '=' && !h1.ValidToken(rest[:1])
}

// nextChallenge returns what stands behind the next comma outside quotes. Quotes that are never closed are none, from there on:
// others may read them so.
func nextChallenge(list []byte, quotes bool) (rest []byte, still bool) {
	if bytes.IndexByte(list, ',') < 0 {
		return nil, quotes // most fields: a token may be long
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

// quotedStringLen returns how long the quoted string is with which b begins (RFC 9110, section 5.6.4); 0: it has no end.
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
