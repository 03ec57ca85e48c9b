package router

import (
	"fmt"
	"net/netip"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/route"
)

// drawRoutes returns a random, valid route table in which no two access rules have the same value.
func drawRoutes(t *rapid.T, chain *candidacy.Chain) (list []route.Route) {
	oneOf := func(label string, values ...string) string { return rapid.SampledFrom(values).Draw(t, label) }
	for i := range rapid.IntRange(1, 7).Draw(t, "routes") {
		r := route.Route{
			Name: fmt.Sprint(i), Path: oneOf("path", "/", "/", "/a", "/a/b", "/c", "/ä b"),
			Host:  strings.Fields(oneOf("host", "", "", "", "x.test", "*.test", "*.x.test", "y.test x.test", "*.test x.test")),
			Files: strings.Fields(oneOf("files", "", "", "", "*.php", "login.php", "l?gin.* b", "[a-c]")),
			When: oneOf("when", "", "", "", "", `cookie("canary") == "1"`, `cookie("canary") != "1"`,
				`method == "POST"`, `path matches "^/(a|ä b)/.*php$"`, `lower(path) == "/a/b"`,
				`!(path endsWith ".php") && host startsWith "x"`, `client in ["192.0.2.0/24"] || scheme == "https"`),
			Listen:    rapid.SampledFrom([][]uint16{nil, nil, nil, {80}, {443}}).Draw(t, "listen"),
			NoInherit: rapid.IntRange(0, 5).Draw(t, "inherit") == 5,
		}
		switch action := oneOf("action", "web", "web", "api", "rules", "rules", "403", "204", "503"); action {
		case "web", "api":
			r.Farm, r.Chain = action, chain
		case "403", "204", "503":
			r.Answer, _ = strconv.Atoi(action)
		}
		own := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 32)
		for setting := range strings.FieldsSeq(oneOf("rules", "", "", "", "allow", "deny", "rate", "client_cert", "users", "allow rate")) {
			switch setting {
			case "allow":
				r.Allow = []netip.Prefix{own}
			case "deny":
				r.Deny = []netip.Prefix{own}
			case "rate":
				r.Rate = route.Rate{Requests: i + 1, Per: time.Second}
			case "users":
				r.Users = fmt.Sprint("/nonexistent/", i)
			default:
				r.ClientCert = true
			}
		}
		if _, err := Compile(append(slices.Clip(list), r), nil); err == nil {
			list = append(list, r)
		}
	}
	return list
}

// The external tests, which compare the audit with the whole proxy, use these.
var (
	AnyChain     = emptyChain
	DrawRoutes   = drawRoutes
	TableWith    = tableWith
	WithinPaths  = withinPaths
	DeniesAccess = deniesAccess
)

func emptyChain(t testing.TB) *candidacy.Chain {
	c, errs := candidacy.NewRegistry().Parse(nil)
	if errs != nil {
		t.Fatal(errs)
	}
	return c
}

// tableWith returns a table with the routes and with listeners on the ports 80 and 443.
func tableWith(t rapid.TB, list ...route.Route) *Table {
	rs, err := Compile(list, newNamedFarm)
	if err != nil {
		t.Fatal(err)
	}
	return NewTable(Config{Routes: rs, Listeners: []Listener{{Port: 80}, {Port: 443, TLS: true}}})
}

// namedFarm implements filter.Farm.
type namedFarm string

func newNamedFarm(name string, _ *candidacy.Chain) filter.Farm { return namedFarm(name) }

func (f namedFarm) FarmName() string { return string(f) }

func networks(s string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(s)} }

func hasRaceDetector() bool {
	info, _ := debug.ReadBuildInfo()
	return slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
