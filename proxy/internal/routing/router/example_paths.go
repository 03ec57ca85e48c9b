package router

import (
	"path"
	"slices"
	"strings"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/when"
)

// examplePaths returns readable paths that may match two routes. The solver tries them before it
// invents one.
func (a *accessAudit) examplePaths(p, o *Route) []string {
	paths := samplePaths(p, o)
	first, second := a.pathSample(p), a.pathSample(o)
	if first == "" && second == "" {
		return paths
	}
	if name := path.Base(first); strings.LastIndexByte(name, '.') > 0 { // a file goes last
		first, second = second, first
	}
	prefix := max(p.prefix, o.prefix)
	for _, rest := range [...]string{first, second, first + second, second + first} {
		paths = append(paths, urlpath.Normalize(rest), urlpath.Normalize(prefix+rest))
	}
	return paths
}

// pathSample returns whole segments that the route's condition is probably meant for, or "".
func (a *accessAudit) pathSample(r *Route) string {
	if r.when == nil {
		return ""
	}
	sample, known := a.pathSamples[r]
	if !known {
		sample = r.when.PathSample()
		switch {
		case strings.HasPrefix(sample, "."): // an extension
			sample = "/x" + sample
		case strings.HasSuffix(sample, "/."): // any hidden file
			sample += "env"
		}
		if sample != "" && sample[0] != '/' {
			sample = "/" + sample
		}
		a.pathSamples[r] = sample
	}
	return sample
}

// withoutInventedPath replaces the path of an example with "/..." if the solver had to splice it
// from the patterns of two routes, because nobody would recognize it.
func (a *accessAudit) withoutInventedPath(req *when.Request, p, o *Route) *when.Request {
	if o == nil || a.pathSample(p) == "" || a.pathSample(o) == "" ||
		slices.Contains(a.examplePaths(p, o), req.Path) {
		return req
	}
	elided := *req
	elided.Path = strings.TrimRight(max(p.prefix, o.prefix), "/") + "/..."
	return &elided
}
