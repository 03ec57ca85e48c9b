package headers

import (
	"iter"
	"slices"
	"strings"

	"backhand/proxy/h1"
)

// MakePrivate keeps a response out of shared caches. A browser may cache it as before.
func MakePrivate(res *h1.Response) {
	restrictCaching(res, "private", "public", "s-maxage")
}

// IsPublic reports whether Cache-Control invites shared caches to store a response.
func IsPublic(res *h1.Response) (isPublic bool) {
	for _, f := range res.Fields {
		if f.Named || !EqualFold(f.Name, "Cache-Control") {
			continue
		}
		for d := range directives(UnsafeString(f.Value)) {
			switch name, value, _ := strings.Cut(strings.ToLower(d), "="); name {
			case "private", "no-store":
				return false
			case "public", "max-age", "s-maxage":
				isPublic = isPublic || value != "0"
			}
		}
	}
	return isPublic
}

// RequireRevalidation makes all caches ask again before they reuse a response.
func RequireRevalidation(res *h1.Response) {
	restrictCaching(res, "no-cache", "max-age", "s-maxage", "immutable", "stale-while-revalidate")
}

// restrictCaching adds a directive to Cache-Control, and removes those that would contradict it. It
// also removes the headers that take precedence over Cache-Control in some proxies.
func restrictCaching(res *h1.Response, directive string, contradicting ...string) {
	value := []byte(directive)
	for i := range res.Fields {
		f := &res.Fields[i]
		if f.Named {
			continue
		}
		if !EqualFold(f.Name, "Cache-Control") {
			f.Named = isProxyCacheHeader(f.Name) // marks it as hop-by-hop, so it is dropped
			continue
		}
		f.Named = true
		for d := range directives(UnsafeString(f.Value)) {
			name, _, _ := strings.Cut(d, "=")
			isNamed := func(other string) bool { return strings.EqualFold(strings.TrimSpace(name), other) }
			if !isNamed(directive) && !slices.ContainsFunc(contradicting, isNamed) {
				value = append(append(value, ", "...), d...)
			}
		}
	}
	// It goes first, because nginx before 1.23 obeys an Expires that precedes it.
	res.Fields = slices.Insert(res.Fields, 0, h1.Field{Name: []byte("Cache-Control"), Value: value})
}

// isProxyCacheHeader reports whether a header tells only proxies how to cache: those of RFC 9213,
// such as CDN-Cache-Control, and their predecessors.
func isProxyCacheHeader(name []byte) bool {
	const suffix = "-Cache-Control"
	return EqualFold(name[max(len(name)-len(suffix), 0):], suffix) || EqualFold(name, "Surrogate-Control") ||
		EqualFold(name, "Edge-Control") || EqualFold(name, "X-Accel-Expires")
}

// directives iterates over a Cache-Control value, whose quoted strings may contain commas.
func directives(value string) iter.Seq[string] {
	return func(yield func(string) bool) {
		start, isQuoted := 0, false
		for i := 0; i <= len(value); i++ {
			switch {
			case i == len(value) || (value[i] == ',' && !isQuoted):
				if d := strings.Trim(value[start:i], " \t"); d != "" && !yield(d) {
					return
				}
				start = i + 1
			case value[i] == '"':
				isQuoted = !isQuoted
			case value[i] == '\\' && isQuoted && i+1 < len(value):
				i++
			}
		}
	}
}
