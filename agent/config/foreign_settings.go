package config

import (
	"slices"
	"strings"
)

// foreignSettings maps settings of nginx, HAProxy, Apache, Caddy, Traefik and mod_backhand to
// advice on the backhand equivalent.
var foreignSettings = []struct{ keys, instead string }{
	{
		"sticky_session sticky_sessions sticky_cookie affinity session_affinity session " +
			"persistence stick_table",
		"sessions stay on their member by default; sticky = false in a [[farm]] or [[route]] turns that off",
	},
	{"ip_hash hash hash_type", `set chain = ["byAge", "byHash client"] in the [[route]]`},
	{
		"balance algorithm lb_policy lb_method policy strategy least_conn round_robin backhand",
		"set chain in the [[route]]; the default balances by load, and 'backhand functions' lists " +
			"the steps",
	},
	{
		"backup fallback failover standby",
		"put backup servers in a separate [[farm]], and set forward_down to its name in the " +
			"primary farm",
	},
	{
		"error_page error_file error_document maintenance",
		`set error_pages = { 503 = "/etc/backhand/sorry.html" } in [proxy] or the [[route]]`,
	},
	{"proxy_intercept_errors proxy_error_override", "set intercept_errors in [proxy] or the [[route]]"},
	{
		"gzip gzip_types gzip_min_length zstd compress compression encode",
		"set compress, compress_types and compress_min_size in [proxy] or the [[route]]",
	},
	{"down disabled", "use 'backhand set' to disable a server, or 'backhand drain' to drain a node"},
	{
		"strip_prefix strip_path handle_path add_prefix rewrite replace_path",
		`set to = "http://FARM/" instead of farm in the [[route]]; its path replaces the route's ` +
			`path, or the whole path if path_regex is set`,
	},
	{
		"regex regexp path_reg path_regexp rewrite_rule redirect_match",
		`set path_regex or host_regex in the [[route]], and use {path.1} or {host.1} in to or redirect`,
	},
	{
		"proxy_pass reverse_proxy use_backend default_backend target",
		`set farm = "web" or to = "http://10.58.4.21:8080/" in a [[route]]`,
	},
	{
		"upstream upstreams backend backends server servers service services pool balancer_member",
		"set origin in [[serve]] for this host's web server, or member in [[farm]] for other " +
			"servers, and name the farm in a [[route]]",
	},
	{
		"location prefix path_prefix routers rule match acl",
		"set path, host, files or when in a [[route]]",
	},
	{
		"server_name server_alias domain domains vhost virtual_host",
		`set host = ["www.example.com"] in the [[route]]`,
	},
	{
		"frontend entry_points bind port",
		`the port is part of the address: address = ":80" in [[listen]], or url = ` +
			`"http://10.58.4.21:8080" for a member`,
	},
	{
		"ssl tls https crt cert cert_file ssl_certificate ssl_certificate_key " +
			"ssl_certificate_file",
		`set certificates = [{ cert = "/etc/backhand/www.pem", key = "/etc/backhand/www.key" }] ` +
			`in the [[listen]]`,
	},
	{
		"ssl_protocols ssl_min_ver tls_min min_version tls_min_version min_tls_version " +
			"tls_version",
		"set min_tls in the [[listen]]",
	},
	{"ssl_reject_handshake sni_strict", "set strict_sni in the [[listen]]"},
	{"default_type", "set content_type in a [[route]] with answer and body"},
	{
		"ssl_client_certificate ssl_verify_client client_certificate client_auth " +
			"require_client_cert mtls",
		"set client_ca in the [[listen]], and client_cert in the [[route]]",
	},
	{
		"insecure insecure_skip_verify tls_insecure_skip_verify proxy_ssl_verify verify",
		"server certificates are always verified: set ca to the file of their CA or of the " +
			"certificate itself, and set server_name",
	},
	{
		"health health_check health_uri health_path httpchk http_check check_path",
		`set check = "/health" in the [[serve]] or [[farm]]`,
	},
	{
		"max_fails fail_timeout inter health_interval",
		"set fall, rise and check_interval in the [[farm]]",
	},
	{"slow_start", `add "bySlowStart" to the chain of the [[route]]`},
	{
		"maxconn max_conns max_connections worker_connections limit_conn",
		"set connections in the [[listen]], [[serve]] or [[farm]]",
	},
	{
		"timeout timeouts read_timeout proxy_read_timeout timeout_server proxy_timeout",
		"set response_head, response_idle or total in [proxy]",
	},
	{"connect_timeout timeout_connect proxy_connect_timeout dial_timeout", "set connect in [proxy]"},
	{
		"keepalive keepalive_timeout idle_timeout timeout_client",
		"set idle in [proxy] for clients, or in the [[serve]] or [[farm]] for servers",
	},
	{
		"retry retries lb_retries proxy_next_upstream redispatch",
		"set tries in [proxy], and retry_on in the [[route]]",
	},
	{"client_max_body_size max_body_size limit_request_body", `set max_body = "10MiB" in [proxy]`},
	{
		"header headers add_header set_header proxy_set_header header_up header_down",
		"set request_headers or response_headers in the [[route]]",
	},
	{"limit_req rate_limit", "set rate in the [[route]]"},
	{
		"auth auth_basic basic_auth auth_basic_user_file htpasswd",
		"set users to an htpasswd file in the [[route]]",
	},
	{"auth_request forwardauth", "set forward_auth in the [[route]]"},
	{
		"return respond deny redir whitelist allowlist blacklist blocklist denylist",
		"set answer = 403, redirect, allow or deny in a [[route]]",
	},
	{
		"set_real_ip_from forward_for trusted_ips",
		"X-Forwarded-For is always sent; set trusted_proxies in [proxy] to trust it from other " +
			"proxies",
	},
	{"client_ip_header client_ip_headers remote_ip_header", "set real_ip_header in [proxy]"},
	{"http2_max_concurrent_streams max_concurrent_streams", "set max_streams in [proxy]"},
	{"proxy_buffering proxy_request_buffering http_buffer_request", "set buffer in the [[route]]"},
	{
		"proxy_redirect proxy_cookie_path proxy_pass_reverse",
		"Location and cookies are rewritten by default; see rewrite_location in the [[route]]",
	},
	{"accept_proxy", "set proxy_protocol in the [[listen]]"},
	{
		"websocket websockets http2 preserve_host proxy_preserve_host pass_host_header",
		"remove it; this is the default behavior",
	},
	{"access_log custom_log log_file log_format", "set access and format in [log]"},
	{"stats metrics dashboard", "the status page and the metrics are served below path in [status]"},
	{
		"cache proxy_cache root try_files file_server fastcgi_pass",
		"not supported; configure it on the web server behind backhand",
	},
	{"multicast multicast_stats accept_stats", "set send and accept in [gossip]"},
	{"unix_socket_dir", "set state_dir in [node]"},
}

// foreignSettingHint returns the advice for key, ignoring case and separators, or "".
func foreignSettingHint(key string) string {
	joined := strings.NewReplacer("_", "", "-", "").Replace
	for _, f := range foreignSettings {
		if slices.Contains(strings.Fields(joined(f.keys)), joined(strings.ToLower(key))) {
			return f.instead
		}
	}
	return ""
}
