package convert

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

const haproxyNeedless = "daemon user group uid gid chroot pidfile master-worker nbthread nbproc cpu-map log tune.* ca-base crt-base stats/socket stats/timeout " +
	"stats/refresh stats/enable stats/realm stats/hide-version stats/show-* mode/http option/forwardfor option/redispatch option/dontlognull " +
	"option/http-keep-alive option/http-server-close option/splice-* http-reuse hash-type description acl"

// haproxyHarmless are the actions that neither answer a request nor change how it is routed.
const haproxyHarmless = "/allow /accept /*-header /replace-value /set-var* /unset-var* /capture /track-sc* " +
	"/sc-* /cache-* /set-log-level /set-nice /set-tos /set-mark /set-priority-* /set-timeout /set-status " +
	"/*-acl /*-map /do-resolve* /early-hint /disable-l7-retry /wait-for-* /strict-mode /inspect-delay " +
	"/send-spoe-group /*bandwidth-limit /expect-*"

// haproxyDenies reports whether a directive can answer a request or change its path or client.
func haproxyDenies(d *directive) bool {
	switch {
	case d.is("tcp-re*/inspect-delay"):
		return false
	case d.is("tcp-re*"):
		return !(&directive{args: d.from(1)}).is(haproxyHarmless)
	case d.is("http-request http-response"):
		return !(&directive{args: d.args}).is(haproxyHarmless)
	}
	return d.is("block redirect req*deny req*tarpit req*rep rsp*deny stats/auth stats/http-request .if")
}

// haproxy is the conversion of one file.
type haproxy struct {
	*converter
	global   scope
	backends map[string]scope // each with its defaults
}

func convertHAProxy(c *converter, top *directive) {
	h := haproxy{c, top.all("global"), map[string]scope{}}
	var fronts []scope
	defaults := map[string]scope{} // by name; "" are the last
	for _, d := range top.all("global defaults frontend backend listen") {
		s := defaults[d.after("from")].with(d)
		switch d.frame = d.is("global defaults frontend listen"); {
		case d.name == "defaults":
			if d.after("from") == "" {
				s = scope{d}
			}
			defaults[""], defaults[d.arg(0)] = s, s
		case d.name == "global":
		case s.last("disabled") != nil:
			d.otherwise(Needless, "it is disabled")
		case s.last("mode").arg(0) != "http":
			d.otherwise(Lost, "only mode http is supported")
		default:
			if d.name != "frontend" {
				h.backends[d.arg(0)] = s
			}
			if d.name != "backend" {
				fronts = append(fronts, s)
			}
		}
	}
	for _, section := range top.block {
		uri, _, _ := strings.Cut(cmp.Or(scope{section}.last("stats/uri").arg(1), "/haproxy?"), "?")
		for _, d := range section.all("stats/auth stats/http-request") {
			d.only = around("^"+regexp.QuoteMeta(uri), false)
		}
	}
	for _, s := range fronts {
		st := &site{}
		var demands *directive // a client's certificate
		for _, d := range s.all("bind") {
			if h.bind(s, st, d); d.after("verify") == "required" {
				demands = d
			}
		}
		if demands != nil && slices.ContainsFunc(s.all("bind"), func(d *directive) bool { return d.after("verify") != "required" }) {
			demands.note(Differs, "a client certificate is required on all ports of this frontend")
		}
		h.settings(s)
		st.rules = h.frontend(s)
		for _, r := range st.rules {
			if r.scope = s.with(r.scope...); demands != nil && !r.refuses() {
				r.set("client_cert", "true", demands)
			}
		}
		c.sites = append(c.sites, st)
	}
	used := map[*directive]bool{}
	for _, r := range c.rules() {
		for _, d := range r.scope {
			used[d] = true
		}
	}
	for _, d := range top.all("defaults backend") {
		if !used[d] && d.spare == (note{}) {
			d.otherwise(Needless, "no frontend uses this section")
			if top.has(func(e *directive) bool {
				return e.is("*_backend") && (e.arg(0) == d.arg(0) || strings.Contains(e.arg(0), "%"))
			}) {
				d.otherwise(Lost, "only a rule that is not converted uses this section")
			}
		}
	}
}

// file returns a path that may be below a base of the global section.
func (h haproxy) file(base, name string) string {
	if !path.IsAbs(name) {
		name = path.Join(h.global.last(base).arg(0), name)
	}
	return h.absolute(name)
}

func (h haproxy) bind(s scope, st *site, d *directive) {
	for address := range strings.SplitSeq(d.arg(0), ",") {
		at, ok := addressOf(address)
		if !ok {
			d.note(Lost, noAddress)
			continue
		}
		t := h.listener(at, d)
		st.binds = append(st.binds, bind{at: at, from: d})
		for i := 1; i < len(d.args); i++ {
			switch d.args[i] {
			case "ssl", "v4v6", "v6only", "tfo", "no-sslv3", "no-tlsv10", "no-tlsv11":
			case "alpn", "name", "verify", "ssl-min-ver":
				i++
			case "crl-file":
				i++
				d.fail(noCRL)
			case "crt-list", "ca-verify-file", "interface", "namespace":
				i++
				d.fail(noOption(d.args[i-1]) + ", which can restrict clients: write this [[listen]] by hand")
			case "ciphers", "ciphersuites", "curves", "ecdhe":
				i++
				d.note(Lost, noCiphers)
			case "crt":
				i++
				h.certificates(t, h.file("crt-base", d.arg(i)), d)
			case "ca-file":
				i++
				h.clientCA(t, h.file("ca-base", d.arg(i)), d)
			case "accept-proxy":
				d.note(Lost, "list the senders of the PROXY protocol in listen.proxy_protocol")
			default:
				d.note(Lost, noOption(d.args[i]))
			}
		}
		if slices.Contains(d.args, "ssl") {
			h.needCertificate(t, d)
			if all := h.global.last("ssl-default-bind-options"); cmp.Or(d.after("ssl-min-ver"), all.after("ssl-min-ver")) == "TLSv1.3" {
				t.set("min_tls", `"1.3"`, d, all)
			}
		}
		if most := h.global.with(s...).last("maxconn"); most != nil {
			t.set("connections", number(most.arg(0)), most)
		}
	}
}

// certificates adds a file, or those of a directory. The key is in the same file, or beside it.
func (h haproxy) certificates(t *table, name string, d *directive) {
	files, _ := h.glob(name + "/*")
	if files == nil {
		files = []string{name}
	}
	for _, file := range files {
		key := file + ".key"
		if _, err := os.Stat(key); err != nil {
			key = file
		}
		if !slices.Contains([]string{".key", ".ocsp", ".issuer", ".sctl"}, path.Ext(file)) {
			h.certificate(t, file, key, d)
		}
	}
}

// settings are those of which there is one for all sites.
func (h haproxy) settings(s scope) {
	for _, k := range [][2]string{{"connect", "connect"}, {"client", "client_idle"}, {"http-request", "client_head"}, {"http-keep-alive", "idle"}, {"tunnel", "tunnel_idle"}} {
		if d := s.last("timeout/" + k[0]); d != nil {
			h.the("[proxy]").set(k[1], duration(d.arg(1), time.Millisecond), d)
		}
	}
	s.last("retries").note(Differs, "a request that cannot be sent is retried on other members")
	if d := s.last("option/httplog"); d != nil {
		h.accessLog(d)
	}
	s.last("stats/uri").note(Differs, "the status page is at /backhand/, for addresses in status.allow")
}

func (h haproxy) farm(s scope) *farm {
	in := s[len(s)-1]
	f, isNew := h.converter.farm(in.arg(0), in.arg(0), in)
	if !isNew {
		return f
	}
	h.settings(s)
	d := s.last("balance")
	switch how, name, _ := strings.Cut(strings.TrimSuffix(d.arg(0), ")"), "("); how {
	case "roundrobin", "static-rr":
		d.note(Differs, byLoad)
	case "leastconn":
		d.note(Needless, byLoad)
	case "random":
		f.steps(d, "byCapacity")
	case "source", "uri", "hdr", "url_param":
		f.steps(d, "byHash "+map[string]string{"source": "client", "uri": "path", "hdr": "header:" + name, "url_param": "query:" + d.arg(1)}[how])
	}
	if d := s.last("cookie"); d != nil {
		f.sticky(d)
	}
	common := map[string]serverOption{}
	for _, d := range s.all("default-server server") {
		if d.name == "default-server" {
			readOptions(common, d, 0)
			d.otherwise(Needless, "")
			continue
		}
		own := maps.Clone(common)
		readOptions(own, d, 2)
		h.server(s, f, d, own)
	}
	if d := s.last("timeout/queue"); d != nil {
		f.set("queue", duration(d.arg(1), time.Millisecond), d)
	}
	return f
}

type serverOption struct {
	value string
	from  *directive // nil: it is not there
}

func readOptions(into map[string]serverOption, d *directive, first int) {
	var unknown []string
	for i := first; i < len(d.args); i++ {
		switch name := d.args[i]; name {
		case "check", "ssl", "backup", "disabled", "send-proxy", "send-proxy-v2":
			into[name] = serverOption{from: d}
		case "weight", "inter", "rise", "fall", "maxconn", "cookie", "verify", "verifyhost", "ca-file", "proto", "resolvers", "init-addr", "id":
			i++
			into[name] = serverOption{d.arg(i), d}
		default:
			unknown = append(unknown, name)
		}
	}
	if unknown != nil {
		d.note(Lost, noOption(strings.Join(unknown, " ")))
	}
}

func (h haproxy) server(s scope, f *farm, d *directive, options map[string]serverOption) {
	has := func(name string) bool { return options[name].from != nil }
	address := strings.TrimPrefix(d.arg(1), "unix@")
	url := "http://" + address
	switch {
	case has("disabled") || options["weight"].value == "0":
		d.note(Differs, "this server is omitted")
		return
	case path.IsAbs(address):
		url = "unix:" + address
	case has("ssl"):
		url = "https://" + address
		d.note(Differs, verified)
	case options["proto"].value == "h2":
		url = "h2c://" + address
	}
	if !strings.ContainsAny(address, ":/") {
		d.note(Differs, "the scheme's default port is used, not the port to which the client connected")
	}
	if h.member(f, d.arg(0), url, options["weight"].value, has("backup"), d); has("backup") {
		f = f.spare
	}
	set := func(name, key, value string) {
		if has(name) {
			f.set(key, value, options[name].from)
		}
	}
	set("maxconn", "connections", number(options["maxconn"].value))
	set("send-proxy", "send_proxy", `"v1"`)
	set("send-proxy-v2", "send_proxy", `"v2"`)
	set("ca-file", "ca", quote(h.file("ca-base", options["ca-file"].value)))
	set("verifyhost", "server_name", quote(options["verifyhost"].value))
	if has("check") {
		httpCheck(s, f, options["check"].from)
		set("inter", "check_interval", duration(options["inter"].value, time.Millisecond))
		set("rise", "rise", number(options["rise"].value))
		set("fall", "fall", number(options["fall"].value))
	}
}

func httpCheck(s scope, f *farm, check *directive) {
	d, send := s.last("option/httpchk"), s.last("http-check/send")
	if d == nil {
		f.set("check", `"tcp"`, check)
		return
	}
	f.set("check", quote(cmp.Or(send.after("uri"), d.arg(2), d.arg(1), "/")), d, send)
	_, host, _ := strings.Cut(strings.ToLower(strings.Join(d.args, " ")), `\nhost:`)
	if host = cmp.Or(send.after("Host"), send.after("host"), strings.TrimSpace(host)); host != "" {
		f.set("check_host", quote(host), d, send)
	}
	if more := strings.Count(fmt.Sprint(send.from(0)), " hdr "); more > min(len(host), 1) || send.after("body") != "" {
		send.note(Differs, "a health check is a GET with only the Host header")
	}
	if expect := s.last("http-check/expect"); expect.arg(1) == "status" {
		f.set("check_status", listOf(strings.Split(expect.arg(2), ","), number), expect)
	}
}
