package headers

import (
	"slices"
	"strings"
	"testing"

	"backhand/proxy/h1"
)

// editCaching returns the header lines that remain of a response after edit.
func editCaching(edit func(*h1.Response), lines ...string) (out []string) {
	var res h1.Response
	for _, line := range lines {
		name, value, _ := strings.Cut(line, ": ")
		Add(&res, name, value)
	}
	edit(&res)
	for _, f := range res.Fields {
		if !f.Named {
			out = append(out, string(f.Name)+": "+string(f.Value))
		}
	}
	return out
}

func TestMakePrivate(t *testing.T) {
	for lines, want := range map[string]string{
		"ETag: 1": "Cache-Control: private|ETag: 1",
		"Expires: 0|cache-control: PUBLIC,max-age=60|Cache-Control: s-maxage=9, no-transform": "Cache-Control: private, max-age=60, no-transform|Expires: 0",
		`Cache-Control: private="Set-Cookie, public", no-store`:                               "Cache-Control: private, no-store",
		"Cloudflare-CDN-Cache-Control: max-age=9|Surrogate-Control: x|X-Accel-Expires: 9":     "Cache-Control: private",
	} {
		if got := strings.Join(editCaching(MakePrivate, strings.Split(lines, "|")...), "|"); got != want {
			t.Errorf("%s: got %q, want %q", lines, got, want)
		}
	}
}

func TestIsPublic(t *testing.T) {
	for value, want := range map[string]bool{
		"": false, "no-cache": false, "max-age=0": false, "max-age=60, Private": false, "public, no-store": false,
		"PUBLIC": true, "max-age=60": true, "max-age=0, s-maxage=60": true,
	} {
		var res h1.Response
		Add(&res, "Cache-Control", value)
		if got := IsPublic(&res); got != want {
			t.Errorf("%q: got %v", value, got)
		}
	}
}

func FuzzRestrictCaching(f *testing.F) {
	for _, seed := range []string{"", "public, max-age=1", `a="x\", public", private=b`, `"`, `a="\`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		lines := editCaching(MakePrivate, "Cache-Control: "+value)
		all := slices.Collect(directives(strings.TrimPrefix(lines[0], "Cache-Control: ")))
		if len(lines) != 1 || all[0] != "private" || slices.Contains(all, "public") {
			t.Errorf("%q became %q", value, lines)
		}
	})
}
