//go:build long

package agent

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"backhand/agent/config"
)

// This file is the part of TestRandomRoutes that checks readiness.

// inexactSettings can stop a request in ways that readiness does not analyze.
var inexactSettings = []string{"files", "when", "path_regex", "host_regex", "to", "client_cert"}

// withUnusableFiles returns a copy of the configuration in which many routes have a file that
// admits no client, of the kinds that a reload accepts. Half of the copies lack inexactSettings.
func (c randomConfig) withUnusableFiles(rng *rand.Rand) randomConfig {
	isExact := rng.IntN(2) == 0
	c.routes = slices.Clone(c.routes)
	if rng.IntN(3) == 0 {
		c.routes = append(c.routes, randomRoute{"name": "'ports'", "listen": "[{http}, {https}]"})
	}
	for i, r := range c.routes {
		r = maps.Clone(r)
		key := []string{"allow", "users"}[rng.IntN(2)]
		if rng.IntN(2) == 0 {
			r[key] = "'{dir}/unusable-" + key + "'"
		}
		if isExact {
			if r["split"] == "" && hasSetting("to", "farm")(r) {
				r["farm"] = "'web'" // without a fallback
			}
			maps.DeleteFunc(r, func(key, _ string) bool { return slices.Contains(inexactSettings, key) })
		}
		c.routes[i] = r
	}
	return c
}

// testReadiness checks that an agent that serves some request is ready. If the analysis is exact
// for c, it also checks that an agent is not ready if only unusable files keep it from serving.
func (rt *routeTester) testReadiness(c randomConfig, sample testRequest) error {
	text := strings.NewReplacer(rt.placeholders...).Replace(c.format())
	rt.writeConfig(text)
	if _, err := rt.parse(config.Lenient()); err != nil {
		return nil // for example, two routes have become equal
	}
	if err := rt.Reload(); err != nil {
		return err
	}
	code, body := rt.get("/backhand/ready")
	isClosed := code == http.StatusServiceUnavailable && strings.Contains(body, "every client is refused")
	if isClosed {
		rt.notReady++
	}
	q, isServed := rt.findServedRequest(sample)
	if isClosed && isServed {
		return fmt.Errorf("the agent is not ready, but serves %v", q)
	}
	isInexact := func(r randomRoute) bool { return hasSetting(inexactSettings...)(r) || r["farm"] == "'down'" }
	if isClosed || isServed || slices.ContainsFunc(c.routes, isInexact) {
		return nil
	}
	rt.writeConfig(strings.NewReplacer("unusable-allow", "allow1", "unusable-users", "users1").Replace(text))
	if err := rt.Reload(); err != nil {
		return err
	}
	q, isServed = rt.findServedRequest(sample)
	if isServed {
		return fmt.Errorf("the agent is ready although unusable files refuse %v and all other requests", q)
	}
	return nil
}

// findServedRequest varies the URL of q until it reaches an origin, with all credentials.
func (rt *routeTester) findServedRequest(q testRequest) (_ testRequest, found bool) {
	client := clientWithCredentials(0)
	client.header.Set("X-Forwarded-Proto", "https")
	for _, q.scheme = range []string{"http", "https"} {
		for _, q.host = range []string{"x.test", "y.test", "z.test", "other.example"} {
			for _, dir := range []string{"", "/a", "/b", "/a/a", "/a/b", "/b/a"} {
				for _, q.target = range []string{cmp.Or(dir, "/"), dir + "/x.php"} {
					if rt.send(q, client).destination != "" {
						return q, true
					}
				}
			}
		}
	}
	return q, false
}
