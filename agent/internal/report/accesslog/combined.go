package accesslog

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"backhand/proxy"
)

// combinedFormatter renders Apache's combined log format followed by six fields: member, attempts,
// milliseconds to the last byte, milliseconds to the response headers (0.000 if none arrived),
// farm, and the quoted route. For example, on one line:
//
//	192.0.2.7 - - [21/Nov/2026:21:33:45 +0000] "GET /a?b=1 HTTP/1.1" 200 512 "-" "curl/7.88.1"
//	www2 1 12.345 11.200 web "/a"
//
// After a fallback, the farm is the final one, and a fallback URL replaces the member. The member
// is "-" if the agent itself responded, and "self" if the local origin did without being a member.
// Empty fields, and the client on a Unix socket, are "-". Within quotes, bytes other than printable
// ASCII are written as \xHH, and quotes and backslashes are escaped with a backslash. New fields
// must be added at the end.
type combinedFormatter struct {
	line []byte

	// The timestamp is cached per second, because formatting it costs more than the rest.
	second    int64
	zone      *time.Location
	timestamp []byte
}

// render returns the line for one request. The result is valid until the next call.
func (c *combinedFormatter) render(o *proxy.Outcome) []byte {
	b := c.line[:0]
	if hasAddress(o) {
		b = o.Client.AppendTo(b)
	} else {
		b = append(b, '-')
	}
	b = appendWord(append(b, " - "...), chooseUserField(o))
	b = append(b, " ["...)
	b = append(b, c.formatTime(o.Start)...)
	b = append(b, "] \""...)
	b = appendRequest(b, o)
	b = append(b, "\" "...)
	b = strconv.AppendInt(b, int64(o.Status), 10)
	b = append(b, ' ')
	b = strconv.AppendInt(b, o.Bytes, 10)
	b = append(b, " \""...)
	b = appendField(b, o.Referer)
	b = append(b, "\" \""...)
	b = appendField(b, o.UserAgent)
	b = append(b, "\" "...)
	b = appendMember(b, o)
	b = append(b, ' ')
	b = strconv.AppendInt(b, int64(o.Attempts), 10)
	b = append(b, ' ')
	b = appendMillis(b, o.Took)
	b = append(b, ' ')
	b = appendMillis(b, o.Wait)
	b = append(b, ' ')
	b = appendWord(b, o.Farm)
	b = append(b, " \""...)
	b = appendField(b, o.Route)
	c.line = append(b, "\"\n"...)
	return c.line
}

// chooseUserField returns the user name. A response that asks for a login has one exactly if a
// password was wrong, because this format has no other field that could tell fail2ban.
func chooseUserField(o *proxy.Outcome) string {
	asksForLogin := o.Status == http.StatusUnauthorized || o.Status == http.StatusProxyAuthRequired ||
		(o.Status/100 == 3 && o.Reason == "forward_auth")
	switch {
	case o.WrongPassword && (o.User == "" || o.User == "-"):
		return "_"
	case !o.WrongPassword && asksForLogin:
		return ""
	}
	return o.User
}

// hasAddress reports whether the client has an IP address. Unix socket clients appear as 0.0.0.0.
func hasAddress(o *proxy.Outcome) bool { return o.Client.IsValid() && !o.Client.IsUnspecified() }

// formatTime formats t in Apache's log format.
func (c *combinedFormatter) formatTime(t time.Time) []byte {
	if s := t.Unix(); s != c.second || t.Location() != c.zone || len(c.timestamp) == 0 {
		c.second, c.zone = s, t.Location()
		c.timestamp = t.AppendFormat(c.timestamp[:0], "02/Jan/2006:15:04:05 -0700")
	}
	return c.timestamp
}

// appendRequest appends the request line, or "-" if it could not be parsed.
func appendRequest(b []byte, o *proxy.Outcome) []byte {
	if o.Method == "" {
		return append(b, '-')
	}
	b = appendField(b, o.Method)
	b = append(b, ' ')
	b = appendField(b, o.Target)
	b = append(b, ' ')
	return appendField(b, o.Proto)
}

func appendMember(b []byte, o *proxy.Outcome) []byte {
	switch {
	case o.Member != nil:
		return appendWord(b, o.Member.Name)
	case o.Self:
		return append(b, "self"...)
	}
	return append(b, '-')
}

// appendMillis appends a duration in milliseconds with three decimals.
func appendMillis(b []byte, d time.Duration) []byte {
	us := max(0, d.Microseconds())
	b = strconv.AppendInt(b, us/1000, 10)
	us %= 1000
	return append(b, '.', byte('0'+us/100), byte('0'+us/10%10), byte('0'+us%10))
}

// appendField appends the contents of a quoted field, truncated so that clients cannot create
// arbitrarily long lines.
func appendField(b []byte, s string) []byte {
	switch {
	case s == "":
		return append(b, '-')
	case len(s) > maxFieldBytes:
		return append(appendEscaped(b, s[:maxFieldBytes]), "..."...)
	}
	return appendEscaped(b, s)
}

// appendEscaped escapes quotes, backslashes and anything but printable ASCII, as Apache does.
func appendEscaped(b []byte, s string) []byte {
	const hex = "0123456789abcdef"
	from := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c < 0x7f && c != '"' && c != '\\' {
			continue
		}
		b = append(b, s[from:i]...)
		from = i + 1
		if c == '"' || c == '\\' {
			b = append(b, '\\', c)
		} else {
			b = append(b, '\\', 'x', hex[c>>4], hex[c&15])
		}
	}
	return append(b, s[from:]...)
}

// appendWord appends an untrusted name, such as one from a beat, as a single unquoted field.
func appendWord(b []byte, s string) []byte {
	if s == "" {
		return append(b, '-')
	}
	for _, r := range s[:min(len(s), maxFieldBytes)] {
		if r <= ' ' || r >= 0x7f || strings.ContainsRune(`"\[]`, r) {
			r = '_' // would split the field or open a quoted one
		}
		b = append(b, byte(r))
	}
	return b
}
