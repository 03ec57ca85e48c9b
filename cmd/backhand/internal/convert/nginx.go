package convert

import (
	"cmp"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	nginxFiles = "root alias index try_files autoindex* fastcgi_* uwsgi_* scgi_* etag log_not_found " +
		"open_file_cache* stub_status gzip_static brotli_static if_modified_since disable_symlinks " +
		"random_index dav_* create_full_put_path min_delete_depth mp4* flv empty_gif memcached_* " +
		"passenger_* fancyindex* hls* f4f*"
	nginxFilters = "gzip gzip_[^s]* brotli brotli_[^s]* expires *charset* error_page ssi*"
	nginxDiverts = "return rewrite rewrite_by_lua* content_by_lua* js_content perl"
	nginxGuards  = "deny auth_basic auth_request auth_jwt access_by_lua* js_access secure_link " +
		"modsecurity internal limit_req limit_conn return/[45]* ssl_verify_client/on ssl_crl " +
		"ssl_ocsp ssl_reject_handshake ssl_client_hello_by_lua* server_rewrite_by_lua*"
	nginxNeedless = "user worker_* pid events use multi_accept daemon master_process load_module error_log sendfile* tcp_no* *_hash_* types default_type " +
		"server_tokens http2 proxy_http_version proxy_buffer* proxy_busy_* proxy_request_buffering proxy_redirect/off proxy_redirect/default *_temp_* " +
		"client_*_buffer_size keepalive keepalive_requests zone ssl_session_* ssl_prefer_server_ciphers ssl_dhparam ssl_protocols real_ip_recursive " +
		"real_ip_header/x-forwarded-for limit_req_status/429 auth_basic/off auth_request/off satisfy/all ssl_verify_client/off " +
		"gzip/off expires/off charset/off ssi/off"
)

func nginxDenies(d *directive) bool {
	if d.name == "include" {
		return path.Base(d.arg(0)) != "mime.types"
	}
	return d.is(nginxGuards)
}

// nginx is the conversion of one server.
type nginx struct {
	*converter
	http *directive
	site *site
}

func convertNginx(c *converter, top *directive) {
	all := cmp.Or(scope{top}.last("http"), top) // a file of sites-enabled has none
	all.frame = true
	for _, d := range top.block { // directives outside http cannot deny a request
		if all != top && d != all {
			d.has(func(d *directive) bool { d.checked = true; return false })
		}
	}
	for _, d := range top.all("stream mail") {
		d.otherwise(Lost, "only HTTP is supported")
	}
	for _, d := range all.all("map geo geoip2 split_clients charset_map match upstream") {
		d.has(func(d *directive) bool { d.checked = true; return false })
	}
	for _, d := range all.all("map/$http_upgrade") {
		d.otherwise(Needless, "WebSocket is proxied automatically")
	}
	for _, server := range all.all("server") {
		n, s := nginx{c, all, &site{}}, scope{all, server}
		server.frame = true
		n.names(server)
		n.listen(s)
		n.settings(s)
		final, tentative := n.locations(s, everything)
		n.site.rules = slices.Concat(n.rewrites(s, everything), final, tentative)
		if !slices.ContainsFunc(n.site.rules, func(r *rule) bool { return r.match == everything }) {
			n.site.rules = append(n.site.rules, n.content(s, everything, "")...)
		}
		n.requireCertificate(s)
		c.sites = append(c.sites, n.site)
	}
	for _, d := range all.all("upstream") {
		if name := d.arg(0); c.farms[ownServer] != nil && cmp.Or(c.farms["http "+name], c.farms["https "+name], c.farms["h2c "+name]) == nil {
			d.otherwise(Stays, "")
		}
	}
}

func (n nginx) requireCertificate(s scope) {
	d := s.last("ssl_verify_client")
	if !d.is("*/on") {
		return
	}
	if s.last("ssl_client_certificate") == nil {
		d.fail("there is no ssl_client_certificate: set listen.client_ca and route.client_cert")
	}
	for _, r := range n.site.rules {
		if !r.refuses() {
			r.set("client_cert", "true", d)
		}
	}
}

func (n nginx) names(server *directive) {
	for _, d := range server.all("server_name") {
		for _, name := range d.args {
			switch {
			case name == "_" || name == "":
				d.otherwise(Needless, "")
			case name[0] == '.':
				n.site.domains = append(n.site.domains, strings.ToLower(name[1:]))
				n.site.name(d, name[1:])
				n.site.name(d, "*"+name)
			default:
				n.site.name(d, name)
			}
		}
	}
}

func (n nginx) listen(s scope) {
	all := s.inner("listen")
	if all == nil {
		all = []*directive{{args: []string{"80"}}}
	}
	for _, d := range all {
		at, ok := addressOf(d.arg(0))
		if !ok || slices.Contains(d.args, "quic") {
			if d.note(Lost, noAddress+" (TCP only)"); !ok {
				n.site.bindByName(at, d)
			}
			continue
		}
		t, b := n.listener(at, d), bind{at: at, from: d}
		for _, option := range d.from(1) {
			switch name, _, _ := strings.Cut(option, "="); name {
			case "default_server", "default":
				b.isDefault = true
			case "proxy_protocol":
				for _, from := range s.inner("set_real_ip_from") {
					t.include("proxy_protocol", quote(from.arg(0)), from, s.last("real_ip_header/proxy_protocol"))
				}
				if t.get("proxy_protocol") == "" {
					d.note(Lost, "list the senders of the PROXY protocol in listen.proxy_protocol")
				}
			case "ssl", "http2", "ipv6only", "reuseport", "deferred", "backlog":
			default:
				d.note(Lost, noOption(option))
			}
		}
		if on := s.last("ssl/on"); slices.Contains(d.args, "ssl") || on != nil || t.get("certificates") != "" {
			n.secure(s, t, cmp.Or(on, d))
		}
		n.site.binds = append(n.site.binds, b)
	}
}

func (n nginx) secure(s scope, t *table, on *directive) {
	certs, keys := s.inner("ssl_certificate"), s.inner("ssl_certificate_key")
	for i := range min(len(certs), len(keys)) {
		n.certificate(t, certs[i].arg(0), keys[i].arg(0), certs[i], keys[i], on)
	}
	n.needCertificate(t, on)
	d := s.last("ssl_protocols")
	versions(t, d, slices.Contains(d.from(0), "TLSv1") || slices.Contains(d.from(0), "TLSv1.1"), slices.Contains(d.from(0), "TLSv1.2"))
	if d := s.last("ssl_client_certificate"); d != nil {
		n.clientCA(t, n.absolute(d.arg(0)), d)
	}
}

// settings are those of which there is one for all sites.
func (n nginx) settings(s scope) {
	for _, k := range [][2]string{
		{"proxy_connect_timeout", "connect"}, {"keepalive_timeout", "idle"}, {"client_header_timeout", "client_head"}, {"client_body_timeout", "client_idle"},
	} {
		if d := s.last(k[0]); d != nil {
			n.the("[proxy]").set(k[1], duration(d.arg(0), time.Second), d)
		}
	}
	if header := s.last("real_ip_header"); !header.is("*/proxy_protocol") {
		for _, d := range s.inner("set_real_ip_from") {
			if !header.is("*/x-forwarded-for") {
				name := cmp.Or(header.arg(0), "X-Real-IP") // nginx's default
				n.the("[proxy]").set("real_ip_header", quote(name), cmp.Or(header, d))
			}
			n.the("[proxy]").include("trusted_proxies", quote(d.arg(0)), d)
		}
	}
	if d := s.last("access_log"); d.arg(0) == "off" {
		d.otherwise(Needless, "")
	} else if d != nil {
		n.accessLog(d)
	}
}

// farm returns that of an upstream, or of one server. base is the path of its members' URLs.
func (n nginx) farm(scheme, host, base string, pass *directive) *farm {
	all := n.http.all("upstream")
	i := slices.IndexFunc(all, func(d *directive) bool { return d.arg(0) == host })
	if i < 0 {
		return n.single(scheme+"://"+host+base, pass)
	}
	f, isNew := n.converter.farm(scheme+" "+host+base, host+base, all[i])
	if !isNew {
		return f
	}
	for _, d := range all[i].block {
		switch d.name {
		case "server":
			n.server(f, scheme, base, d)
		case "least_conn":
			d.note(Needless, byLoad)
		case "random":
			f.steps(d, "byCapacity")
		case "ip_hash":
			f.steps(d, "byHash client")
		case "hash":
			if p, ok := n.text(d.arg(0)); ok && strings.Count(p, "{") == 1 {
				f.steps(d, "byHash "+strings.NewReplacer("{uri}", "path", "{", "", "}", "", ".", ":").Replace(p))
			}
		}
	}
	return f
}

func (n nginx) server(f *farm, scheme, base string, d *directive) {
	url, weight := d.arg(0), ""
	if !strings.HasPrefix(url, "unix:") {
		url = scheme + "://" + withPort(url, "80") + base
	} else if base != "" {
		url += ":" + base
	}
	for _, option := range d.from(1) {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "weight":
			weight = value
		case "down":
			d.note(Differs, "this server is omitted")
			return
		case "max_fails", "fail_timeout":
			d.note(Differs, "byError avoids failing members for a few seconds")
		case "backup", "resolve":
		default:
			d.note(Lost, noOption(option))
		}
	}
	n.member(f, "", url, weight, slices.Contains(d.args, "backup"), d)
}

var (
	nginxVariable     = regexp.MustCompile(`\$([A-Za-z_]\w*)|\$\{(\w+)\}`)
	nginxPlaceholders = map[string]string{
		"host": "{host}", "http_host": "{hostport}", "remote_addr": "{client}", "binary_remote_addr": "{client}", "proxy_add_x_forwarded_for": "{client}",
		"remote_port": "{client_port}", "scheme": "{scheme}", "server_port": "{port}", "request_method": "{method}", "request_uri": "{uri}", "uri": "{path}",
		"args": "{query}", "query_string": "{query}", "request_id": "{id}", "remote_user": "{user}", "msec": "{time}", "ssl_client_s_dn": "{client_subject}",
	}
)

func (n nginx) text(s string) (string, bool) {
	return translate(strings.ReplaceAll(s, "$uri$is_args$args", "$request_uri"), nginxVariable, func(name string) string {
		switch kind, rest, _ := strings.Cut(name, "_"); {
		case nginxPlaceholders[name] != "":
			return nginxPlaceholders[name]
		case name == "server_name" && n.site.hosts != nil:
			return n.site.hosts[0]
		case kind == "http":
			return "{header." + http.CanonicalHeaderKey(strings.ReplaceAll(rest, "_", "-")) + "}"
		case kind == "cookie":
			return "{cookie." + rest + "}"
		case kind == "arg":
			return "{query." + rest + "}"
		}
		return ""
	})
}
