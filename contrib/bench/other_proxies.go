package main

import (
	"embed"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"text/template"
)

//go:embed conf
var confFiles embed.FS

// otherProxy is a proxy that backhand is compared with.
type otherProxy struct {
	key           string
	program       string
	debianPackage string
	conf          string // template in conf/
	args          []string
	versionArgs   []string // arguments that print the version
	usesSyslog    bool     // logs to a datagram socket instead of a file
}

// In the arguments, {conf} stands for the rendered configuration file and {run} for its directory.
func allOtherProxies() []otherProxy {
	haproxy := otherProxy{"haproxy", "haproxy", "haproxy", "haproxy.cfg", []string{"-db", "-f", "{conf}"}, []string{"-v"}, true}
	splice := haproxy
	splice.key = "haproxy-splice" // a fair comparison for large bodies, which backhand splices
	return []otherProxy{
		haproxy, splice,
		{"nginx", "nginx", "nginx-light", "nginx.conf", []string{"-e", "{run}/error.log", "-c", "{conf}"}, []string{"-v"}, false},
		{"apache", "apache2", "apache2", "apache.conf", []string{"-DFOREGROUND", "-f", "{conf}"}, []string{"-v"}, false},
		{"caddy", "caddy", "caddy", "caddy.json", []string{"run", "--config", "{conf}"}, []string{"version"}, false},
	}
}

func (p otherProxy) name() string { return p.key }

// supportsTLS reports whether the proxy is measured in r as a row with TLS.
func (p otherProxy) supportsTLS(r row) bool {
	if r.site {
		return p.key == "haproxy"
	}
	if r.http3 {
		return p.key == "caddy"
	}
	return r.tls && p.key != "apache" && p.key != "haproxy-splice"
}

// checkInstalled returns an error that names the Debian package if the program is missing.
func (p otherProxy) checkInstalled() error {
	if _, err := exec.LookPath(p.program); err != nil {
		return fmt.Errorf("%s is not installed: install the Debian package %s", p.program, p.debianPackage)
	}
	return nil
}

// readVersion returns the first line of the program's version output.
func (p otherProxy) readVersion() string {
	out, _ := exec.Command(p.program, p.versionArgs...).CombinedOutput()
	line, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return strings.TrimSuffix(line, " - https://haproxy.org/")
}

// templateData is the input to the templates in conf/.
type templateData struct {
	Run     string // the server's own directory
	Addr    string // listen address
	Members []string
	Chain   []string
	Threads int
	Log     bool
	LogFile string
	Syslog  string
	AsRoot  bool
	Splice  bool
	Cert    string // see writeCertificate; "" disables TLS
	HTTP3   bool

	Site, Compress, Checks bool // as in row

	Root, Body string   // origin only
	Addrs      []string // origin only

	ExtraRoutes []string // backhand only

	Cluster, Group, MemberAddr string // two-hop rows only
	MemberName, FrontAddr      string // the same
	KeyFile                    string // the same; "" disables keys
	AgentTLS                   bool   // the same; sets gossip.tls
	Announce                   bool   // the same; the member's agent does not proxy
	Origin                     string // the local web server of an identical host

	// With Hosts, agents send their beats to these addresses, as in the file that setup writes.
	Hosts    []netip.AddrPort
	BeatAddr netip.AddrPort
}

// renderConfig writes the named template of conf/ to v.Run and returns the file's path.
func renderConfig(name string, v templateData) (string, error) {
	t, err := template.ParseFS(confFiles, "conf/"+name)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	if err := t.Execute(&text, v); err != nil {
		return "", err
	}
	path := filepath.Join(v.Run, name)
	return path, os.WriteFile(path, []byte(text.String()), 0o644)
}

// subject is a proxy under test, configured for one row.
type subject struct {
	name          string
	addr          netip.AddrPort
	tls           bool
	threads       int  // 0 means 1
	clustered     bool // a load balancer, which is the last command, and its members
	hosts         int  // if not 0, each of so many commands accepts clients; see hostAddr
	compress      bool
	slow          bool // runs under callgrind
	commands      []command
	countLogLines func() int // nil without an access log
	clearLog      func()
}

// makeDir creates a directory that servers can still enter after dropping root.
func (b *bench) makeDir(name string) (string, error) {
	dir := filepath.Join(b.dir, name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}

// baseTemplateData returns the template data that all proxies of a row need.
func (b *bench) baseTemplateData(r row, name string) (v templateData, addr netip.AddrPort, err error) {
	port, err := b.ports.allocate()
	if err != nil {
		return v, addr, err
	}
	v.Run, err = b.makeDir(fmt.Sprint(name, "-", port))
	if err != nil {
		return v, addr, err
	}
	addr = netip.AddrPortFrom(loopback(0, 1), uint16(port))
	v.Addr = addr.String()
	v.Members = b.smallFarm
	v.Chain = r.chain
	v.Log = r.accessLog
	v.AsRoot = os.Getuid() == 0
	if r.useLargeFarm {
		v.Members = b.largeFarm
	}
	v.LogFile = filepath.Join(b.logDir, r.key+"-"+name+".log")
	v.Threads, v.HTTP3 = max(1, r.threads), r.http3
	if r.checks {
		v.Checks, v.Members = true, b.largeFarm[:r.hosts]
	}
	if r.site {
		v.Site = true
		v.Compress = r.compress
		v.Members = b.largeFarm[:max(r.hosts, len(siteMembers))]
		v.Log, v.LogFile = true, os.DevNull
	}
	if r.tls {
		v.Cert, err = writeCertificate(v.Run)
	}
	return v, addr, err
}

func loopback(c, d byte) netip.Addr { return netip.AddrFrom4([4]byte{127, 0, c, d}) }

// otherProxySubject writes the configuration of p for a row.
func (b *bench) otherProxySubject(r row, p otherProxy) (subject, error) {
	v, addr, err := b.baseTemplateData(r, p.key)
	if err != nil {
		return subject{}, err
	}
	v.Splice = p.key == "haproxy-splice"
	var log *syslog
	if r.accessLog && p.usesSyslog {
		log, err = openSyslog(v.Run)
		if err != nil {
			return subject{}, err
		}
		b.syslogs, v.Syslog = append(b.syslogs, log), log.path
	}
	s := subject{name: p.key, addr: addr, tls: r.tls, compress: r.compress, threads: r.threads, hosts: r.hosts}
	if r.hosts > 0 {
		s.commands, err = b.configureHosts(r, v, p.configure)
	} else {
		s.commands = make([]command, 1)
		s.commands[0], err = p.configure(v)
	}
	if err != nil {
		return subject{}, err
	}
	if r.accessLog {
		s.useLogFile(v.LogFile)
		if log != nil {
			s.countLogLines, s.clearLog = func() int { return int(log.lines.Load()) }, func() { log.lines.Store(0) }
		}
	}
	return s, nil
}

// configure writes the configuration of one process and returns its command.
func (p otherProxy) configure(v templateData) (command, error) {
	conf, err := renderConfig(p.conf, v)
	if err != nil {
		return command{}, err
	}
	c := command{argv: []string{p.program}}
	if v.Site { // the access log goes to stdout
		c.argv = []string{"sh", "-c", `exec "$@" >"$0"`, v.LogFile, p.program}
	}
	for _, a := range p.args {
		c.argv = append(c.argv, strings.NewReplacer("{conf}", conf, "{run}", v.Run).Replace(a))
	}
	for _, home := range []string{"HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"} {
		c.env = append(c.env, home+"="+v.Run)
	}
	return c, nil
}

// configureHosts calls configure for each identical host of a row, and returns their commands.
func (b *bench) configureHosts(r row, first templateData, configure func(templateData) (command, error)) (commands []command, err error) {
	commands = make([]command, r.hosts)
	for i := range commands {
		v := first
		v.MemberName, v.Origin = hostName(i), v.Members[i]
		v.Addr = hostAddr(netip.MustParseAddrPort(v.Addr), i).String()
		if v.Hosts != nil {
			v.BeatAddr = v.Hosts[i]
		}
		if v.FrontAddr != "" {
			v.FrontAddr = hostAddr(netip.MustParseAddrPort(v.FrontAddr), i).String()
		}
		v.Run, err = b.makeDir(filepath.Base(first.Run) + "-" + v.MemberName)
		if err != nil {
			return nil, err
		}
		commands[i], err = configure(v)
		if err != nil {
			return nil, err
		}
	}
	return commands, nil
}

// useLogFile makes the subject count and clear the access log in file.
func (s *subject) useLogFile(file string) {
	s.countLogLines = func() int { return countLines(file) }
	s.clearLog = func() { os.Remove(file) }
}
