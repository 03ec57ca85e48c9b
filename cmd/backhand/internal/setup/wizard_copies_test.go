package setup

import (
	"strings"
	"testing"
)

func TestKeepCopiesIsAddedOnce(t *testing.T) {
	const head = "cluster = 'web'\ninclude = ['DIR/conf.d/*.toml']\n[[listen]]\naddress = ':80'\n[[farm]]\nname = 'web'\nmember = ['http://192.0.2.1']\n"
	const route = "[[route]]\npath = '/'\nfarm = 'web'\n"
	for name, tc := range map[string]struct {
		routes, included string
		lines            int // that set keep_copies afterwards
		output           string
	}{
		"setup's file":       {routes: route + hostConfig{}.CopiesSetting() + "\n[status]\n", lines: 1, output: "Changed"},
		"an older file":      {routes: route + "\n# about the status\n[status]", lines: 1, output: "Changed"},
		"two sites":          {routes: route + route + "host = 'a.test'", lines: 2, output: "Changed"},
		"a narrower route":   {routes: route + "[[route]]\npath = '/api'\nfarm = 'web'\n", lines: 1, output: "by hand"},
		"a replacing route":  {routes: route, included: route + "hold = '5s'\n", lines: 1, output: "Changed"},
		"an included route":  {included: route, output: "more.toml.\n"},
		"another value":      {routes: route + "keep_copies = '1h'\n", lines: 1, output: "keeps its keep_copies of 1h"},
		"no route for pages": {routes: "[[route]]\npath = '/api'\nfarm = 'web'\n", output: "nothing was changed"},
	} {
		h := newAmendedHost(t, head+tc.routes)
		h.include(t, tc.included)
		out, text := h.run(Options{KeepCopies: true})
		if strings.Count(text, "\nkeep_copies") != tc.lines || strings.Contains(text, "# keep_copies") || !strings.Contains(out, tc.output) {
			t.Errorf("%s: got\n%s\n%s", name, out, text)
		}
		if _, again := h.run(Options{KeepCopies: true}); again != text {
			t.Errorf("%s: a second run makes it\n%s", name, again)
		}
	}
}
