package convert

import "fmt"

// unsupportedReason explains why the directives that match its patterns are not converted. In nginx
// and Apache, a directive without a reason is unknown and fails closed, so these patterns must not
// match an access rule unless the dialect's canDeny or redirectDirectives also does.
type unsupportedReason struct{ patterns, text string }

const (
	reasonNoCache      = "the agent has no cache: put one in front of it or on the members"
	reasonNoCiphers    = "the agent uses Go's TLS defaults; only listen.min_tls can be set"
	reasonMemberTLS    = "TLS to members has only the settings ca and server_name in [[farm]]"
	reasonNoErrorPages = "error pages are static files: set error_pages and intercept_errors"
	reasonNoBodyEdits  = "the agent changes bodies only to compress responses: do this on the members"
	reasonNoVariables  = "the agent has no variables: use when in a route, or a placeholder in a header"
	reasonNoScripts    = "the agent runs no scripts: move this logic to the members"
	reasonNoLogOptions = "the agent has one access log, in the combined or JSON format: see [log] " +
		"for its filters and headers"
	reasonNoTuning     = "the agent manages connections and buffers itself: see [proxy] for its limits"
	reasonNoRetryRules = "retries are set by proxy.tries and route.retry_on"
	reasonNoResolver   = "the agent uses the system's resolver"
	reasonNoCRL        = "the agent does not check revocation: issue certificates from a new CA, or " +
		"check them on the members"
	reasonUnsupportedAuth = "the agent has no such check: use allow, users, client_cert or forward_auth, " +
		"or check on the members"
	reasonUnsupportedRewrite = "no route is known to be equivalent: write one with path_regex and to or redirect"
	reasonNoWAF              = "the agent has no web application firewall: run it on the members"
	reasonHeadersPerRoute    = "headers are set, added or removed for a whole route: use request_headers or " +
		"response_headers"
	reasonClientIP             = "the client's address comes from proxy.trusted_proxies and proxy.real_ip_header"
	reasonUnsupportedCondition = "its condition has no equivalent: write a route with when"
	reasonNoStickTables        = "the agent has no stick tables: use rate in a route, or bySession in its chain"
	reasonNeedsPCRE            = "the pattern is not valid RE2 syntax: write a route with a simpler pattern"
)

func reasonUnsupportedOption(option string) string {
	return "the agent has no equivalent of its option " + option
}

var nginxReasons = []unsupportedReason{
	{"proxy_cache* proxy_no_cache proxy_store* proxy_ignore_headers slice", reasonNoCache},
	{"ssl_crl ssl_ocsp*", reasonNoCRL},
	{"ssl_verify_* ssl_client_certificate", "set listen.client_ca, and client_cert in a route"},
	{"ssl_reject_handshake", "it applies to no TLS listener: see listen.strict_sni"},
	{"ssl ssl_certificate*", "it applies to no TLS listener: see listen.certificates"},
	{"ssl_*", reasonNoCiphers},
	{"proxy_ssl_* grpc_ssl_*", reasonMemberTLS},
	{"proxy_intercept_errors grpc_intercept_errors recursive_error_pages", reasonNoErrorPages},
	{"proxy_next_upstream* grpc_next_upstream*", reasonNoRetryRules},
	{"proxy_redirect proxy_cookie_*", "Location and cookies are rewritten only as route.to and route.rewrite_location imply"},
	{"*_set_header *_hide_header *_pass_header add_header add_trailer more_* userid*", reasonHeadersPerRoute},
	{"proxy_pass grpc_pass", "a route has one destination: write a route with when for this one"},
	{"proxy_method proxy_set_body proxy_pass_request_*", "requests are passed on unchanged"},
	{"mirror* post_action", "the agent does not copy requests to a second server"},
	{"*_timeout *_time", "timeouts are set in [proxy] and by route.response_head"},
	{
		"proxy_* grpc_* client_* large_client_* keepalive_* lingering_* reset_timedout_* send_lowat " +
			"output_buffers postpone_output aio* directio* read_ahead *_pool_size max_ranges " +
			"chunked_* subrequest_* thread_pool accept_mutex* pcre_jit timer_resolution env " +
			"lock_file working_directory debug_* msie_* queue ntlm http2_* http3* quic_* spdy_*",
		reasonNoTuning,
	},
	{"limit_rate*", "the agent does not limit bandwidth"},
	{"limit_conn*", "use listen.connections_per_address, which counts all routes together"},
	{"limit_req*", "a route has one rate, counted by address, header, cookie or user: set rate and rate_by"},
	{"auth_basic* auth_request* auth_jwt* auth_delay satisfy secure_link* allow deny", reasonUnsupportedAuth},
	{"modsecurity*", reasonNoWAF},
	{"*_by_lua* lua_* js_* perl*", reasonNoScripts},
	{"set map geo geoip* split_clients valid_referers referer_* *_browser* uninitialized_*", reasonNoVariables},
	{"if limit_except", reasonUnsupportedCondition},
	{"rewrite return break", reasonUnsupportedRewrite},
	{"log_* access_log rewrite_log open_log_* vhost_traffic_* otel_* opentracing* status*", reasonNoLogOptions},
	{"real_ip_* set_real_ip_from", reasonClientIP},
	{"resolver*", reasonNoResolver},
	{"sub_filter* add_*_body addition_types gunzip* image_filter* xslt_* pagespeed zstd*", reasonNoBodyEdits},
	{"*_in_redirect absolute_redirect", "redirects are sent as written in route.redirect"},
	{"underscores_in_headers ignore_invalid_headers merge_slashes", "the agent's parser has no such option"},
	{"hash sticky least_time fair health_check check*", "set route.chain, and check in [[farm]]"},
	{"include", "the file cannot be read"},
	{"upstream", "no converted proxy_pass uses it"},
	{"server listen server_name location internal", "it is not valid in this block"},
}

var apacheReasons = []unsupportedReason{
	{"cache*", reasonNoCache},
	{"sslcarevocation* sslocsp*", reasonNoCRL},
	{"sslrequiressl", `write a route with redirect = "https"`},
	{"sslverify* sslcacertificate* sslcadn*", "set listen.client_ca, and client_cert in a route"},
	{"sslstrictsnivhostcheck", "set listen.strict_sni, which also refuses names that no certificate covers"},
	{"sslproxy*", reasonMemberTLS},
	{"sslengine sslcertificate*", "it applies to no TLS listener: see listen.certificates"},
	{"md* <mdomain*", `use certificates = ["auto"] and [acme]`},
	{
		"require <require* order allow deny satisfy sslrequire auth* <auth* anonymous* ldap* " +
			"session* oidc* mellon* shib* cas* krb* gssapi* proxyblock *accessscript *accesschecker",
		reasonUnsupportedAuth,
	},
	{"ssl* gnutls*", reasonNoCiphers},
	{"lua*", reasonNoScripts},
	{"allowmethods", "write a route with a when on method and answer = 405"},
	{"sec*", reasonNoWAF},
	{"rewritecond", "it belongs to a RewriteRule that is not converted"},
	{"rewrite* redirect* proxypassmatch", reasonUnsupportedRewrite},
	{"<if <else* <limit*", reasonUnsupportedCondition},
	{"header requestheader cookie*", reasonHeadersPerRoute},
	{"proxyerroroverride", reasonNoErrorPages},
	{"proxyhtml* xml2* modpagespeed*", reasonNoBodyEdits},
	{"proxyrequests proxyremote* noproxy proxydomain allowconnect", "the agent is not a forward proxy"},
	{"<proxy* proxyset balancer*", "no converted ProxyPass uses it"},
	{"proxypass", "only a ProxyPass for a fixed path is converted: write a route with when"},
	{"*timeout", "timeouts are set in [proxy] and by route.response_head"},
	{"limitrequest* limitxmlrequestbody", "set max_body, max_head, max_fields or max_line in [proxy]"},
	{
		"proxy* serverlimit listen?* *buffersize accept* enable* rlimit* max* scoreboardfile " +
			"lockfile coredump* chrootdir async* limitinternalrecursion flush* dbd* loadfile " +
			"h2* protocolshonororder keptbodysize memcache* redis* watchdog* heartbeat* mmapfile port",
		reasonNoTuning,
	},
	{"*log log* errorlogformat bufferedlogs dumpio* identitycheck", reasonNoLogOptions},
	{"remoteip* rpaf*", reasonClientIP},
	{
		"allowencodedslashes mergeslashes mergetrailers httpprotocoloptions protocol regexdefault*",
		"the agent's parser has no such option",
	},
	{"undefine", "Define is applied to the end of the file"},
	{"backhand* ath* *stats unixsocketdir", "the agent has no such setting: see [gossip] and [athena]"},
	{"<location* <virtualhost servername serveralias serverpath listen", "no converted site uses it"},
}

var haproxyReasons = []unsupportedReason{
	{"ssl-*", reasonNoCiphers},
	{"errorfile* errorloc* http-error*", reasonNoErrorPages},
	{"compression filter/compression", reasonNoBodyEdits},
	{"cache */cache-* filter/cache", reasonNoCache},
	{"stick* peers */track-sc* */sc-*", reasonNoStickTables},
	{"*/set-var* set-var* unique-id-*", reasonNoVariables},
	{"lua-* filter */lua.*", reasonNoScripts},
	{"*/*-header */replace-value rsp* req* option/originalto http-send-name-header", reasonHeadersPerRoute},
	{"*/set-path* */set-uri */set-query */replace-* */normalize-uri", reasonUnsupportedRewrite},
	{"*/set-src*", reasonClientIP},
	{"log-* capture declare */capture */set-log-level option/*log*", reasonNoLogOptions},
	{"timeout", "timeouts are set in [proxy] and by route.response_head"},
	{"retries retry-on", reasonNoRetryRules},
	{"http-check tcp-check option/*chk option/*-check external-check", "set check in [[farm]]"},
	{"stats monitor*", "the agent has its own status page: see [status]"},
	{"userlist", "put the users in an htpasswd file and set users in a route"},
	{"resolvers", reasonNoResolver},
	{"mailers email-alert", "the agent sends no mail: alert on its metrics"},
	{"balance use-server server-template *-persist", "list the members in [[farm]] and set route.chain"},
	{".*", "its result depends on HAProxy's build or environment: remove the branches that do not apply"},
	{"http-request http-*response tcp-re*", "the agent has no such action: do this on the members"},
	{"max* fullconn backlog rate-limit ulimit-n option no *-stop-after spread-checks", reasonNoTuning},
}

// lookupReason returns the reason for d from the dialect's table, or "".
func (dl dialect) lookupReason(d *directive) string {
	for _, r := range dl.reasons {
		if d.matches(r.patterns) {
			return r.text
		}
	}
	return ""
}

// reasonFor explains why d is not converted. The result is never empty.
func (c *converter) reasonFor(d *directive) string {
	for e := d.parent; e != nil; e = e.parent {
		if reason := e.notConvertedReason(); reason != "" && e.name != "<virtualhost" {
			return fmt.Sprintf("it is inside %s: %s", e.text, reason)
		}
	}
	switch reason := c.dialect.lookupReason(d); {
	case reason != "":
		return reason
	case c.Format == "haproxy":
		return "convert knows no equivalent setting"
	}
	return "convert does not know this directive: if it denies no requests, remove it from a " +
		"copy of the file and convert again"
}
