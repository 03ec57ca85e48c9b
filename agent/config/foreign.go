package config

import (
	"slices"
	"strings"
)

// foreign are keys of nginx, HAProxy, Apache, Caddy, Traefik and mod_backhand, and where the same is said here.
var foreign = []struct{ keys, instead string }{
	{"sticky sticky_session sticky_sessions sticky_cookie affinity session_affinity session persistence stick_table", `write chain = ["bySession", "auto", "addSession"] in the [[route]]`},
	{"ip_hash hash hash_type", `write chain = ["byAge", "byHash client"] in the [[route]]`},
	{"balance algorithm lb_policy lb_method policy strategy least_conn round_robin backhand", `the chain of a [[route]] chooses, by load if there is none; 'backhand functions' lists its steps`},
	{"backup fallback failover standby", `put such servers into a [[farm]] of their own, and write forward_down = its name in the first`},
	{"error_page error_file maintenance", `write forward_down or forward_off = a farm or a URL in the [[farm]]`},
	{"down disabled", `'backhand set' switches a server off, and 'backhand drain' a node`},
	{"strip_prefix strip_path handle_path add_prefix rewrite replace_path", `write to = "http://FARM/" in place of farm in the [[route]]: its path takes the place of the route's`},
	{"proxy_pass reverse_proxy use_backend default_backend target", `write farm = "web", or to = "http://10.58.4.21:8080/", in a [[route]]`},
	{"upstream upstreams backend backends server servers service services pool balancer_member", `a [[route]] names its farm; [[serve]] has the web server of this host as origin, and [[farm]] others as member`},
	{"location prefix path_prefix routers rule match acl", `write path, host, files or when in a [[route]]`},
	{"server_name server_alias domain domains vhost virtual_host", `write host = ["www.example.com"] in the [[route]]`},
	{"frontend entry_points bind port", `a port stands in its address: address = ":80" in [[listen]], url = "http://10.58.4.21:8080" of a member`},
	{"ssl tls https crt cert cert_file ssl_certificate ssl_certificate_key ssl_certificate_file", `write certificates = [{ cert = "/etc/backhand/www.pem", key = "/etc/backhand/www.key" }] in the [[listen]]`},
	{"ssl_protocols ssl_min_ver tls_min min_version tls_min_version min_tls_version tls_version", `write min_tls in the [[listen]]`},
	{"ssl_client_certificate ssl_verify_client client_certificate client_auth require_client_cert mtls", `write client_ca in the [[listen]], and client_cert in the [[route]]`},
	{"insecure insecure_skip_verify tls_insecure_skip_verify proxy_ssl_verify verify", `servers are always verified: write ca = the file of their authority, or of their own certificate, and server_name`},
	{"health health_check health_uri health_path httpchk http_check check_path", `write check = "/health" in the [[serve]] or [[farm]]`},
	{"max_fails fail_timeout inter health_interval", `write fall, rise and check_interval in the [[farm]]`},
	{"slow_start", `write "bySlowStart" in the chain of the [[route]]`},
	{"maxconn max_conns max_connections worker_connections limit_conn", `write connections in the [[listen]], [[serve]] or [[farm]]`},
	{"timeout timeouts read_timeout proxy_read_timeout timeout_server proxy_timeout", `write response_head, response_idle or total in [proxy]`},
	{"connect_timeout timeout_connect proxy_connect_timeout dial_timeout", `write connect in [proxy]`},
	{"keepalive keepalive_timeout idle_timeout timeout_client", `write idle in [proxy] for clients, in the [[serve]] or [[farm]] for servers`},
	{"retry retries lb_retries proxy_next_upstream redispatch", `write tries in [proxy], and retry_on in the [[route]]`},
	{"client_max_body_size max_body_size limit_request_body", `write max_body = "10MiB" in [proxy]`},
	{"header headers add_header set_header proxy_set_header header_up header_down", `write request_headers or response_headers in the [[route]]`},
	{"limit_req rate_limit", `write rate in the [[route]]`},
	{"auth auth_basic basic_auth auth_basic_user_file htpasswd", `write users = an htpasswd file in the [[route]]`},
	{"return respond deny redir whitelist allowlist blacklist blocklist denylist", `write answer = 403, redirect, allow or deny in a [[route]]`},
	{"set_real_ip_from forward_for trusted_ips", `X-Forwarded-For is always sent; write trusted_proxies in [proxy] for those whose own is believed`},
	{"client_ip_header client_ip_headers remote_ip_header", `write real_ip_header in [proxy]`},
	{"http2_max_concurrent_streams max_concurrent_streams", `write max_streams in [proxy]`},
	{"proxy_buffering proxy_request_buffering http_buffer_request", `write buffer in the [[route]]`},
	{"accept_proxy", `write proxy_protocol in the [[listen]]`},
	{"websocket websockets http2 preserve_host proxy_preserve_host pass_host_header", `leave it away, since that is so by itself`},
	{"access_log custom_log log_file log_format", `write access and format in [log]`},
	{"stats metrics dashboard", `the map and the metrics are below the path of [status]`},
	{"gzip compress compression encode cache proxy_cache root try_files file_server fastcgi_pass", `leave that to the web server behind backhand`},
	{"multicast multicast_stats accept_stats", `write send and accept in [gossip]`},
	{"unix_socket_dir", `write state_dir in [node]`},
}

// instead returns what to write for a key of another program, in any case and however its words are joined; "" if it is none.
func instead(key string) string {
	joined := strings.NewReplacer("_", "", "-", "").Replace
	for _, f := range foreign {
		if slices.Contains(strings.Fields(joined(f.keys)), joined(strings.ToLower(key))) {
			return f.instead
		}
	}
	return ""
}
