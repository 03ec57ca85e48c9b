package filter

import (
	"encoding/base64"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// Login is the result of authenticating a request.
type Login struct {
	Name string // the verified, forwarded or attempted user name, for the log
	// IsRejected is set if the client's password or token was checked and refused. It is not set for
	// a request without either, or if the check itself failed.
	IsRejected bool
	// IsWrongPassword is set if the refusal was of a password. Tokens expire in normal use.
	IsWrongPassword bool
}

// Reject records that the credentials in a header, if it has any, were refused.
func (l *Login) Reject(f *h1.Field) {
	account, isPassword, ok := ParseCredentials(f)
	if isPassword {
		l.Name = strings.Clone(account) // do not retain the password, which shares its memory
	}
	l.IsRejected, l.IsWrongPassword = l.IsRejected || ok, l.IsWrongPassword || isPassword
}

// ParseCredentials returns the user name of a password, or the whole value of any other
// credentials. ok is false if the header has none. An empty password does not count: git sends one
// before it asks the user.
func ParseCredentials(f *h1.Field) (account string, isPassword, ok bool) {
	if (f.ID != h1.Authorization && f.ID != h1.ProxyAuthorization) || len(f.Value) == 0 {
		return "", false, false
	}
	value := headers.UnsafeString(f.Value)
	if !strings.EqualFold(value[:min(len(value), len("Basic"))], "Basic") {
		return value, false, true
	}
	name, password, isValid := ParseBasicAuth(value)
	if !isValid { // another parser may be more lenient
		return "", true, true
	}
	return name, password != "", password != ""
}

// ParseBasicAuth parses the credentials of basic authentication (RFC 7617).
func ParseBasicAuth(line string) (name, password string, ok bool) {
	scheme, rest, _ := strings.Cut(line, " ")
	if !strings.EqualFold(scheme, "Basic") {
		return "", "", false
	}
	both, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(rest), "="))
	name, password, ok = strings.Cut(headers.UnsafeString(both), ":")
	return name, password, ok && err == nil
}
