package convert

import (
	"cmp"
	"net/http"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	nginxLocalDirectives = "root alias index try_files autoindex* fastcgi_* uwsgi_* scgi_* etag log_not_found " +
		"open_file_cache* stub_status gzip_static brotli_static if_modified_since disable_symlinks " +
		"random_index dav_* create_full_put_path min_delete_depth mp4* flv empty_gif memcached_* " +
		"passenger_* fancyindex* hls* f4f*"
	nginxFilterDirectives   = "gzip gzip_[^s]* brotli brotli_[^s]* expires *charset* error_page ssi*"
	nginxRedirectDirectives = "return rewrite rewrite_by_lua* content_by_lua* js_content perl"
	nginxAccessDirectives   = "deny auth_basic auth_request auth_jwt access_by_lua* js_access secure_link " +
		"modsecurity internal limit_req limit_conn return/[45]* ssl_verify_client/on ssl_crl " +
		"ssl_ocsp ssl_reject_handshake ssl_client_hello_by_lua* server_rewrite_by_lua*"
	nginxIgnoredDirectives = "user worker_* pid events use multi_accept daemon master_process load_module error_log sendfile* tcp_no* *_hash_* types default_type " +
		"server_tokens http2 proxy_http_version proxy_buffer* proxy_busy_* proxy_request_buffering proxy_redirect/off proxy_redirect/default *_temp_* " +
		"client_*_buffer_size keepalive keepalive_requests zone ssl_session_* ssl_prefer_server_ciphers ssl_dhparam ssl_protocols real_ip_recursive " +
		"real_ip_header/x-forwarded-for limit_req_status/429 limit_conn_dry_run auth_basic/off auth_request/off satisfy/all ssl_verify_client/off " +
		"ssl_reject_handshake/off http3 gzip/off expires/off charset/off ssi/off"
)

func nginxCanDeny(d *directive) bool {
	if d.name == "include" {
		return path.Base(d.arg(0)) != "mime.types"
	}
	return d.matches(nginxAccessDirectives)
}

// nginxConverter converts one nginx server block.
type nginxConverter struct {
	*converter
	httpBlock *directive
	site      *site
	locations []*rule // the rules of all locations, once they are converted

	internalTimeout *directive // the longest read timeout of findInternalTargets, or nil

	assigned assignedValues  // by this server
	computed map[string]bool // see findComputedVariables

	defaultServers map[netip.AddrPort]*directive
}

func convertNginx(c *converter, top *directive) {
	all := cmp.Or(scope{top}.findEffective("http"), top) // sites-enabled files have no http block
	all.isContainer = true
	for _, d := range top.children { // directives outside http cannot deny a request
		if all != top && d != all {
			d.containsFunc(func(d *directive) bool { d.denyChecked = true; return false })
		}
	}
	for _, d := range top.findAll("stream mail") {
		d.setDefaultNote(NotConverted, "only HTTP is supported")
	}
	for _, d := range all.findAll("map geo geoip2 split_clients charset_map match upstream") {
		d.containsFunc(func(d *directive) bool { d.denyChecked = true; return false })
	}
	for _, d := range all.findAll("map/$http_upgrade") {
		d.setDefaultNote(NotNeeded, "WebSocket is proxied automatically")
	}
	defaults, computed := nginxDefaultServers(all.findAll("server")), findComputedVariables(all)
	for _, server := range all.findAll("server") {
		n, s := nginxConverter{converter: c, httpBlock: all, site: &site{}, defaultServers: defaults}, scope{all, server}
		server.isContainer = true
		n.assigned, n.computed = assignedValues{}, computed
		n.assigned.collect(server)
		n.substituteConstants(server)
		n.convertServerNames(server)
		n.convertListen(s)
		n.convertGlobals(s)
		targets := findInternalTargets(s)
		n.internalTimeout = longestReadTimeout(targets)
		final, tentative := n.nestedLocationRules(s, matchAll)
		n.locations = slices.Concat(final, tentative)
		n.site.rules = slices.Concat(n.rewriteRules(s, matchAll), n.locations)
		if !slices.ContainsFunc(n.site.rules, func(r *rule) bool { return r.match == matchAll }) {
			n.site.rules = append(n.site.rules, n.contentRules(s, matchAll, "")...)
		}
		n.convertVerifyClient(s)
		n.noteMovedVariables(targets)
		c.sites = append(c.sites, n.site)
	}
	c.finishNginxListeners()
	for _, d := range all.findAll("upstream") {
		if name := d.arg(0); c.farms[localFarmKey] != nil && cmp.Or(c.farms["http "+name], c.farms["https "+name], c.farms["h2c "+name]) == nil {
			d.setDefaultNote(LeftToWebServer, "")
		}
	}
}

func (n nginxConverter) convertVerifyClient(s scope) {
	d := s.findEffective("ssl_verify_client")
	if !d.matches("*/on") {
		return
	}
	if s.findEffective("ssl_client_certificate") == nil {
		d.requireFailClosed("there is no ssl_client_certificate: set listen.client_ca and route.client_cert")
	}
	for _, r := range n.site.rules {
		if !r.returnsErrorStatus() {
			r.set("client_cert", "true", d)
		}
	}
}

func (n nginxConverter) convertServerNames(server *directive) {
	for _, d := range server.findAll("server_name") {
		for _, name := range d.args {
			switch {
			case name == "_" || name == "":
				d.setDefaultNote(NotNeeded, "")
			case name[0] == '.':
				n.site.domains = append(n.site.domains, strings.ToLower(name[1:]))
				n.site.addHost(d, name[1:])
				n.site.addHost(d, "*"+name)
			default:
				n.site.addHost(d, name)
			}
		}
	}
}

func (n nginxConverter) convertListen(s scope) {
	all := s.findInnermost("listen")
	if all == nil {
		all = []*directive{{args: []string{"80"}}}
	}
	var quic []siteAddress
	for _, d := range all {
		at, ok := parseListenAddress(d.arg(0))
		if !ok {
			d.addNote(NotConverted, reasonInvalidAddress+" (TCP only)")
			n.site.addHostNameAddress(at, d)
			continue
		}
		if slices.Contains(d.args, "quic") {
			quic = append(quic, siteAddress{addr: at, source: d})
			continue
		}
		t, b := n.getOrAddListener(at, d), siteAddress{addr: at, source: d}
		for _, option := range d.argsFrom(1) {
			switch name, _, _ := strings.Cut(option, "="); name {
			case "default_server", "default":
				b.isDefault = true
			case "proxy_protocol":
				for _, from := range s.findInnermost("set_real_ip_from") {
					t.addToList("proxy_protocol", tomlString(from.arg(0)), from, s.findEffective("real_ip_header/proxy_protocol"))
				}
				if t.get("proxy_protocol") == "" {
					d.addNote(NotConverted, "list the senders of the PROXY protocol in listen.proxy_protocol")
				}
			case "ssl", "http2", "ipv6only", "reuseport", "deferred", "backlog":
			default:
				d.addNote(NotConverted, reasonUnsupportedOption(option))
			}
		}
		if on := s.findEffective("ssl/on"); slices.Contains(d.args, "ssl") || on != nil || t.usesTLS() {
			n.convertRejectHandshake(s, t, at)
			n.convertTLS(s, t, cmp.Or(on, d))
		}
		n.site.addresses = append(n.site.addresses, b)
	}
	for _, b := range quic {
		if s.findEffective("http3").matches("*/off") {
			b.source.addNote(NotNeeded, "http3 is off")
		} else {
			n.enableHTTP3(n.site, b.addr, b.source)
		}
	}
}

func (n nginxConverter) convertTLS(s scope, t *table, on *directive) {
	certs, keys := s.findInnermost("ssl_certificate"), s.findInnermost("ssl_certificate_key")
	for i := range min(len(certs), len(keys)) {
		n.addCertificate(t, certs[i].arg(0), keys[i].arg(0), certs[i], keys[i], on)
	}
	if t.get("strict_sni") == "" { // see finishNginxListeners
		n.ensureCertificate(t, on)
	}
	d := s.findEffective("ssl_protocols")
	setMinTLSVersion(t, d, slices.Contains(d.argsFrom(0), "TLSv1") || slices.Contains(d.argsFrom(0), "TLSv1.1"), slices.Contains(d.argsFrom(0), "TLSv1.2"))
	if d := s.findEffective("ssl_client_certificate"); d != nil {
		n.setClientCA(t, n.absPath(d.arg(0)), d)
	}
}

// convertGlobals converts the directives whose equivalents apply to all sites.
func (n nginxConverter) convertGlobals(s scope) {
	for _, k := range [][2]string{
		{"proxy_connect_timeout", "connect"}, {"keepalive_timeout", "idle"}, {"client_header_timeout", "client_head"}, {"client_body_timeout", "client_idle"},
	} {
		if d := s.findEffective(k[0]); d != nil {
			n.getOrAddTable("[proxy]").set(k[1], tomlDuration(d.arg(0), time.Second), d)
		}
	}
	if header := s.findEffective("real_ip_header"); !header.matches("*/proxy_protocol") {
		for _, d := range s.findInnermost("set_real_ip_from") {
			if !header.matches("*/x-forwarded-for") {
				name := cmp.Or(header.arg(0), "X-Real-IP") // nginx's default
				n.getOrAddTable("[proxy]").set("real_ip_header", tomlString(name), cmp.Or(header, d))
			}
			n.getOrAddTable("[proxy]").addToList("trusted_proxies", tomlString(d.arg(0)), d)
		}
	}
	if d := s.findEffective("access_log"); d.arg(0) == "off" {
		d.setDefaultNote(NotNeeded, "")
	} else if d != nil {
		n.enableAccessLog(d)
	}
}

// upstreamFarm returns the farm for an upstream or a single server. base is the members' URL path.
func (n nginxConverter) upstreamFarm(scheme, host, base string, pass *directive) *farm {
	all := scope{n.httpBlock}.findNamed("upstream", host)
	if all == nil {
		return n.singleServerFarm(scheme+"://"+host+base, pass)
	}
	f, isNew := n.converter.getOrAddFarm(scheme+" "+host+base, host+base, all[0])
	if !isNew {
		return f
	}
	for _, d := range all[0].children {
		switch d.name {
		case "server":
			n.convertUpstreamServer(f, scheme, base, d)
		case "least_conn":
			d.addNote(NotNeeded, reasonDefaultChain)
		case "random":
			f.addChainSteps(d, "byCapacity")
		case "ip_hash":
			f.addChainSteps(d, "byHash client")
		case "hash":
			if p, ok := n.translateVariables(d.arg(0)); ok && strings.Count(p, "{") == 1 {
				f.addChainSteps(d, "byHash "+strings.NewReplacer("{uri}", "path", "{", "", "}", "", ".", ":").Replace(p))
			}
		}
	}
	return f
}

func (n nginxConverter) convertUpstreamServer(f *farm, scheme, base string, d *directive) {
	url, weight := d.arg(0), ""
	if !strings.HasPrefix(url, "unix:") {
		url = scheme + "://" + withDefaultPort(url, "80") + base
	} else if base != "" {
		url += ":" + base
	}
	for _, option := range d.argsFrom(1) {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "weight":
			weight = value
		case "down":
			d.addNote(Approximated, "this server is omitted")
			return
		case "max_fails", "fail_timeout":
			d.addNote(Approximated, "byError avoids failing members for a few seconds")
		case "backup", "resolve", "max_conns":
		default:
			d.addNote(NotConverted, reasonUnsupportedOption(option))
		}
	}
	isBackup := slices.Contains(d.args, "backup")
	n.addMember(f, "", url, weight, isBackup, d)
	if isBackup {
		f = f.backup
	}
	if limit := d.optionValue("max_conns"); limit != "" && limit != "0" {
		f.set("connections", tomlNumber(limit), d)
		d.addNote(Approximated, "one limit applies to each server of the farm, and further requests wait for queue")
	}
}

var (
	nginxVariable     = regexp.MustCompile(`\$([A-Za-z_]\w*)|\$\{(\w+)\}`)
	nginxPlaceholders = map[string]string{
		"host": "{host}", "http_host": "{hostport}", "remote_addr": "{client}", "binary_remote_addr": "{client}", "proxy_add_x_forwarded_for": "{client}",
		"remote_port": "{client_port}", "scheme": "{scheme}", "server_port": "{port}", "request_method": "{method}", "request_uri": "{uri}", "uri": "{path}",
		"args": "{query}", "query_string": "{query}", "request_id": "{id}", "remote_user": "{user}", "msec": "{time}", "ssl_client_s_dn": "{client_subject}",
	}
)

func (n nginxConverter) translateVariables(s string) (string, bool) {
	return translateVariables(strings.ReplaceAll(s, "$uri$is_args$args", "$request_uri"), nginxVariable, func(name string) string {
		_, isAssigned := n.assigned[variableName(name)]
		switch kind, rest, _ := strings.Cut(name, "_"); {
		case isAssigned || n.computed[variableName(name)]: // even $http_name can be redefined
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
