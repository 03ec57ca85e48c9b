//go:build long

package agent

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"backhand/agent/config"
)

// This file has the part of TestRandomRoutes that sends forged identity headers.

var identityHeaders = []string{"X-User", "Remote-User", "X-Renamed"}

// reportIdentities tells the client which identity headers an origin has received, and from whom.
func reportIdentities(w http.ResponseWriter, r *http.Request) {
	for _, name := range identityHeaders {
		for _, value := range slices.Concat(r.Header.Values(name), r.Header.Values(withUnderscores(name))) {
			if strings.Contains(value, "forged") {
				w.Header().Add("Forged", name)
			} else {
				w.Header().Add("Genuine", name)
			}
		}
	}
}

func withUnderscores(name string) string { return strings.ReplaceAll(name, "-", "_") }

func isConditionWarning(w config.AccessWarning) bool {
	return strings.Contains(w.Text, "reads the identity header")
}

// findForgedIdentity learns from real requests which sites and farms get an identity header from
// the agent. The client's value of that header must reach none of them, and select no other route.
func (rt *routeTester) findForgedIdentity(c randomConfig, cfg *config.Config, requests []testRequest) error {
	honest, forger := clientWithCredentials(0), clientWithCredentials(0)
	for _, name := range identityHeaders {
		forger.header.Set(name, "forged")
		forger.header.Set(withUnderscores(name), "forged")
	}
	// placesOf returns the site of a request, and the farm that it has reached.
	placesOf := func(q testRequest, r testResponse) []string {
		farm, _, _ := strings.Cut(r.destination, " ")
		return []string{q.scheme + "://" + q.host, farm}
	}
	trusts := map[[2]string]bool{} // by place and header
	var expected []testResponse
	for _, q := range requests {
		r := rt.send(q, honest)
		expected = append(expected, r)
		for _, place := range placesOf(q, r) {
			for _, name := range r.genuine {
				trusts[[2]string{place, name}] = true
			}
		}
	}
	hasIdentities := slices.ContainsFunc(c.routes, hasSetting("request_headers", "forward_auth"))
	if !hasIdentities && slices.ContainsFunc(cfg.Access.Warnings, isConditionWarning) {
		return fmt.Errorf("no route has an identity header, but check warns: %v", cfg.Access.Warnings)
	}
	for i, q := range requests {
		r := rt.send(q, forger)
		if !hasIdentities && r.destination != "" && len(r.forged) != 2*len(identityHeaders) {
			return fmt.Errorf("%v: no route has an identity header, but only %v arrive", q, r.forged)
		}
		for _, place := range placesOf(q, r) {
			for _, name := range identityHeaders {
				if !trusts[[2]string{place, name}] {
					continue
				}
				rt.forgeries++
				if slices.Contains(r.forged, name) {
					return fmt.Errorf("%v: the client's %s reaches %s", q, name, r.destination)
				}
				if want := expected[i]; name == "X-User" && (r.status != want.status || r.destination != want.destination) {
					return fmt.Errorf("%v: the client's %s changes the response from %+v to %+v", q, name, want, r)
				}
			}
		}
	}
	return nil
}
