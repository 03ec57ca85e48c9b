package when

import (
	"regexp"
	"runtime"
	"sync"
	"weak"

	"backhand/gossip/text/regex"
)

// regexps has a weak pointer to each compiled expression that is still in use, by its pattern.
var regexps sync.Map

// CompileRegexp is like [regex.Compile], but callers with the same pattern share the result, and
// must not change it. A route's pattern is needed for its checks, its condition and its captures,
// and again after each reload.
func CompileRegexp(pattern string) (*regexp.Regexp, error) {
	if entry, ok := regexps.Load(pattern); ok {
		if re := entry.(weak.Pointer[regexp.Regexp]).Value(); re != nil {
			return re, nil
		}
	}
	re, err := regex.Compile(pattern)
	if err != nil {
		return nil, err
	}
	entry := weak.Make(re)
	regexps.Store(pattern, entry)
	runtime.AddCleanup(re, func(pattern string) { regexps.CompareAndDelete(pattern, entry) }, pattern)
	return re, nil
}
