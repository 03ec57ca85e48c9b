package splits

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/agent/internal/cluster/replicated"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/proxy/route"
)

// blueGreenRoutes returns routes with a split. "|" separates routes, and ";" their settings.
func blueGreenRoutes(routes string) (text string) {
	for r := range strings.SplitSeq(routes, "|") {
		if !strings.Contains(r, "split") && !strings.Contains(r, "farm") {
			r += ";split = { blue = 100, green = 0 }"
		}
		text += "[[route]]\n" + strings.ReplaceAll(r, ";", "\n") + "\n"
	}
	return text
}

func blueGreenConfig(t *testing.T, routes string) *config.Config {
	t.Helper()
	text := blueGreenRoutes(routes)
	for _, farm := range []string{"blue", "green", "red"} {
		text += fmt.Sprintf("[[farm]]\nname = %q\nmember = [{ name = %[1]q, url = 'http://127.0.0.1:1' }]\n", farm)
	}
	return componenttest.LoadConfig(t, text)
}

func TestOverrideFollowsEditOrWarns(t *testing.T) {
	const get, put = `when='method=="GET"'`, `when='method=="PUT"'`
	// The first route has an override. green lists the routes that have it after the edit.
	for _, c := range []struct{ before, after, green, warning string }{
		{"host='a'", "host=['a','b']", "a,b/", ""},
		{"host='a'", "host='a';name='shop'", "shop", ""},
		{"host='a'", "host='a';path='/shop'", "a/shop", ""},
		{"host='a';name='shop'", "host='b';name='shop'", "shop", ""},
		{"host='a'|host='b'", "host=['b','c']|host=['a','d']", "a,d/", ""},
		{"host='a'|host='a';path='/x'", "host=['a','b']|host=['a','b'];path='/x'", "a,b/", ""},
		{"host='a'", "host='a'|host='a';path='/x'", "a/", ""},
		{"host='a'", "host='a';split={red=100,green=0}", "a/", ""},
		{"host='a'", "host='a';farm='green'", "", ""},
		{get, put, "/ when#1", ""},
		{get, put + ";farm='red'|" + get, "/ when#2", ""},
		{get + "|" + put, put + "|" + get, "/ when#1", "loses"},
		{get, put + "|" + get, "/ when#1|/ when#2", "another route"},
		{"host='a'", "host='b'", "", "loses"},
		{"path='/a'", "path='/ab'", "", "loses"},
		{"host='a'|host='b'", "host=['a','b']", "", "loses"},
		{"path='/'", "host='a'|host='b'", "", "loses"},
		{"host='a'", "host='a';split={blue=100,red=0}", "", "loses"},
		{"host='a'", "host='a';farm='blue'", "", "loses"},
	} {
		before := newTrackedRoutes(blueGreenConfig(t, c.before))
		entries := splitEntries{before[0].Name: {Value: "blue=0 green=100", Counter: 1}}
		before[0].resolve(entries)
		after, warnings := State{before, entries}.applyConfig(blueGreenConfig(t, c.after))
		var green []string
		for _, r := range after {
			if r.Applied.Value != "" {
				green = append(green, r.Name)
			}
		}
		if strings.Join(green, "|") != c.green || (warnings == nil) != (c.warning == "") ||
			!strings.Contains(fmt.Sprint(warnings), c.warning) {
			t.Errorf("%+v: the override applies to %q, with warnings %q", c, green, warnings)
		}
	}
}

func TestCommandsReachTheOtherNamesOfARoute(t *testing.T) {
	file := route.Split{"blue": 100, "green": 0}
	routes := []*trackedRoute{ // on three fronts
		{Name: "/", File: file},
		{Name: "eu", File: file, Former: []string{"/"}},
		{Name: "us", File: file, Former: []string{"/"}},
	}
	entries := splitEntries{}
	for i, c := range []struct{ name, value, want string }{
		{"/", "green=100", "green=100|green=100|green=100"},
		{"eu", "blue=100", "blue=100|blue=100|green=100"},
		{"eu", "", "||green=100"},
		{"/", "green=100", "green=100|green=100|green=100"},
		{"/", "api=100", "green=100|green=100|green=100"}, // another site uses the name
		{"eu", "blue=100", "green=100|blue=100|green=100"},
		{"/", "", "|blue=100|green=100"},
	} {
		entries[c.name] = replicated.Record{Key: c.name, Value: c.value, Counter: uint64(i + 1)}
		var got []string
		for _, r := range slices.Concat(routes, routes) {
			for _, e := range r.resolve(entries) {
				entries[e.Key] = e
			}
			got = append(got, r.Applied.Value)
		}
		if got := strings.Join(got[len(routes):], "|"); got != c.want {
			t.Fatalf("step %d, %+v: the overrides are %s", i, c, got)
		}
	}
}

func TestFormerNameOfAnotherSiteIsReleased(t *testing.T) {
	file := route.Split{"blue": 100, "green": 0}
	responses := make([]splitResponse, 2)
	responses[0].Splits, responses[0].Former = map[string]route.Split{"shop": file}, map[string][]string{"shop": {"/"}}
	for name, other := range map[string]string{"shop": "/", "/": "shop"} {
		responses[1].Splits = map[string]route.Split{"/": file}
		if names, releases := otherNames(name, responses); !slices.Equal(names, []string{other}) || len(releases) > 0 {
			t.Errorf("%s, same site: names %q, releases %v", name, names, releases)
		}
		responses[1].Splits["/"] = route.Split{"api": 100, "green": 0}
		if names, releases := otherNames(name, responses); len(names) > 0 || len(releases) != 1 || releases[0].Route != "/" {
			t.Errorf("%s, another site: names %q, releases %v", name, names, releases)
		}
	}
}
