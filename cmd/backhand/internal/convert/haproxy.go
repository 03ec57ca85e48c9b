package convert

import (
	"cmp"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

const haproxyIgnoredDirectives = "daemon user group uid gid chroot pidfile master-worker nbthread nbproc cpu-map log tune.* ca-base crt-base stats/socket stats/timeout " +
	"stats/refresh stats/enable stats/realm stats/hide-version stats/show-* mode/http option/forwardfor option/redispatch option/dontlognull " +
	"option/http-keep-alive option/http-server-close option/splice-* http-reuse hash-type description acl"

// haproxyHarmlessActions are the actions that neither answer a request nor change how it is routed.
const haproxyHarmlessActions = "/allow /accept /*-header /replace-value /set-var* /unset-var* /capture /track-sc* " +
	"/sc-* /cache-* /set-log-level /set-nice /set-tos /set-mark /set-priority-* /set-timeout /set-status " +
	"/*-acl /*-map /do-resolve* /early-hint /disable-l7-retry /wait-for-* /strict-mode /inspect-delay " +
	"/send-spoe-group /*bandwidth-limit /expect-*"

// haproxyCanDeny reports whether a directive can answer a request or change its path or client.
func haproxyCanDeny(d *directive) bool {
	switch {
	case variableHidesRule(d):
		return true
	case d.name == ".if":
		return d.defaultNote == conversionNote{} // see closeIfUncertain
	case d.matches("tcp-re*/inspect-delay"):
		return false
	case d.matches("tcp-re*"):
		return !(&directive{args: d.argsFrom(1)}).matches(haproxyHarmlessActions)
	case d.matches("http-request http-response"):
		return !(&directive{args: d.args}).matches(haproxyHarmlessActions)
	}
	return d.matches("block redirect req*deny req*tarpit req*rep rsp*deny stats/auth stats/http-request")
}

// haproxyConverter converts an HAProxy configuration.
type haproxyConverter struct {
	*converter
	global   scope
	backends map[string]scope // by name; each scope includes its defaults section
}

func convertHAProxy(c *converter, top *directive) {
	h := haproxyConverter{c, top.findAll("global"), map[string]scope{}}
	var fronts []scope
	defaults := map[string]scope{} // by name; "" is the most recent section
	for _, d := range top.findAll("global defaults frontend backend listen") {
		s := defaults[d.argAfter("from")].with(d)
		d.isContainer = d.matches("global defaults frontend listen")
		switch {
		case d.name == "defaults":
			if d.argAfter("from") == "" {
				s = scope{d}
			}
			defaults[""], defaults[d.arg(0)] = s, s
		case d.name == "global":
		case s.findEffective("disabled") != nil:
			d.setDefaultNote(NotNeeded, "it is disabled")
		case s.findEffective("mode").arg(0) != "http":
			d.setDefaultNote(NotConverted, "only mode http is supported")
		default:
			if d.name != "frontend" {
				h.backends[d.arg(0)] = s
			}
			if d.name != "backend" {
				fronts = append(fronts, s)
			}
		}
	}
	for _, section := range top.children {
		uri, _, _ := strings.Cut(cmp.Or(scope{section}.findEffective("stats/uri").arg(1), "/haproxy?"), "?")
		uri, _, _ = strings.Cut(uri, "${")
		for _, d := range section.findAll("stats/auth stats/http-request") {
			d.appliesTo = matchRegexpSuperset("^"+regexp.QuoteMeta(uri), false)
		}
	}
	for _, s := range fronts {
		st := &site{}
		var verifyBind *directive // a bind line that requires a client certificate
		for _, d := range s.findAll("bind") {
			h.convertBind(s, st, d)
			if d.argAfter("verify") == "required" {
				verifyBind = d
			}
		}
		h.convertQUICBinds(s, st)
		if verifyBind != nil && slices.ContainsFunc(s.findAll("bind"), func(d *directive) bool { return d.argAfter("verify") != "required" }) {
			verifyBind.addNote(Approximated, "a client certificate is required on all ports of this frontend")
		}
		h.convertGlobals(s)
		st.rules = h.frontendRules(s)
		for _, r := range st.rules {
			r.scope = s.with(r.scope...)
			if verifyBind != nil && !r.returnsErrorStatus() {
				r.set("client_cert", "true", verifyBind)
			}
		}
		c.sites = append(c.sites, st)
	}
	used := map[*directive]bool{}
	for _, r := range c.allRules() {
		for _, d := range r.scope {
			used[d] = true
		}
	}
	named, anyNamed := map[string]bool{}, false
	top.containsFunc(func(e *directive) bool {
		if e.matches("*_backend") {
			named[e.arg(0)], anyNamed = true, anyNamed || strings.Contains(e.arg(0), "%")
		}
		return false
	})
	for _, d := range top.findAll("defaults backend") {
		if !used[d] && d.defaultNote == (conversionNote{}) {
			d.setDefaultNote(NotNeeded, "no frontend uses this section")
			if anyNamed || named[d.arg(0)] {
				d.setDefaultNote(NotConverted, "only a rule that is not converted uses this section")
			}
		}
	}
	reportUnresolvedVariables(top)
}

// resolvePath resolves name against the global setting base, which is crt-base or ca-base.
func (h haproxyConverter) resolvePath(base, name string) string {
	if !path.IsAbs(name) {
		name = path.Join(h.global.findEffective(base).arg(0), name)
	}
	return h.absPath(name)
}

func (h haproxyConverter) convertBind(s scope, st *site, d *directive) {
	for address := range strings.SplitSeq(d.arg(0), ",") {
		if quicPrefix.MatchString(address) {
			continue // see convertQUICBinds
		}
		at, ok := parseListenAddress(address)
		if !ok {
			d.addNote(NotConverted, reasonInvalidAddress)
			continue
		}
		t := h.getOrAddListener(at, d)
		st.addresses = append(st.addresses, siteAddress{addr: at, source: d})
		for i := 1; i < len(d.args); i++ {
			switch d.args[i] {
			case "ssl", "v4v6", "v6only", "tfo", "no-sslv3", "no-tlsv10", "no-tlsv11", "strict-sni", "no-strict-sni":
			case "alpn", "name", "verify", "ssl-min-ver":
				i++
			case "crl-file":
				i++
				d.requireFailClosed(reasonNoCRL)
			case "crt-list", "ca-verify-file", "interface", "namespace":
				i++
				d.requireFailClosed(reasonUnsupportedOption(d.args[i-1]) + ", which can restrict clients: write this [[listen]] by hand")
			case "ciphers", "ciphersuites", "curves", "ecdhe":
				i++
				d.addNote(NotConverted, reasonNoCiphers)
			case "crt":
				i++
				h.addCertificates(t, h.resolvePath("crt-base", d.arg(i)), d)
			case "ca-file":
				i++
				h.setClientCA(t, h.resolvePath("ca-base", d.arg(i)), d)
			case "accept-proxy":
				d.addNote(NotConverted, "list the senders of the PROXY protocol in listen.proxy_protocol")
			default:
				d.addNote(NotConverted, reasonUnsupportedOption(d.args[i]))
			}
		}
		if slices.Contains(d.args, "ssl") {
			h.ensureCertificate(t, d)
			all := h.global.findEffective("ssl-default-bind-options")
			if cmp.Or(d.argAfter("ssl-min-ver"), all.argAfter("ssl-min-ver")) == "TLSv1.3" {
				t.set("min_tls", `"1.3"`, d, all)
			}
			if slices.Contains(d.args, "strict-sni") {
				t.set("strict_sni", "true", d)
			} else if slices.Contains(all.argsFrom(0), "strict-sni") && !slices.Contains(d.args, "no-strict-sni") {
				t.set("strict_sni", "true", all)
			}
		}
		h.global.with(s...).findEffective("maxconn").addNote(Approximated, "clients are not limited, "+
			"because listen.connections would refuse them instead of making them wait: "+
			"to protect the servers, set connections and queue in [[farm]]")
	}
}

var quicPrefix = regexp.MustCompile(`^quic[46]@`)

// convertQUICBinds enables HTTP/3 on the TCP listeners of a frontend, whose TLS settings apply.
func (h haproxyConverter) convertQUICBinds(s scope, st *site) {
	for _, d := range s.findAll("bind") {
		for address := range strings.SplitSeq(d.arg(0), ",") {
			if !quicPrefix.MatchString(address) {
				continue
			}
			if at, ok := parseListenAddress(quicPrefix.ReplaceAllString(address, "")); ok {
				h.enableHTTP3(st, at, d)
			} else {
				d.addNote(NotConverted, reasonInvalidAddress)
			}
		}
	}
}

// addCertificates adds a certificate file, or all in a directory. Keys are in FILE.key or in FILE.
func (h haproxyConverter) addCertificates(t *table, name string, d *directive) {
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
			h.addCertificate(t, file, key, d)
		}
	}
}

// convertGlobals converts the directives whose equivalents apply to all sites.
func (h haproxyConverter) convertGlobals(s scope) {
	h.convertTimeouts(s)
	s.findEffective("retries").addNote(Approximated, "a request that cannot be sent is retried on other members")
	if d := s.findEffective("option/httplog"); d != nil {
		h.enableAccessLog(d)
		if d := s.findEffective("option/dontlog-normal"); d != nil {
			h.getOrAddTable("[log]").set("min_status", "500", d)
			d.addNote(Approximated, "successful retries and the agent's own 4xx responses are not logged")
		}
	}
	s.findEffective("stats/uri").addNote(Approximated, "the status page is at /backhand/, for addresses in status.allow")
}
