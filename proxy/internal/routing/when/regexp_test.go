package when

import (
	"runtime"
	"testing"
)

func TestCompiledRegexpIsSharedOnlyWhileInUse(t *testing.T) {
	const pattern = "^/shared/[0-9]+$"
	first, _ := CompileRegexp(pattern)
	runtime.GC()
	if second, _ := CompileRegexp(pattern); second != first {
		t.Error("the pattern was compiled again")
	}
	for range 1000 {
		runtime.GC()
		if _, ok := regexps.Load(pattern); !ok {
			return
		}
	}
	t.Error("the unused expression is retained")
}
