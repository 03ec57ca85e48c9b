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
	apacheFiles = "alias* scriptalias* directory* index* readmename headername default* *languagepriority " +
		"typesconfig mime* usecanonical* php_* phpinidir sethandler userdir extendedstatus forcetype " +
		"addtype addhandler addlanguage addcharset addencoding addicon* addalt* adddescription remove* " +
		"action script scriptsock scriptlog* cgi* fallbackresource fileetag contentdigest multiviews* " +
		"dav* wsgi* fcgid* fastcgi* passenger* suexec* virtualdocumentroot* virtualscriptalias* " +
		"checkspelling checkcaseonly xbithack ssi* acceptpathinfo allowoverridelist seerequesttail " +
		"xsendfile* jk* fancyindexing modmime* addmoduleinfo proxyfcgi* <directory* <files*"
	apacheDiverts = "rewriterule redirect redirectmatch redirectpermanent redirecttemp proxypass " +
		"proxypassmatch luahook* luaquickhandler luamaphandler"
	apacheFilters = "add*filter* set*filter filter* substitute* adddefaultcharset errordocument setenv* " +
		"passenv unsetenv browsermatch* expires* deflate* brotli* charset* extfilter* *putsed"
	apacheNeedless = "define loadmodule addmodule clearmodulelist serverroot servertype serveradmin servertokens serversignature user group pidfile mutex " +
		"defaultruntimedir errorlog loglevel logformat hostnamelookups keepalive maxkeepaliverequests startservers m??spare* thread* maxclients maxrequest* " +
		"maxconnectionsperchild namevirtualhost documentroot options allowoverride accessfilename proxyrequests/off proxypassreverse* proxypreservehost " +
		"rewriteengine sslproxyengine sslsession* sslrandomseed sslhonorcipherorder protocols authname remoteipheader/x-forwarded-for " +
		"backhandconnectionpools backhandloglevel backhandmoderatorpidfile backhandselfredirect/off athshmfile athengine/off " +
		"traceenable proxypassinherit"
)

// apacheDenies reports whether a directive is an access rule or can hide one.
func apacheDenies(d *directive) bool {
	return restrictsAccess(d) || d.is("include* secruleengine/on secfilterengine/on authmerging "+
		"allowmethods proxyblock wsgiaccessscript fcgidaccesschecker sslocspenable "+
		"sslcarevocationfile sslcarevocationpath mellonenable/auth shibrequestsetting/requiresession")
}

// restrictsAccess reports whether one of Apache's own access rules denies any request.
func restrictsAccess(d *directive) bool {
	if d.name == "order" { // allow,deny denies by default
		return !d.is("*/deny*") && !slices.ContainsFunc(d.parent.all("allow"), func(allow *directive) bool {
			return strings.EqualFold(allow.arg(1), "all")
		})
	}
	return d.is("require deny sslrequire* sslverifyclient/require") && !grantsAll(d)
}

func grantsAll(d *directive) bool {
	return d.is("require/all") && strings.EqualFold(d.arg(1), "granted")
}

// apache is the conversion of the main server, or of a virtual host.
type apache struct {
	*converter
	server   scope
	sections []section
	budget   int // rules that may still be made for combinations of patterns
}

func convertApache(c *converter, top *directive) {
	hosts := top.all("<virtualhost")
	var open []netip.AddrPort
	for _, d := range top.all("listen port") {
		if at, ok := addressOf(d.arg(0)); ok {
			c.listener(at, d)
			open = append(open, at)
		} else {
			d.note(Lost, noAddress)
		}
	}
	whole := open != nil // else it is a file of sites-enabled, or a piece of one
	if !whole && (hosts == nil || slices.ContainsFunc(hosts, onlyStatus)) {
		open = append(open, netip.AddrPortFrom(netip.Addr{}, 80))
		c.listener(open[0], nil)
	}
	for _, d := range top.all("rewritecond rewriterule") {
		d.otherwise(Needless, "virtual hosts do not inherit it")
	}
	c.cluster(scope{top}.with(hosts...), open)
	c.apacheSettings(scope{top}.with(hosts...))
	rest := slices.Clone(open)
	for _, d := range hosts {
		if d.frame = true; onlyStatus(d) {
			continue
		}
		st := c.virtualHost(d, open, whole)
		rest = slices.DeleteFunc(rest, func(at netip.AddrPort) bool { return slices.Contains(st.ports(), at.Port()) })
		(&apache{converter: c, server: scope{top, d}}).convert(st, open)
	}
	scope{top}.last("servername").otherwise(Needless, "")
	if len(rest) > 0 {
		st := &site{}
		for _, at := range rest {
			st.binds = append(st.binds, bind{at: at})
		}
		(&apache{converter: c, server: scope{top}}).convert(st, open)
	}
}

// onlyStatus reports whether a virtual host is there for mod_backhand's page alone.
func onlyStatus(d *directive) bool {
	return d.holds("sethandler/backhand-handler") && !d.holds("servername backhand* proxypass* redirect* rewriterule")
}

func (c *converter) virtualHost(d *directive, open []netip.AddrPort, whole bool) *site {
	st := &site{}
	for _, text := range d.args {
		text = strings.TrimSuffix(text, ":*")
		at, ok := addressOf(text)
		before := len(st.binds)
		for _, o := range open {
			if ok && whole && (o.Port() == at.Port() || !strings.Contains(text, ":")) {
				st.binds = append(st.binds, bind{at: netip.AddrPortFrom(at.Addr(), o.Port()), from: d})
				if at.Addr().IsValid() && o.Addr() != at.Addr() {
					d.note(Differs, "routes match by port and host, not by address")
				}
			}
		}
		if ok && !whole {
			c.listener(at, d)
			st.binds = append(st.binds, bind{at: at, from: d})
		}
		if !ok && d.has(apacheDenies) { // its requests go to another site
			d.fail(noAddress + ", or *")
		} else if len(st.binds) == before {
			d.note(Lost, noAddress+" that has a Listen")
		}
	}
	for _, e := range d.all("servername serveralias") {
		for _, name := range e.args {
			name, _, _ = strings.Cut(name[strings.LastIndexByte(name, '/')+1:], ":")
			st.name(e, name)
		}
	}
	return st
}

func (a *apache) convert(st *site, open []netip.AddrPort) {
	engine := a.server.last("sslengine")
	for _, b := range st.binds {
		on := engine
		if engine == nil && a.isHTTPS(b.at.Port()) {
			on = a.server.last("sslcertificatefile")
		}
		for _, at := range append(slices.Clip(open), b.at) {
			if on != nil && !on.is("sslengine/off sslengine/optional") && at.Port() == b.at.Port() && a.sockets[at] != nil {
				a.secure(a.listener(at, nil), on)
			}
		}
	}
	st.rules = a.rewrites()
	if !slices.ContainsFunc(st.rules, func(r *rule) bool { return r.match == everything }) {
		paths := a.paths()
		proxied := func(r *rule) bool { return !r.local && r.get("farm")+r.get("to") != "" }
		if d := a.server.last("traceenable"); d.is("*/off") && slices.ContainsFunc(paths, proxied) {
			r := newRule(everything.and(`method == "TRACE"`), d)
			r.set("answer", "405")
			st.rules = append(st.rules, r)
		} else if d.is("*/off") {
			d.otherwise(Stays, "")
		}
		st.rules = append(st.rules, paths...)
	}
	a.sites = append(a.sites, st)
}

// isHTTPS reports whether Apache uses TLS on a port without SSLEngine, given a certificate.
func (a *apache) isHTTPS(port uint16) bool {
	for _, d := range a.server[0].all("listen") {
		if at, _ := addressOf(d.arg(0)); at.Port() == port && d.arg(1) != "" {
			return strings.EqualFold(d.arg(1), "https")
		}
	}
	return port == 443 || a.server.last("protocol").is("*/https")
}

func (a *apache) secure(t *table, on *directive) {
	keys := a.server.inner("sslcertificatekeyfile")
	for i, cert := range a.server.inner("sslcertificatefile") {
		key := cert
		if i < len(keys) {
			key = keys[i]
		}
		a.certificate(t, cert.arg(0), key.arg(0), on, cert, key)
	}
	a.needCertificate(t, on)
	a.server.last("sslcertificatechainfile").note(Lost, "append it to the certificate file")
	d := a.server.last("sslprotocol")
	allows := func(version string) (is bool) {
		for _, w := range d.from(0) {
			if name := strings.ToLower(strings.TrimLeft(w, "+-")); name == version || name == "all" {
				is = w[0] != '-'
			}
		}
		return is
	}
	versions(t, d, allows("tlsv1") || allows("tlsv1.1"), allows("tlsv1.2"))
	if d := a.server.last("sslcacertificatefile"); d != nil {
		a.clientCA(t, a.absolute(d.arg(0)), d)
	}
}

// cluster reads what mod_backhand is told of the network.
func (c *converter) cluster(s scope, open []netip.AddrPort) {
	port := uint16(80)
	if len(open) > 0 && !slices.ContainsFunc(open, func(at netip.AddrPort) bool { return at.Port() == 80 }) {
		port = open[0].Port()
	}
	accepts := s.all("acceptstats")
	for _, d := range s.all("multicaststats") {
		host := "{{ GetPrivateIP }}"
		if len(d.args) > 1 {
			host = d.arg(0)
		} else if len(accepts) == 1 && strings.Contains(accepts[0].arg(0), "/") {
			host = fmt.Sprintf(`{{ GetAllInterfaces | include "network" %q | attr "address" }}`, accepts[0].arg(0))
		}
		c.the("[node]").set("address", quote(withPort(host, fmt.Sprint(port))), d)
		c.the("[gossip]").include("send", quote(d.arg(len(d.args)-1)), d)
	}
	for _, d := range accepts {
		c.the("[gossip]").include("accept", quote(d.arg(0)), d)
	}
	for _, d := range s.all("unixsocketdir") {
		c.the("[node]").set("state_dir", quote(c.absolute(d.arg(0))), d)
		d.note(Differs, "the agent's user needs write access to it; with the systemd unit, omit state_dir")
	}
	for _, d := range s.all("<location") {
		if handler := (scope{d}).last("sethandler/backhand-handler"); handler != nil {
			c.statusPage(d, handler, accepts)
		}
	}
}

func (c *converter) statusPage(d, handler *directive, accepts []*directive) {
	t, r := c.the("[status]"), newRule(everything)
	t.set("path", quote(strings.TrimSuffix(d.arg(0), "/")+"/"), d, handler)
	d.has(func(d *directive) bool { d.checked = true; return false }) // status.allow is never open
	if (&apache{converter: c}).guard(scope{d}, r); !r.shut {
		t.from = r.from
		for _, e := range r.entries {
			t.put(e)
		}
	}
	if !r.shut && t.get("allow") == "" {
		t.include("allow", `"127.0.0.0/8"`)
		for _, a := range accepts {
			t.include("allow", quote(a.arg(0)), a)
		}
		handler.note(Differs, "only addresses in status.allow can view the status page")
	}
	scope{d}.last("backhand").otherwise(Needless, "the status page is never balanced")
}

// apacheSettings are those of which there is one for all sites.
func (c *converter) apacheSettings(s scope) {
	for _, d := range s.all("keepalivetimeout") {
		c.the("[proxy]").set("idle", duration(d.arg(0), time.Second), d)
	}
	for _, d := range s.all("timeout") {
		c.the("[proxy]").set("response_head", duration(d.arg(0), time.Second), d)
	}
	for _, d := range s.all("customlog transferlog") {
		c.accessLog(d)
	}
	for _, d := range s.all("remoteipinternalproxy remoteiptrustedproxy") {
		for _, network := range d.args {
			if header := s.last("remoteipheader"); header != nil {
				if !header.is("*/x-forwarded-for") {
					c.the("[proxy]").set("real_ip_header", quote(header.arg(0)), header)
				}
				c.the("[proxy]").include("trusted_proxies", quote(network), d)
			}
		}
	}
	if on, path := s.last("athengine/on"), s.last("athpath"); on != nil {
		c.the("[athena]").set("listen", `"127.0.0.1:4446"`, on)
		c.the("[athena]").set("path", quote(cmp.Or(path.arg(0), "/athena")), path)
		on.note(Differs, "the Athena API has its own port: open it to the servers with "+
			"athena.listen and athena.allow")
	}
}

// farm returns that of a balancer, of mod_athena, or of one server, and the path of the URL; nil if there is none.
func (a *apache) farm(url string, pass *directive) (_ *farm, host, path string) {
	socket, inner, isUnix := strings.Cut(url, "|")
	if isUnix {
		url = inner
	}
	scheme, host, path, ok := splitURL(url)
	if scheme = strings.Replace(scheme, "ws", "http", 1); scheme == "https" {
		pass.note(Differs, verified)
	}
	switch {
	case !ok || !slices.Contains([]string{"http", "https", "h2c", "balancer"}, scheme):
		return nil, "", ""
	case isUnix:
		return a.single(socket, pass), host, path
	case scheme == "balancer":
		return a.balancer(host, pass), "", path
	case a.find("[athena]") != nil && !strings.ContainsAny(host, ".:") && host != "localhost":
		pass.note(Differs, "list the servers of "+host+" in a [[farm]], or run agents on them")
		return &farm{name: host}, "", path
	}
	return a.single(scheme+"://"+host, pass), host, path
}

func (a *apache) balancer(name string, pass *directive) *farm {
	s := scope(slices.DeleteFunc(a.server.all("<proxy"), func(d *directive) bool { return strings.TrimRight(d.arg(0), "/*") != "balancer://"+name }))
	if s.all("balancermember") == nil {
		return nil
	}
	f, isNew := a.converter.farm(fmt.Sprintf("%p", s[len(s)-1]), name, s...)
	for _, d := range s.all("balancermember") {
		if !isNew {
			break
		}
		knownOptions(d, "loadfactor status route retry hcuri hcmethod hcinterval")
		status := strings.ToUpper(d.option("status"))
		if strings.ContainsAny(status, "DS") && status[0] != '-' {
			d.note(Differs, "this server is omitted")
			continue
		}
		a.member(f, d.option("route"), d.arg(0), d.option("loadfactor"), strings.ContainsAny(status, "HR") && status[0] != '-', d)
		if method := d.option("hcmethod"); strings.EqualFold(method, "tcp") {
			f.set("check", `"tcp"`, d)
		} else if method != "" {
			f.set("check", quote(cmp.Or(d.option("hcuri"), "/")), d)
		}
		if every := d.option("hcinterval"); every != "" {
			f.set("check_interval", duration(every, time.Second), d)
		}
	}
	for _, d := range append(s.all("proxyset"), pass) {
		if d != pass {
			knownOptions(d, "lbmethod stickysession")
		}
		if d.option("lbmethod") != "" {
			d.note(Differs, byLoad)
		}
		if d.option("stickysession") != "" && f.chain == nil {
			f.sticky(d)
		}
	}
	return f
}

// knownOptions lists the others that a directive has.
func knownOptions(d *directive, known string) {
	for _, option := range d.args {
		if name, _, is := strings.Cut(option, "="); is && !slices.Contains(strings.Fields(known), strings.ToLower(name)) {
			d.note(Lost, noOption(option))
		}
	}
}
