package apply

import (
	"maps"
	"net/netip"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
	"github.com/google/go-cmp/cmp"

	"backhand/gossip/text/human"
)

type texts map[string]string

func (all texts) layout(t *testing.T) layout {
	t.Helper()
	files := tree{}
	for name, text := range all {
		files[name] = file{Mode: 0o644, Data: []byte(text)}
	}
	l, err := newLayout(files)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func textsOf(files tree) texts {
	all := texts{}
	for name, f := range files {
		all[name] = string(f.Data)
	}
	return all
}

const (
	node1     = "[node]\nname = 'www1'\n[node.labels]\nrack = 'a'\n"
	node2     = "# This host.\n[node]\nname = 'www2'\n"
	serveWeb  = "[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'\n"
	serveBig  = serveWeb + "capacity = 8\n"
	serveWiki = "[[serve]]\nfarm = 'wiki'\norigin = 'http://127.0.0.1:3000'\n"
	routeWeb  = "[[route]]\npath = '/'\nfarm = 'web'\n"
	routeWiki = "[[route]]\nhost = 'wiki.example'\nfarm = 'wiki'\n"
	quoted    = "[[route]]\npath = '/x'\nanswer_body = '''\n[node]\n[[serve]]\n'''\n"
)

func TestMergeKeepsWhatBelongsToTheHost(t *testing.T) {
	for name, tt := range map[string]struct {
		source, old, want texts
		routed            []string
	}{
		"own tables": {
			source: texts{"m.toml": node1 + serveWeb + routeWeb + routeWiki}, old: texts{"m.toml": node2 + serveBig + routeWeb},
			want: texts{"m.toml": node2 + serveBig + routeWeb + routeWiki},
		},
		"own tables elsewhere": {
			source: texts{"m.toml": node1 + serveWeb + routeWeb, "one.toml": serveWiki},
			old:    texts{"m.toml": routeWiki, "two.toml": node2},
			want:   texts{"m.toml": routeWeb, "two.toml": node2},
		},
		"deletion and addition": {
			source: texts{"a.html": "new"}, old: texts{"b.html": "old", "b.toml": routeWeb}, want: texts{"a.html": "new"},
		},
		"new site on an identical host": {
			source: texts{"m.toml": serveWeb, "w.toml": serveWiki + routeWiki}, old: texts{"m.toml": serveBig},
			want: texts{"m.toml": serveBig, "w.toml": serveWiki + routeWiki},
		},
		"new site on a plain front": {
			source: texts{"m.toml": serveWeb + routeWeb, "w.toml": serveWiki + routeWiki}, old: texts{"m.toml": routeWeb},
			want: texts{"m.toml": routeWeb, "w.toml": routeWiki},
		},
		"deleted site": {source: texts{}, old: texts{"w.toml": serveWiki + routeWiki}, want: texts{}},
		"renamed site": {
			source: texts{"m.toml": serveWeb, "new.toml": serveWiki + routeWiki}, routed: []string{"wiki"},
			old:  texts{"m.toml": serveWeb, "w.toml": serveWiki + "capacity = 1\n" + routeWiki},
			want: texts{"m.toml": serveWeb, "w.toml": serveWiki + "capacity = 1\n", "new.toml": routeWiki},
		},
		"headers in a string": {
			source: texts{"m.toml": quoted + node1}, old: texts{"m.toml": strings.TrimSpace(node2)},
			want: texts{"m.toml": quoted + node2},
		},
		"as Windows saves it": {
			source: texts{"m.toml": "\ufeff" + strings.ReplaceAll(node1+routeWeb, "\n", "\r\n")}, old: texts{"m.toml": node2 + routeWeb},
			want: texts{"m.toml": node2 + routeWeb},
		},
	} {
		t.Run(name, func(t *testing.T) {
			source := tt.source.layout(t)
			got := textsOf(merge(source, tt.old.layout(t), tt.routed))
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Error(diff)
			}
			if !maps.Equal(got.layout(t).manifest(), source.manifest()) {
				t.Errorf("the fronts still differ in %v", got.layout(t).manifest().differences(source.manifest()))
			}
			if again := textsOf(merge(source, got.layout(t), tt.routed)); !maps.Equal(again, got) {
				t.Errorf("a second apply gives %q", again)
			}
		})
	}
}

func TestAdoptGivesANewHostItsOwnNameAndAddress(t *testing.T) {
	const rest = "[node.labels]\nname = 'x'\n[[listen]]\naddress = ':80'\n"
	source := texts{"m.toml": "[node]\nname = 'www1'\naddress = '10.0.0.1:80'\n" + rest}.layout(t)
	got := textsOf(adopt(source, netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")))
	if want := "[node]\naddress = '10.0.0.2:80'\n" + rest; got["m.toml"] != want {
		t.Errorf("got %q, want %q", got["m.toml"], want)
	}
}

func TestSplitTablesRefusesWhatItCouldLose(t *testing.T) {
	for _, text := range []string{"node.name = 'a'\n" + routeWeb, "serve = [{ farm = 'web' }]", "x = \n" + node1} {
		if _, err := splitTables([]byte(text)); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func FuzzSplitTables(f *testing.F) {
	f.Add(quoted + node1 + serveWeb + routeWeb)
	f.Add("a = [\n['node'],\n]\n[ \"node\" ]\n[[ serve ]] # x\n")
	f.Fuzz(func(t *testing.T, text string) {
		secrets{}.hide([]byte(text))
		all, err := splitTables([]byte(text))
		if err != nil {
			return
		}
		whole := ""
		for _, table := range all {
			whole += table.text
		}
		if whole != string(human.Decode([]byte(text))) {
			t.Errorf("the tables add up to %q", whole)
		}
		if meta, _ := toml.Decode(joinTables(sharedTables(all)), new(struct{})); meta.IsDefined(nodeTable) || meta.IsDefined(serveTable) {
			t.Errorf("a host's table is shared: %+v", all)
		}
	})
}
