package convert

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

func (h haproxyConverter) backendFarm(s scope) *farm {
	in := s[len(s)-1]
	f, isNew := h.converter.getOrAddFarm(in.arg(0), in.arg(0), in)
	if !isNew {
		return f
	}
	h.convertGlobals(s)
	d := s.findEffective("balance")
	switch method, name, _ := strings.Cut(strings.TrimSuffix(d.arg(0), ")"), "("); method {
	case "roundrobin", "static-rr":
		f.addChainSteps(d, "byRoundRobin")
	case "leastconn":
		d.addNote(NotNeeded, reasonDefaultChain)
	case "random":
		f.addChainSteps(d, "byCapacity")
	case "source", "uri", "hdr", "url_param":
		f.addChainSteps(d, "byHash "+map[string]string{"source": "client", "uri": "path", "hdr": "header:" + name, "url_param": "query:" + d.arg(1)}[method])
	}
	if d := s.findEffective("cookie"); d != nil {
		f.enableStickySessions(d)
	}
	common, servers := map[string]serverOption{}, map[*farm][]haproxyServer{}
	for _, d := range s.findAll("default-server server") {
		if d.name == "default-server" {
			parseServerOptions(common, d, 0)
			d.setDefaultNote(NotNeeded, "")
			continue
		}
		own := maps.Clone(common)
		parseServerOptions(own, d, 2)
		if into := h.convertServer(s, f, d, own); into != nil {
			servers[into] = append(servers[into], haproxyServer{d, own})
		}
	}
	for into := f; into != nil; into = into.backup {
		convertConnectionLimit(s, into, servers[into])
		convertHealthChecks(s, into, servers[into])
	}
	return f
}

// haproxyServer is a server line with its options, including those of default-server.
type haproxyServer struct {
	*directive
	options map[string]serverOption
}

func (v haproxyServer) has(name string) bool { return v.options[name].source != nil }

// findOption returns the option directive that is in effect, or nil.
func findOption(s scope, name string) (found *directive) {
	for _, d := range s.findAll("option/" + name + " no/option") {
		if d.name == "option" || d.arg(1) == name {
			found.setDefaultNote(NotNeeded, reasonOverridden)
			found = d
		}
	}
	if found.matches("no") {
		found.setDefaultNote(NotNeeded, "")
		return nil
	}
	return found
}

type serverOption struct {
	value  string
	source *directive // nil if the option is not set
}

func parseServerOptions(into map[string]serverOption, d *directive, first int) {
	var unknown []string
	for i := first; i < len(d.args); i++ {
		switch name := d.args[i]; name {
		case "check", "ssl", "backup", "disabled", "send-proxy", "send-proxy-v2", "check-ssl", "check-send-proxy":
			into[name] = serverOption{source: d}
		case "no-check", "no-ssl", "no-backup", "no-send-proxy", "no-send-proxy-v2":
			delete(into, name[len("no-"):])
		case "enabled":
			delete(into, "disabled")
		case "weight", "inter", "rise", "fall", "maxconn", "cookie", "verify", "verifyhost", "ca-file", "proto", "resolvers", "init-addr", "id", "port", "addr":
			i++
			into[name] = serverOption{d.arg(i), d}
		default:
			unknown = append(unknown, name)
		}
	}
	if unknown != nil {
		d.addNote(NotConverted, reasonUnsupportedOption(strings.Join(unknown, " ")))
	}
}

// maxBackupFarms limits the chain of fallbacks for a backend's backup servers.
const maxBackupFarms = 4

// convertServer returns the farm to which it has added the server, or nil.
func (h haproxyConverter) convertServer(s scope, f *farm, d *directive, options map[string]serverOption) *farm {
	has := func(name string) bool { return options[name].source != nil }
	address := strings.TrimPrefix(d.arg(1), "unix@")
	url := "http://" + address
	switch {
	case has("disabled") || options["weight"].value == "0":
		d.addNote(Approximated, "this server is omitted")
		return nil
	case path.IsAbs(address):
		url = "unix:" + address
	case has("ssl"):
		url = "https://" + address
		d.addNote(Approximated, reasonAlwaysVerified)
	case options["proto"].value == "h2":
		url = "h2c://" + address
	}
	if !strings.ContainsAny(address, ":/") {
		d.addNote(Approximated, "the scheme's default port is used, not the port to which the client connected")
	}
	if all := findOption(s, "allbackups"); all != nil {
		all.setDefaultNote(NotNeeded, "the backup servers share one farm")
	} else if has("backup") { // only the first working one gets requests
		for i := 1; i < maxBackupFarms && f.backup != nil; i++ {
			f = f.backup
		}
		if f.backup != nil {
			d.addNote(Approximated, "it shares the requests with the previous backup server")
		}
	}
	h.addMember(f, d.arg(0), url, options["weight"].value, has("backup"), d)
	if has("backup") {
		f = f.backup
	}
	set := func(name, key, value string) {
		if has(name) {
			f.set(key, value, options[name].source)
		}
	}
	set("send-proxy", "send_proxy", `"v1"`)
	set("send-proxy-v2", "send_proxy", `"v2"`)
	set("ca-file", "ca", tomlString(h.resolvePath("ca-base", options["ca-file"].value)))
	set("verifyhost", "server_name", tomlString(options["verifyhost"].value))
	return f
}

// convertConnectionLimit converts maxconn. Requests wait for timeout queue or timeout connect.
func convertConnectionLimit(s scope, f *farm, servers []haproxyServer) {
	isLimited := func(v haproxyServer) bool { return v.has("maxconn") && v.options["maxconn"].value != "0" }
	queue := s.findEffective("timeout/queue")
	if !slices.ContainsFunc(servers, isLimited) {
		queue.setDefaultNote(NotNeeded, "no server has maxconn")
		return
	}
	for _, v := range servers {
		o := v.options["maxconn"]
		if isLimited(v) {
			f.set("connections", tomlNumber(o.value), o.source)
		} else {
			v.addNote(Approximated, "the maxconn of the other servers applies to it too")
		}
	}
	if haproxyTimeout(queue) == unlimited {
		queue = cmp.Or(s.findEffective("timeout/connect"), queue)
	}
	f.setTimeout("queue", haproxyTimeout(queue), queue)
}

// convertHealthChecks converts the checks of a farm's servers, with HAProxy's default timing.
func convertHealthChecks(s scope, f *farm, servers []haproxyServer) {
	checked := slices.DeleteFunc(slices.Clone(servers), func(v haproxyServer) bool { return !v.has("check") })
	if len(checked) == 0 {
		return
	}
	port, ok := findCheckPort(s, checked)
	for _, v := range servers {
		check := v.options["check"].source
		switch {
		case check == nil:
			v.addNote(Approximated, "it is checked like the other servers")
			continue
		case ok:
			convertCheckRequest(s, f, check)
		default:
			f.set("check", `"tcp"`, check)
			v.addNote(NotConverted, "a farm has one check_port, with the address and scheme of its members "+
				"and no PROXY header, so the check only connects to the server's own port")
		}
		option := func(name, standard string) serverOption {
			return cmp.Or(v.options[name], serverOption{standard, check})
		}
		inter := option("inter", "2s")
		rise := option("rise", "2")
		fall := option("fall", "3")
		f.set("check_interval", tomlDuration(inter.value, time.Millisecond), inter.source)
		f.set("rise", tomlNumber(rise.value), rise.source)
		f.set("fall", tomlNumber(fall.value), fall.source)
		if d := s.findEffective("timeout/check"); haproxyTimeout(d) != unlimited {
			f.setTimeout("check_timeout", haproxyTimeout(d), d)
		} else if t := parseDuration(inter.value, time.Millisecond); t > 10*time.Second { // else the default
			f.setTimeout("check_timeout", t, inter.source)
		}
	}
	if ok && port.value != "" {
		f.set("check_port", tomlNumber(port.value), port.source)
	}
}

// findCheckPort returns the port on which all servers are checked, which is zero for their own
// ports. ok is false if a farm's check cannot reach the same places in the same way.
func findCheckPort(s scope, servers []haproxyServer) (port serverOption, ok bool) {
	connects := s.findInnermost("http-check/connect tcp-check/connect")
	connect := cmp.Or(connects...)
	ports := map[string]bool{}
	for _, v := range servers {
		i := strings.LastIndexByte(v.arg(1), ':')
		host := v.arg(1)[:max(i, 0)]
		own := v.arg(1)[i+1:]
		o := v.options["port"]
		if p := connect.argAfter("port"); p != "" {
			o = serverOption{p, connect}
		}
		isOther := o.value != "" && o.value != own
		usesTLS := v.has("check-ssl") || slices.Contains(connect.argsFrom(0), "ssl") || (v.has("ssl") && !isOther)
		if cmp.Or(connect.argAfter("addr"), v.options["addr"].value, host) != host || usesTLS != v.has("ssl") ||
			(isOther && (v.has("check-send-proxy") || slices.Contains(connect.argsFrom(0), "send-proxy"))) {
			return port, false
		}
		ports[cmp.Or(o.value, own)] = true
		if isOther {
			port = o
		}
	}
	return port, len(connects) <= 1 && (port.value == "" || len(ports) == 1)
}

func convertCheckRequest(s scope, f *farm, check *directive) {
	d, send := findOption(s, "httpchk"), s.findEffective("http-check/send")
	if d == nil {
		f.set("check", `"tcp"`, check)
		return
	}
	f.set("check", tomlString(cmp.Or(send.argAfter("uri"), d.arg(2), d.arg(1), "/")), d, send)
	method := "OPTIONS"
	if d.arg(2) != "" {
		method = d.arg(1)
	}
	method = cmp.Or(send.argAfter("meth"), method)
	if method != "GET" && method != "HEAD" {
		d.addNote(Approximated, "the check uses GET instead of "+method+": make sure that the page allows it")
	}
	_, host, _ := strings.Cut(strings.ToLower(strings.Join(d.args, " ")), "\nhost:")
	host, _, _ = strings.Cut(host, "\n")
	host = cmp.Or(send.argAfter("Host"), send.argAfter("host"), strings.TrimSpace(host))
	if host != "" {
		f.set("check_host", tomlString(host), d, send)
	}
	if more := strings.Count(fmt.Sprint(send.argsFrom(0)), " hdr "); more > min(len(host), 1) || send.argAfter("body") != "" {
		send.addNote(Approximated, "a health check is a GET with only the Host header")
	}
	if expect := s.findEffective("http-check/expect"); expect.arg(1) == "status" {
		f.set("check_status", formatList(strings.Split(expect.arg(2), ","), tomlNumber), expect)
	}
}
