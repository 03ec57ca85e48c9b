package candidacytest

import (
	"math/rand/v2"
	"net/http"
	"net/netip"
	"net/url"

	"backhand/candidacy"
	"backhand/gossip/node"
)

// Request returns a GET request for the farm at time [Now], with a fixed random seed.
func Request(f *node.Farm) *candidacy.Request {
	return &candidacy.Request{
		Method: "GET", Host: "www.example.com", Path: "/", Client: netip.MustParseAddr("192.0.2.1"),
		Now: Now(), Rand: Rand(1), Farm: f,
	}
}

// Rand returns a deterministic random source.
func Rand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, seed)) }

// Fields implements [candidacy.Fields].
type Fields struct {
	Cookie []string    // raw Cookie headers
	Args   string      // the query, without ?
	Fields http.Header // all other headers
}

// AppendCookies appends the values of the named cookie.
func (f Fields) AppendCookies(dst []string, name string) []string {
	for _, line := range f.Cookie {
		cookies, _ := http.ParseCookie(line) // an invalid header has no cookies
		for _, c := range cookies {
			if c.Name == name {
				dst = append(dst, c.Value)
			}
		}
	}
	return dst
}

// AppendQuery appends the values of the named query parameter.
func (f Fields) AppendQuery(dst []string, name string) []string {
	args, _ := url.ParseQuery(f.Args) // use the valid parameters
	return append(dst, args[name]...)
}

// AppendHeader appends the values of the named header.
func (f Fields) AppendHeader(dst []string, name string) []string {
	if http.CanonicalHeaderKey(name) == "Cookie" {
		return append(dst, f.Cookie...)
	}
	return append(dst, f.Fields.Values(name)...)
}

// Step parses one step with the registry's functions. It panics on error.
func Step(r *candidacy.Registry, text string) candidacy.Step {
	s, err := r.Step(text)
	if err != nil {
		panic("candidacytest: " + err.Error())
	}
	return s
}

// Chain parses a chain with the registry's functions. It panics on error.
func Chain(r *candidacy.Registry, steps ...string) *candidacy.Chain {
	c, errs := r.Parse(steps)
	if len(errs) > 0 {
		panic("candidacytest: " + errs[0].Error())
	}
	return c
}
