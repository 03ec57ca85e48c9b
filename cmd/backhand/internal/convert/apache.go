package convert

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

const (
	apacheLocalDirectives = "alias* scriptalias* directory* index* readmename headername default* *languagepriority " +
		"typesconfig mime* usecanonical* php_* phpinidir sethandler userdir extendedstatus forcetype " +
		"addtype addhandler addlanguage addcharset addencoding addicon* addalt* adddescription remove* " +
		"action script scriptsock scriptlog* cgi* fallbackresource fileetag contentdigest multiviews* " +
		"dav* wsgi* fcgid* fastcgi* passenger* suexec* virtualdocumentroot* virtualscriptalias* " +
		"checkspelling checkcaseonly xbithack ssi* acceptpathinfo allowoverridelist seerequesttail " +
		"xsendfile* jk* fancyindexing modmime* addmoduleinfo proxyfcgi* <directory* <files*"
	apacheRedirectDirectives = "rewriterule redirect redirectmatch redirectpermanent redirecttemp proxypass " +
		"proxypassmatch luahook* luaquickhandler luamaphandler"
	apacheFilterDirectives = "add*filter* set*filter filter* substitute* adddefaultcharset errordocument setenv* " +
		"passenv unsetenv browsermatch* expires* deflate* brotli* charset* extfilter* *putsed"
	apacheIgnoredDirectives = "define loadmodule addmodule clearmodulelist serverroot servertype serveradmin servertokens serversignature user group pidfile mutex " +
		"defaultruntimedir errorlog loglevel logformat hostnamelookups keepalive maxkeepaliverequests startservers m??spare* thread* maxclients maxrequest* " +
		"maxconnectionsperchild namevirtualhost documentroot options allowoverride accessfilename proxyrequests/off proxypassreverse* proxypreservehost " +
		"rewriteengine sslproxyengine sslsession* sslrandomseed sslhonorcipherorder protocols authname remoteipheader/x-forwarded-for " +
		"backhandconnectionpools backhandloglevel backhandmoderatorpidfile backhandselfredirect/off athshmfile athengine/off " +
		"traceenable proxypassinherit"
)

// apacheCanDeny reports whether d is an access rule or may contain one, as an include may.
func apacheCanDeny(d *directive) bool {
	return restrictsAccess(d) || d.matches("include* secruleengine/on secfilterengine/on authmerging "+
		"allowmethods proxyblock wsgiaccessscript fcgidaccesschecker sslocspenable "+
		"sslcarevocationfile sslcarevocationpath mellonenable/auth shibrequestsetting/requiresession")
}

// restrictsAccess reports whether one of Apache's own access rules denies any request.
func restrictsAccess(d *directive) bool {
	if d.name == "order" { // allow,deny denies by default
		return !d.matches("*/deny*") && !slices.ContainsFunc(d.parent.findAll("allow"), func(allow *directive) bool {
			return strings.EqualFold(allow.arg(1), "all")
		})
	}
	return d.matches("require deny sslrequire* sslverifyclient/require") && !grantsAll(d)
}

func grantsAll(d *directive) bool {
	return d.matches("require/all") && strings.EqualFold(d.arg(1), "granted")
}

// apacheConverter converts Apache's main server or one virtual host.
type apacheConverter struct {
	*converter
	server           scope
	sections         []apacheSection
	sectionsAt       map[string][]int        // positions in sections, by path
	redirectsAt      map[string][]*directive // by path
	combinationsLeft int                     // remaining budget; see maxCombinations
}

func convertApache(c *converter, top *directive) {
	hosts := top.findAll("<virtualhost")
	closeUndefinedExclusions(top)
	var listenAddrs []netip.AddrPort
	for _, d := range top.findAll("listen port") {
		if at, ok := parseListenAddress(d.arg(0)); ok {
			c.getOrAddListener(at, d)
			listenAddrs = append(listenAddrs, at)
		} else {
			d.addNote(NotConverted, reasonInvalidAddress)
		}
	}
	isMainConfig := listenAddrs != nil // otherwise a sites-enabled file or a fragment
	if !isMainConfig && (hosts == nil || slices.ContainsFunc(hosts, isStatusOnlyVirtualHost)) {
		listenAddrs = append(listenAddrs, netip.AddrPortFrom(netip.Addr{}, 80))
		c.getOrAddListener(listenAddrs[0], nil)
	}
	for _, d := range top.findAll("rewritecond rewriterule") {
		d.setDefaultNote(NotNeeded, "virtual hosts do not inherit it")
	}
	c.convertClusterSettings(scope{top}.with(hosts...), listenAddrs)
	c.convertApacheGlobals(scope{top}.with(hosts...))
	rest := slices.Clone(listenAddrs)
	for _, d := range hosts {
		d.isContainer = true
		if isStatusOnlyVirtualHost(d) {
			continue
		}
		st := c.parseVirtualHost(d, listenAddrs, isMainConfig)
		rest = slices.DeleteFunc(rest, func(at netip.AddrPort) bool { return slices.Contains(st.ports(), at.Port()) })
		(&apacheConverter{converter: c, server: scope{top, d}}).convertSite(st, listenAddrs)
	}
	scope{top}.findEffective("servername").setDefaultNote(NotNeeded, "")
	if len(rest) > 0 {
		st := &site{}
		for _, at := range rest {
			st.addresses = append(st.addresses, siteAddress{addr: at})
		}
		(&apacheConverter{converter: c, server: scope{top}}).convertSite(st, listenAddrs)
	}
}

const reasonUndefinedVariable = "the variable is not defined in these files: add a Define"

// closeUndefinedExclusions closes the scope of each "ProxyPass PATH !" and restrictive <Proxy> that
// selects its requests by an environment variable.
func closeUndefinedExclusions(top *directive) {
	top.containsFunc(func(d *directive) bool {
		excludes := (d.name == "proxypass" && d.arg(1) == "!") || (d.name == "<proxy" && d.containsFunc(restrictsAccess))
		if excludes && variableReference.MatchString(d.arg(0)) {
			d.requireFailClosed(reasonUndefinedVariable)
		}
		return false
	})
}

// isStatusOnlyVirtualHost reports whether d only serves mod_backhand's status page.
func isStatusOnlyVirtualHost(d *directive) bool {
	return d.contains("sethandler/backhand-handler") && !d.contains("servername backhand* proxypass* redirect* rewriterule")
}

func (c *converter) parseVirtualHost(d *directive, listenAddrs []netip.AddrPort, isMainConfig bool) *site {
	st := &site{}
	for _, text := range d.args {
		text = strings.TrimSuffix(text, ":*")
		at, ok := parseListenAddress(text)
		before := len(st.addresses)
		for _, o := range listenAddrs {
			if ok && isMainConfig && (o.Port() == at.Port() || !strings.Contains(text, ":")) {
				st.addresses = append(st.addresses, siteAddress{addr: netip.AddrPortFrom(at.Addr(), o.Port()), source: d})
				if at.Addr().IsValid() && o.Addr() != at.Addr() {
					d.addNote(Approximated, "routes match by port and host, not by address")
				}
			}
		}
		if ok && !isMainConfig {
			c.getOrAddListener(at, d)
			st.addresses = append(st.addresses, siteAddress{addr: at, source: d})
		}
		if !ok && d.containsFunc(apacheCanDeny) { // its requests would go to another site
			d.requireFailClosed(reasonInvalidAddress + ", or *")
		} else if len(st.addresses) == before {
			d.addNote(NotConverted, reasonInvalidAddress+" that has a Listen")
		}
	}
	for _, e := range d.findAll("servername serveralias") {
		for _, name := range e.args {
			name, _, _ = strings.Cut(name[strings.LastIndexByte(name, '/')+1:], ":")
			st.addHost(e, name)
		}
	}
	return st
}

func (a *apacheConverter) convertSite(st *site, listenAddrs []netip.AddrPort) {
	engine := a.server.findEffective("sslengine")
	for _, b := range st.addresses {
		on := engine
		if engine == nil && a.isHTTPS(b.addr.Port()) {
			on = a.server.findEffective("sslcertificatefile")
		}
		for _, at := range append(slices.Clip(listenAddrs), b.addr) {
			if on != nil && !on.matches("sslengine/off sslengine/optional") && at.Port() == b.addr.Port() && a.listeners[at] != nil {
				a.convertTLS(a.getOrAddListener(at, nil), on)
			}
		}
	}
	st.rules = a.rewriteRules()
	if !slices.ContainsFunc(st.rules, func(r *rule) bool { return r.match == matchAll }) {
		paths := a.pathRules()
		proxied := func(r *rule) bool { return !r.viaLocalServer && r.get("farm")+r.get("to") != "" }
		if d := a.server.findEffective("traceenable"); d.matches("*/off") && slices.ContainsFunc(paths, proxied) {
			r := newRule(matchAll.and(`method == "TRACE"`), d)
			r.set("answer", "405")
			st.rules = append(st.rules, r)
		} else if d.matches("*/off") {
			d.setDefaultNote(LeftToWebServer, "")
		}
		st.rules = append(st.rules, paths...)
	}
	a.sites = append(a.sites, st)
}

// isHTTPS reports whether Apache uses TLS on a port without SSLEngine, given a certificate.
func (a *apacheConverter) isHTTPS(port uint16) bool {
	for _, d := range a.server[0].findAll("listen") {
		if at, _ := parseListenAddress(d.arg(0)); at.Port() == port && d.arg(1) != "" {
			return strings.EqualFold(d.arg(1), "https")
		}
	}
	return port == 443 || a.server.findEffective("protocol").matches("*/https")
}

func (a *apacheConverter) convertTLS(t *table, on *directive) {
	keys := a.server.findInnermost("sslcertificatekeyfile")
	for i, cert := range a.server.findInnermost("sslcertificatefile") {
		key := cert
		if i < len(keys) {
			key = keys[i]
		}
		a.addCertificate(t, cert.arg(0), key.arg(0), on, cert, key)
	}
	a.ensureCertificate(t, on)
	a.server.findEffective("sslcertificatechainfile").addNote(NotConverted, "append it to the certificate file")
	d := a.server.findEffective("sslprotocol")
	allows := func(version string) (is bool) {
		for _, w := range d.argsFrom(0) {
			if name := strings.ToLower(strings.TrimLeft(w, "+-")); name == version || name == "all" {
				is = w[0] != '-'
			}
		}
		return is
	}
	setMinTLSVersion(t, d, allows("tlsv1") || allows("tlsv1.1"), allows("tlsv1.2"))
	if d := a.server.findEffective("sslcacertificatefile"); d != nil {
		a.setClientCA(t, a.absPath(d.arg(0)), d)
	}
}

// convertClusterSettings converts mod_backhand's network and status page directives.
func (c *converter) convertClusterSettings(s scope, listenAddrs []netip.AddrPort) {
	port := uint16(80)
	if len(listenAddrs) > 0 && !slices.ContainsFunc(listenAddrs, func(at netip.AddrPort) bool { return at.Port() == 80 }) {
		port = listenAddrs[0].Port()
	}
	accepts := s.findAll("acceptstats")
	for _, d := range s.findAll("multicaststats") {
		host := "{{ GetPrivateIP }}"
		if len(d.args) > 1 {
			host = d.arg(0)
		} else if len(accepts) == 1 && strings.Contains(accepts[0].arg(0), "/") {
			host = fmt.Sprintf(`{{ GetAllInterfaces | include "network" %q | attr "address" }}`, accepts[0].arg(0))
		}
		c.getOrAddTable("[node]").set("address", tomlString(withDefaultPort(host, fmt.Sprint(port))), d)
		c.getOrAddTable("[gossip]").addToList("send", tomlString(d.arg(len(d.args)-1)), d)
	}
	for _, d := range accepts {
		c.getOrAddTable("[gossip]").addToList("accept", tomlString(d.arg(0)), d)
	}
	for _, d := range s.findAll("unixsocketdir") {
		c.getOrAddTable("[node]").set("state_dir", tomlString(c.absPath(d.arg(0))), d)
		d.addNote(Approximated, "the agent's user needs write access to it; with the systemd unit, omit state_dir")
	}
	for _, d := range s.findAll("<location") {
		if handler := (scope{d}).findEffective("sethandler/backhand-handler"); handler != nil {
			c.convertStatusPage(d, handler, accepts)
		}
	}
}

func (c *converter) convertStatusPage(d, handler *directive, accepts []*directive) {
	t, r := c.getOrAddTable("[status]"), newRule(matchAll)
	t.set("path", tomlString(strings.TrimSuffix(d.arg(0), "/")+"/"), d, handler)
	// status.allow denies by default.
	d.containsFunc(func(d *directive) bool { d.denyChecked = true; return false })
	(&apacheConverter{converter: c}).convertAccessControl(scope{d}, r)
	if !r.deniesAll {
		t.sources = r.sources
		for _, e := range r.entries {
			t.addEntry(e)
		}
	}
	if !r.deniesAll && t.get("allow") == "" {
		t.addToList("allow", `"127.0.0.0/8"`)
		for _, a := range accepts {
			t.addToList("allow", tomlString(a.arg(0)), a)
		}
		handler.addNote(Approximated, "only addresses in status.allow can view the status page")
	}
	scope{d}.findEffective("backhand").setDefaultNote(NotNeeded, "the status page is never balanced")
}

// convertApacheGlobals converts the directives whose equivalents apply to all sites.
func (c *converter) convertApacheGlobals(s scope) {
	for _, d := range s.findAll("keepalivetimeout") {
		c.getOrAddTable("[proxy]").set("idle", tomlDuration(d.arg(0), time.Second), d)
	}
	for _, d := range s.findAll("timeout") {
		c.getOrAddTable("[proxy]").set("response_head", tomlDuration(d.arg(0), time.Second), d)
		c.raiseTimeouts(d, parseDuration(d.arg(0), time.Second), "response_idle", "client_idle", "tunnel_idle")
	}
	for _, d := range s.findAll("customlog transferlog") {
		c.enableAccessLog(d)
	}
	for _, d := range s.findAll("remoteipinternalproxy remoteiptrustedproxy") {
		for _, network := range d.args {
			if header := s.findEffective("remoteipheader"); header != nil {
				if !header.matches("*/x-forwarded-for") {
					c.getOrAddTable("[proxy]").set("real_ip_header", tomlString(header.arg(0)), header)
				}
				c.getOrAddTable("[proxy]").addToList("trusted_proxies", tomlString(network), d)
			}
		}
	}
	if on, path := s.findEffective("athengine/on"), s.findEffective("athpath"); on != nil {
		c.getOrAddTable("[athena]").set("listen", `"127.0.0.1:4446"`, on)
		c.getOrAddTable("[athena]").set("path", tomlString(cmp.Or(path.arg(0), "/athena")), path)
		on.addNote(Approximated, "the Athena API has its own port: open it to the servers with "+
			"athena.listen and athena.allow")
	}
}

// farmForURL returns the farm for a ProxyPass URL, which names a balancer, a mod_athena farm or a
// single server, and the URL's host and path. The farm is nil if the URL is not supported.
func (a *apacheConverter) farmForURL(url string, pass *directive) (_ *farm, host, path string) {
	socket, inner, isUnix := strings.Cut(url, "|")
	if isUnix {
		url = inner
	}
	scheme, host, path, ok := splitURL(withHTTPScheme(url))
	if scheme == "https" {
		pass.addNote(Approximated, reasonAlwaysVerified)
	}
	switch {
	case !ok || !slices.Contains([]string{"http", "https", "h2c", "balancer"}, scheme):
		return nil, "", ""
	case isUnix:
		return a.singleServerFarm(socket, pass), host, path
	case scheme == "balancer":
		return a.balancerFarm(host, pass), "", path
	case a.findTable("[athena]") != nil && !strings.ContainsAny(host, ".:") && host != "localhost":
		pass.addNote(Approximated, "list the servers of "+host+" in a [[farm]], or run agents on them")
		return &farm{name: host}, "", path
	}
	return a.singleServerFarm(scheme+"://"+host, pass), host, path
}

// withHTTPScheme replaces the schemes ws and wss, because every member accepts WebSockets.
func withHTTPScheme(url string) string {
	if scheme, rest, _ := strings.Cut(url, "://"); strings.EqualFold(scheme, "ws") || strings.EqualFold(scheme, "wss") {
		return "http" + scheme[len("ws"):] + "://" + rest
	}
	return url
}

func (a *apacheConverter) balancerFarm(name string, pass *directive) *farm {
	s := scope(slices.DeleteFunc(a.server.findAll("<proxy"), func(d *directive) bool { return strings.TrimRight(d.arg(0), "/*") != "balancer://"+name }))
	if s.findAll("balancermember") == nil {
		return nil
	}
	f, isNew := a.converter.getOrAddFarm(fmt.Sprintf("%p", s[len(s)-1]), name, s...)
	for _, d := range s.findAll("balancermember") {
		if !isNew {
			break
		}
		reportUnknownOptions(d, "loadfactor status route retry hcuri hcmethod hcinterval hcpasses hcfails")
		status := strings.ToUpper(d.optionValue("status"))
		if strings.ContainsAny(status, "DS") && status[0] != '-' {
			d.addNote(Approximated, "this server is omitted")
			continue
		}
		a.addMember(f, d.optionValue("route"), withHTTPScheme(d.arg(0)), d.optionValue("loadfactor"), strings.ContainsAny(status, "HR") && status[0] != '-', d)
		if strings.ContainsAny(status, "HR") && status[0] != '-' {
			convertApacheHealthCheck(f.backup, d)
		} else {
			convertApacheHealthCheck(f, d)
		}
	}
	for _, d := range append(s.findAll("proxyset"), pass) {
		if d != pass {
			reportUnknownOptions(d, "lbmethod stickysession")
		}
		if method := d.optionValue("lbmethod"); strings.EqualFold(method, "byrequests") {
			f.enableRoundRobin(d)
		} else if method != "" {
			d.addNote(Approximated, reasonDefaultChain)
		}
		if d.optionValue("stickysession") != "" && len(f.chain) < 2 { // not sticky yet
			f.enableStickySessions(d)
		}
	}
	return f
}

// convertApacheHealthCheck converts the check of a BalancerMember, with Apache's defaults.
func convertApacheHealthCheck(f *farm, d *directive) {
	switch strings.ToLower(d.optionValue("hcmethod")) {
	case "", "none":
		return
	case "tcp":
		f.set("check", `"tcp"`, d)
	default:
		f.set("check", tomlString(cmp.Or(d.optionValue("hcuri"), "/")), d)
		f.set("check_timeout", `"1m"`, d) // Apache's default Timeout
	}
	f.set("check_interval", tomlDuration(cmp.Or(d.optionValue("hcinterval"), "30"), time.Second), d)
	f.set("rise", tomlNumber(cmp.Or(d.optionValue("hcpasses"), "1")), d)
	f.set("fall", tomlNumber(cmp.Or(d.optionValue("hcfails"), "1")), d)
}

// reportUnknownOptions adds a note for each name=value option of d that is not in known.
func reportUnknownOptions(d *directive, known string) {
	for _, option := range d.args {
		if name, _, is := strings.Cut(option, "="); is && !slices.Contains(strings.Fields(known), strings.ToLower(name)) {
			d.addNote(NotConverted, reasonUnsupportedOption(option))
		}
	}
}
