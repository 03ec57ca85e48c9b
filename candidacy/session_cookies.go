package candidacy

import (
	"regexp"
	"slices"
	"strings"
)

// This file tells the cookies of sessions that may be stored on one host from all others. A wrong no
// logs users out. A wrong yes only keeps a client on one member, and adds a cookie to a response that
// sets one anyway. So doubt counts as yes, unless the cookie looks like a tracker's.

// localSessionCookies usually name a session in the memory or the files of one host.
var localSessionCookies = []string{
	"PHPSESSID", "JSESSIONID", "connect.sid", "ASP.NET_SessionId", ".AspNetCore.Session", "laravel_session", "ci_session",
	"phpMyAdmin", "phpMyAdmin_https",
}

var (
	// otherCookie matches the names of cookies that are no session, or that any host can read, like
	// WordPress's. The agent's own are seen through a member that is a front.
	otherCookie = regexp.MustCompile(`^(BACKHAND(_.*)?|(wordpress|wp|woocommerce)[_-].*|messages)$|(?i:[cx]srf|antiforgery)`)
	// sharedSessionCookie matches the sessions of Rails and Django, which are in the cookie or in the
	// database.
	sharedSessionCookie = regexp.MustCompile(`^(_.*_session|sessionid)$`)
	sessionName         = regexp.MustCompile(`(?i)sess|sid$`)
	// randomID matches a key to data on the server, whatever the cookie's name.
	randomID = regexp.MustCompile(`^[\w,-]{16,128}$`)
)

const (
	// laravelID begins the key of Laravel, which is encrypted again for each response.
	laravelID = "eyJpdiI6"
	// phpSessionExpires is the Expires header that PHP's session_start sends.
	phpSessionExpires = "Thu, 19 Nov 1981 08:52:00 GMT"
)

// cookieKind says what the name and the value of a cookie suggest.
type cookieKind uint8

const (
	noSession       cookieKind = iota
	sharedSession              // unless PHP has started it
	possibleSession            // only its value suggests one
	localSession
)

func classifyCookie(name, value string) cookieKind {
	for _, prefix := range securePrefixes {
		name = strings.TrimPrefix(name, prefix)
	}
	switch {
	case slices.Contains(localSessionCookies, name):
		return localSession
	case otherCookie.MatchString(name):
		return noSession
	case sharedSessionCookie.MatchString(name):
		return sharedSession
	case sessionName.MatchString(name) && mayBeKey(value):
		return localSession
	case randomID.MatchString(value) && strings.ContainsAny(value, "0123456789"), isSignedKey(value):
		return possibleSession
	}
	return noSession
}

// mayBeKey reports whether a value may name data on the server. One that holds the data itself is
// long, or is a signed token or encoded JSON. A short one is a flag.
func mayBeKey(value string) bool {
	holdsData := len(value) > 128 || strings.Count(value, ".") > 1 || strings.HasPrefix(value, "eyJ")
	return strings.HasPrefix(value, laravelID) || (len(value) >= 8 && !holdsData)
}

// isSignedKey reports whether a value has the form that express-session gives its IDs.
func isSignedKey(value string) bool { return strings.HasPrefix(value, "s%3A") && mayBeKey(value) }
