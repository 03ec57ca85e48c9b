package main

import "testing"

func TestChooseVersion(t *testing.T) {
	const source = "v" + release
	for _, c := range []struct{ name, packaged, module, want string }{
		{"no build information", "", "", source},
		{"no repository", "", "(devel)", source},
		{"no tag", "", "v0.0.0-20260101120000-0123456789ab", source},
		{"commit after a tag", "", "v1.0.1-0.20260101120000-0123456789ab+dirty", source},
		{"tag", "", "v1.9.0-rc1", "v1.9.0-rc1"},
		{"package", "v1.9.1", "v1.9.0", "v1.9.1"},
	} {
		if got := chooseVersion(c.packaged, c.module); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
