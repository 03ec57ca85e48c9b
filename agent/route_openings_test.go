//go:build long

package agent

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"backhand/agent/config"
)

// This file has the part of TestRandomRoutes that tests the warnings about removed headers and
// exempt files.

var openingWarning = regexp.MustCompile(`(same farm with|also exempts) (\w+) ([^\s,]+)( with a matching)?`)

// checkOpenings sends the example of each warning. Without a warning, the client's X-Gone must
// reach a farm with all requests for a host, or with none.
func (rt *routeTester) checkOpenings(c randomConfig, cfg *config.Config, requests []testRequest) error {
	forger, warned := clientWithCredentials(0), false
	forger.header.Set("X-Gone", "forged")
	for _, w := range cfg.Access.Warnings {
		m := openingWarning.FindStringSubmatch(w.Text)
		warned = warned || strings.Contains(w.Text, "client's X-Go")
		if m == nil || m[4] != "" {
			continue
		}
		u, err := url.Parse(m[3])
		if err != nil {
			return err
		}
		q := testRequest{method: m[2], scheme: "http", host: u.Hostname(), target: u.RequestURI()}
		if u.Port() == rt.ports["https"] {
			q.scheme = "https"
		}
		// Another rule may refuse the example, and one name of a prefix may have its own rule.
		if r := rt.send(q, forger); r.destination != "" && !r.hasForgedGone && strings.Contains(w.Text, "client's X-Gone") {
			return fmt.Errorf("the header does not get through: %s", w.Text)
		}
	}
	if warned || !slices.ContainsFunc(c.routes, func(r randomRoute) bool { return strings.Contains(r["request_headers"], "X-Go") }) {
		return nil
	}
	arrives := map[[2]string]bool{} // by host and farm
	for _, q := range requests {
		r := rt.send(q, forger)
		farm, _, _ := strings.Cut(r.destination, " ")
		if before, ok := arrives[[2]string{q.host, farm}]; ok && before != r.hasForgedGone {
			return fmt.Errorf("%v: X-Gone reaches %s only on some routes, without a warning", q, farm)
		}
		arrives[[2]string{q.host, farm}] = r.hasForgedGone
	}
	return nil
}
