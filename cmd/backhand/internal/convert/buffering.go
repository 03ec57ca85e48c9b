package convert

import (
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/text/human"
	"backhand/proxy"
)

// setNginxBuffering enables the same request and response buffering as nginx, which defaults to both.
func setNginxBuffering(s scope, r *rule, pass *directive) {
	requests, responses := s.findEffective("proxy_request_buffering"), s.findEffective("proxy_buffering")
	switch {
	case requests.matches("*/off"): // no other value streams a body of unknown length
		r.set("buffer", "false", requests, responses)
		if !responses.matches("*/off") {
			requests.addNote(Approximated, "responses are not buffered either")
		}
		return
	case responses.matches("*/off"):
		r.set("buffer", tomlString("request"), requests, responses)
	default:
		r.set("buffer", "true", pass, requests, responses)
	}
	noteBufferLimit(s.findEffective("client_max_body_size"))
}

// setApacheBuffering streams requests as mod_proxy_http does, unless a directive sets one of the
// variables that make it store a body and send its length.
func setApacheBuffering(s scope, r *rule, pass *directive) {
	list := s.findAll("setenv* browsermatch* rewriterule")
	i := slices.IndexFunc(list, func(d *directive) bool {
		args := strings.ToLower(strings.Join(d.args, " "))
		return strings.Contains(args, "proxy-sendcl") || strings.Contains(args, "force-proxy-request-1.0")
	})
	if i < 0 {
		r.set("buffer", "false", pass)
		return
	}
	r.set("buffer", tomlString("request"), pass)
	if list[i].name == "setenv" {
		list[i].addNote(NotNeeded, `its routes have buffer = "request", which sends Content-Length`)
	}
	noteBufferLimit(s.findEffective("limitrequestbody"))
}

// noteBufferLimit remarks on a limit for request bodies that admits more than the agent buffers.
// limit may be nil.
func noteBufferLimit(limit *directive) {
	text, shift := strings.ToLower(limit.arg(0)), 0
	if i := strings.IndexAny(text, "kmg"); i >= 0 {
		text, shift = text[:i], 10*(1+strings.IndexByte("kmg", text[i]))
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil && (n == 0 || n > proxy.DefaultBufferMax>>shift) {
		limit.addNote(Approximated, "an upload without Content-Length is limited to "+human.FormatSize(proxy.DefaultBufferMax)+
			": raise buffer_max and buffer_total in [proxy], or set buffer = false in its route")
	}
}
