package lab

import "testing"

// allowRerun marks a test that uses real processes or namespaces, so that the full suite repeats it
// once if it fails. contrib/tools/rerun reads the attribute.
func allowRerun(t testing.TB) { t.Attr("rerun", "once") }
