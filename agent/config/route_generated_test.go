//go:build long

package config

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
)

const sessionChain = `chain = ["bySession", "auto", "addSession after=PHPSESSID"]` + "\n"

// drawRoutes returns one of setup's routes, whose chain is a placeholder, and some that an operator
// may add. No setting occurs twice with different values.
func drawRoutes(random *rand.Rand) (routes []string) {
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	site := "farm = 'web'\nCHAIN" + pick("", "keep_copies = '24h'\nsitemap = '/map.xml'\n")
	routes = []string{"path = '/'\n" + site}
	if random.IntN(3) > 0 {
		routes = []string{"host = ['a.test', 'www.a.test']\ninherit = true\n" + site, "name = 'other names'\npath = '/'\nanswer = 404\n"}
	}
	for range 1 + random.IntN(3) {
		routes = append(routes, pick("", "host = 'a.test'\n", "host = 'www.a.test'\n", "host = ['www.a.test', 'a.test']\n", "host = 'b.test'\n")+
			pick("path = '/'\n", "path = '/'\n", "path = '/blog'\n")+
			pick("farm = 'web'\n", "farm = 'web'\nhold = '5s'\n", "farm = 'api'\n", "max_body = '1MB'\n", "allow = ['192.0.2.1']\n",
				"redirect = 'https://c.test'\n"))
	}
	return routes
}

// describeRouting returns what each host and path gets, or "" if the routes conflict.
func describeRouting(t *testing.T, routes []string, chain string) (routing, chains string) {
	env, err := System()
	if err != nil {
		t.Fatal(err)
	}
	text := "cluster = 'web'\n[[route]]\n" + strings.Replace(strings.Join(routes, "[[route]]\n"), "CHAIN", chain, 1)
	cfg, err := Parse("backhand.toml", []byte(text), env, candidacy.Builtin())
	if err != nil {
		return "", ""
	}
	var settings, steps []string
	for _, r := range cfg.Route {
		for _, host := range orZero(r.Host) {
			settings = append(settings, fmt.Sprintln(host, r.Path, r.Farm, r.Redirect, r.Answer, r.Allow, r.MaxBody, r.Hold, r.NoInherit, r.KeepCopies))
			if r.Chain != nil {
				steps = append(steps, fmt.Sprintln(host, r.Path, r.Chain.Text()))
			}
		}
	}
	slices.Sort(settings)
	slices.Sort(steps)
	return strings.Join(settings, ""), strings.Join(steps, "")
}

func TestOrderAndChainDoNotDefineASite(t *testing.T) {
	const seeds = 600
	loaded := 0
	for seed := range uint64(seeds) {
		random := rand.New(rand.NewPCG(seed, 1))
		routes := drawRoutes(random)
		want, wantChains := describeRouting(t, routes, sessionChain)
		if want != "" {
			loaded++
		}
		random.Shuffle(len(routes), func(i, j int) { routes[i], routes[j] = routes[j], routes[i] })
		if got, chains := describeRouting(t, routes, sessionChain); got != want || chains != wantChains {
			t.Fatalf("seed %d: %q in this order gives\n%s%s\nwant\n%s%s", seed, routes, got, chains, want, wantChains)
		}
		for _, chain := range []string{"", "chain = ['auto']\n", "chain = ['byRandom', 'byLoad']\n"} {
			if got, _ := describeRouting(t, routes, chain); got != want {
				t.Fatalf("seed %d: %q with %q gives\n%s\nwant\n%s", seed, routes, chain, got, want)
			}
		}
	}
	if loaded < seeds/4 {
		t.Errorf("only %d files load", loaded)
	}
}
