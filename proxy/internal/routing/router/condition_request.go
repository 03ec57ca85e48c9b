package router

import (
	"strconv"
	"strings"

	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/when"
)

// ConditionRequest is the request as route conditions see it.
type ConditionRequest struct {
	when.Request
	headers.RequestValues
}

// AppendHeader includes headers listed in Connection, such as Upgrade, so clients cannot hide any.
func (a *ConditionRequest) AppendHeader(dst []string, name string) []string {
	for i := range a.Section.Fields {
		if f := &a.Section.Fields[i]; headers.EqualFold(f.Name, name) {
			dst = append(dst, headers.UnsafeString(f.Value))
		}
	}
	return dst
}

// AppendQuery appends a parameter's values both with and without ";" as a separator.
func (a *ConditionRequest) AppendQuery(dst []string, name string) []string {
	add := func(arg string) {
		if n, value, _ := strings.Cut(arg, "="); unescapeLenient(n) == name {
			dst = append(dst, unescapeLenient(value))
		}
	}
	for arg := range strings.SplitSeq(a.RawQuery, "&") {
		add(arg)
		if strings.Contains(arg, ";") {
			for part := range strings.SplitSeq(arg, ";") {
				add(part)
			}
		}
	}
	return dst
}

// unescapeLenient decodes like PHP and browsers: it keeps an invalid escape and decodes the rest.
func unescapeLenient(s string) string {
	if !strings.ContainsAny(s, "%+") {
		return s
	}
	b := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c == '+' {
			c = ' '
		} else if c == '%' && i+2 < len(s) {
			if n, err := strconv.ParseUint(s[i+1:i+3], 16, 8); err == nil {
				c, i = byte(n), i+2
			}
		}
		b = append(b, c)
	}
	return headers.UnsafeString(b)
}
