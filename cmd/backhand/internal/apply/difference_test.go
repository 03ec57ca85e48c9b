package apply

import (
	"strings"
	"testing"
)

func TestChangesShowNoSecret(t *testing.T) {
	const text = `[[route]]
path = "/PATH"
when = 'header("X-Pass") == "HUSH"'
to = "http://ann:HUSH@10.0.0.9/"
request_headers = {
  X-Pass = "HUSH",
}
farm = "FARM"
[route.response_headers]
X-Pass="HUSH"
# X-Old = "HUSH"
# the old key: HUSH
[notify]
url = "https://hooks.example/HUSH"
[[route]]
when = """
cookie("beta") == "HUSH"
"""
allow = ["NETWORK"]
`
	version := func(n string) tree {
		marked := strings.NewReplacer("HUSH", "HUSH"+n, "PATH", "PATH"+n, "FARM", "FARM"+n, "NETWORK", "NETWORK"+n).Replace(text)
		return tree{
			"m.toml":       {Mode: 0o644, Data: []byte(marked)},
			"private.toml": {Mode: 0o640, Data: []byte("path = 'HUSH" + n + "'\n")},
			"users":        {Mode: 0o644, Data: []byte("ann:HUSH" + n)},
		}
	}
	for _, old := range []tree{nil, version("1")} {
		got := describeChanges(old, version("2"))
		if strings.Contains(got, "HUSH") {
			t.Errorf("a secret is shown:\n%s", got)
		}
		for _, want := range []string{"PATH2", "FARM2", "NETWORK2", "+url = <hidden ", " private.toml\n", " users\n"} {
			if !strings.Contains(got, want) {
				t.Errorf("%q is missing:\n%s", want, got)
			}
		}
	}
}
