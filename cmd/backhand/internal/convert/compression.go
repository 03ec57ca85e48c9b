package convert

import (
	"slices"
	"strings"
)

// convertCompression adds the compression settings of a proxied rule.
func (c *converter) convertCompression(r *rule) {
	switch c.Format {
	case "nginx":
		convertNginxGzip(r)
	case "apache":
		convertApacheDeflate(r)
	case "haproxy":
		convertHAProxyCompression(r)
	}
}

const reasonCompressionTuning = "the agent has one compression level, and always sends Vary"

// compress enables gzip for the media types. The directives in redundant need no setting.
func (r *rule) compress(types []string, from, redundant []*directive) {
	slices.Sort(types)
	r.set("compress", `["gzip"]`, from[0])
	r.set("compress_types", formatList(slices.Compact(types), tomlString), from...)
	for _, d := range redundant {
		d.setDefaultNote(NotNeeded, reasonCompressionTuning)
	}
}

func convertNginxGzip(r *rule) {
	s := r.scope
	on := s.findEffective("gzip")
	if !on.matches("*/on") {
		return
	}
	types, from := []string{"text/html"}, []*directive{on}
	for _, d := range s.findInnermost("gzip_types") {
		types, from = append(types, d.args...), append(from, d)
	}
	if slices.Contains(types, "*") {
		types = []string{"*/*"}
	}
	r.compress(types, from, s.findAll("gzip_vary gzip_comp_level gzip_buffers gzip_window gzip_hash"))
	if d := s.findEffective("gzip_min_length"); d != nil {
		r.set("compress_min_size", tomlSize(d.arg(0)), d)
	}
	for _, d := range s.findAll("gzip_proxied gzip_http_version gzip_disable") {
		if d.matches("gzip_proxied/any gzip_http_version/1.1 gzip_disable/msie6") {
			d.setDefaultNote(NotNeeded, "")
		} else {
			d.addNote(Approximated, "responses are compressed for all clients and proxies that accept "+
				"it, except over HTTP/1.0")
		}
	}
}

func convertApacheDeflate(r *rule) {
	var types []string
	var from []*directive
	for _, d := range r.scope.findAll("addoutputfilterbytype setoutputfilter") {
		filters := strings.Split(strings.ToUpper(d.arg(0)), ";")
		if !slices.Contains(filters, "DEFLATE") {
			continue
		}
		if len(filters) > 1 {
			d.addNote(NotConverted, "only its DEFLATE filter is converted")
		}
		from = append(from, d)
		if d.name == "setoutputfilter" {
			types = append(types, "*/*")
		}
		types = append(types, d.argsFrom(1)...)
	}
	disables := func(d *directive) bool { return slices.Contains(d.args, "no-gzip") }
	if from == nil {
		return
	}
	if i := slices.IndexFunc(r.scope.findAll("setenv"), disables); i >= 0 {
		r.scope.findAll("setenv")[i].addNote(NotNeeded, "its routes do not compress")
		return
	}
	r.compress(types, from, r.scope.findAll("deflatecompressionlevel deflatebuffersize deflatememlevel deflatewindowsize"))
	for _, d := range r.scope.findAll("setenvif* browsermatch*") {
		if disables(d) {
			d.addNote(NotConverted, "set compress = false in a route for these requests, or narrow compress_types")
		}
	}
}

func convertHAProxyCompression(r *rule) {
	s := r.scope
	algo := s.findEffective("compression/algo compression/algo-res")
	if !slices.ContainsFunc(algo.argsFrom(1), func(name string) bool { return name != "identity" }) {
		return
	}
	if !slices.Contains(algo.args, "gzip") {
		algo.addNote(Approximated, "gzip is used instead of deflate")
	}
	types, from := []string{"*/*"}, []*directive{algo}
	if list := s.findInnermost("compression/type compression/type-res"); list != nil {
		types, from = nil, append(from, list...)
		for _, d := range list {
			for _, prefix := range d.argsFrom(1) {
				if strings.HasSuffix(prefix, "/") {
					prefix += "*"
				}
				types = append(types, prefix)
			}
		}
	}
	r.compress(types, from, s.findAll("filter/compression"))
	if d := s.findEffective("compression/minsize-res"); d != nil {
		r.set("compress_min_size", tomlSize(d.arg(1)), d)
	}
	s.findEffective("compression/offload").addNote(Approximated, "members still receive Accept-Encoding and may compress")
}
