package athena

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/text/human"
)

const statusTooLarge = http.StatusRequestEntityTooLarge

const maxKnownNames = 32

// Error returns a message that lists up to 32 valid names.
func (e *UnknownError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "unknown %s %s", e.What, quoteTruncated(e.Name))
	switch {
	case len(e.Known) == 0:
		fmt.Fprintf(&b, "; no %s exists", e.What)
	default:
		b.WriteString("; known: " + human.List(e.Known, maxKnownNames))
	}
	return b.String()
}

// quoteTruncated quotes client input for an error message.
func quoteTruncated(s string) string {
	const maxLen = 80
	if len(s) > maxLen {
		return strconv.Quote(s[:maxLen]) + "..."
	}
	return strconv.Quote(s)
}

// httpError is an error with an HTTP status code.
type httpError struct {
	status  int
	message string
}

func (e *httpError) Error() string { return e.message }

func errorStatusCode(err error) int {
	if f, ok := errors.AsType[*httpError](err); ok {
		return f.status
	}
	if _, ok := errors.AsType[*UnknownError](err); ok {
		return http.StatusNotFound
	}
	if _, ok := errors.AsType[*RefusedError](err); ok {
		return http.StatusForbidden
	}
	return http.StatusBadRequest
}

// escapingHint returns a hint if the E prefix, which marks a query as URL-encoded, is the likely
// cause of err. Otherwise it returns "".
func (q *query) escapingHint(err error) string {
	if _, ok := errors.AsType[*syntaxError](err); ok && q.looksEscaped() {
		return "; a URL-encoded query string must begin with E"
	}
	u, ok := errors.AsType[*UnknownError](err)
	switch {
	case !ok:
		return ""
	case q.looksEscaped():
		return "; a URL-encoded query string must begin with E"
	case q.isEscaped && slices.Contains(u.Known, "E"+u.Name):
		return fmt.Sprintf("; a leading E marks the query as URL-encoded: for %s use ?E%s", "E"+u.Name, "E"+u.Name)
	}
	return ""
}
