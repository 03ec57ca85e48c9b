package setup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"backhand/agent/config"
)

// hostConfig holds the choices from which a host's first configuration file is generated.
type hostConfig struct {
	Cluster, Farm string
	Address       netip.AddrPort
	AddressFilter string // selects Address in a template; empty to write it literally
	AddressListed bool   // Address follows from Hosts
	Standalone    bool   // the host is in no cluster
	HopTLS        bool
	Hosts         []config.Host // empty to use multicast
	Multicast     bool          // is used although there are Hosts, which are then the fronts
	Subnet        netip.Prefix  // is accepted besides Hosts; may be unset
	StatusPort    uint16        // on which Subnet may open the status page; 0 for none
	KeyFile       string        // empty for a cluster without keys
	IncludeDir    string        // the directory for further files; empty for none
	Origin        string        // empty if the host has no web server
	Balancer      bool
	KeepCopies    bool
	Sitemap       string // its path, with KeepCopies; may be empty
	NoClients     bool   // only other agents may send requests
	Shared        []string
	Announce      bool // the web server keeps Address, and the agent opens no TCP port
	WatchOnly     bool // with Announce: there is no web server either

	Servers     []string // URLs of static servers
	ServerCheck healthCheck

	Domains []string // the names that get automatic certificates
	// ServesOtherNames sends the names besides Domains to the farm too, instead of refusing them.
	ServesOtherNames bool
	// HTTPSRoute is the name of a route that will redirect Domains to HTTPS, or "" for none.
	HTTPSRoute string
	ACME       acmeConfig
	Edge       edgeConfig

	HTTPSOrigin  string   // empty if the host has no HTTPS sites
	Certificates []string // files with a certificate and its key

	Check, HTTPSCheck healthCheck // of Origin and HTTPSOrigin

	// Trial is set while the web server still has the public ports. The agent then listens on these
	// addresses, and stays out of the cluster so that only this host's web server is tested.
	Trial *endpoint
}

type acmeConfig struct{ Directory, Email, CAFile, SecretFile string }

// NodeAddress returns the value of node.address in TOML.
func (c hostConfig) NodeAddress() string {
	if c.AddressListed {
		return fmt.Sprintf(`":%d"`, c.Address.Port())
	}
	if c.AddressFilter == "" {
		return strconv.Quote(c.Address.String())
	}
	return fmt.Sprintf(`'{{ GetAllInterfaces | %s | attr "address" }}:%d'`, c.AddressFilter, c.Address.Port())
}

// SecretFiles returns the files that another host with the same roles needs.
func (c hostConfig) SecretFiles() []string {
	return slices.DeleteFunc([]string{c.KeyFile, c.ACME.SecretFile, c.Edge.KeyFile}, func(file string) bool { return file == "" })
}

// Accept returns the value of gossip.accept.
func (c hostConfig) Accept() (networks []string) {
	if len(c.Hosts) > 0 && c.Trial == nil {
		networks = []string{"hosts"}
	}
	if c.Subnet.IsValid() {
		networks = append(networks, c.Subnet.String())
	}
	return networks
}

// StatusAllow returns the value of status.allow, which applies on the site's ports too. It has no
// network, because a router that forwards those ports may replace each visitor's address with its own.
func (c hostConfig) StatusAllow() []string {
	c.Subnet = netip.Prefix{}
	return append([]string{"localhost"}, c.Accept()...)
}

// healthCheck is a health check that an origin has passed. Path is empty if there is none.
type healthCheck struct {
	Path, Host   string
	IsSuggestion bool     // it is written as a comment
	Pages        []string // for check_pages; nil for the default
}

// IsOrdinaryPage reports whether the check costs the application as much as a visitor does.
func (c healthCheck) IsOrdinaryPage() bool {
	return c.Path != "" && !slices.Contains(healthPaths, c.Path)
}

// HTTPSFarm returns the name of the farm for HTTPS requests. With a farm for each scheme, the web
// server's own virtual hosts, redirects and TLS variables keep working.
func (c hostConfig) HTTPSFarm() string { return c.Farm + "-https" }

const (
	sharedComment    = "Virtual IP addresses. backhand-addresses.service keeps them on a front that is ready."
	redirectLine     = `redirect = "https"` + "\n"
	disabledRedirect = "# Once they have arrived, repeat the setup command to turn this on.\n# " + redirectLine
)

var configTemplate = template.Must(template.New("").Funcs(template.FuncMap{"toml": tomlValue}).Parse(
	`# Written by 'backhand setup'. After editing, run 'backhand check' and 'backhand reload'.
cluster = {{toml .Cluster}}
{{if and .IncludeDir (not .Trial) -}}
# Further files, such as one for each site.
include = [{{toml (print .IncludeDir "/*.toml")}}]
{{end}}{{if not .Standalone}}
[node]
{{if .WatchOnly -}}
# Without a [[serve]], the agent only reports this host's load and disks. It opens no TCP port.
announce_only = true
# The address by which other agents know this host. The port is unused.
{{else if .Announce -}}
# The agent only reports this host's load and health. It does not proxy.
announce_only = true
# The address at which fronts reach the web server.
{{else -}}
# The address at which other agents reach this one.{{if or .AddressFilter .AddressListed}} Each host selects its own.{{end}}
{{end -}}
address = {{with .Trial}}{{toml .HTTP}}{{else}}{{.NodeAddress}}{{end}}
{{if and .KeyFile (not .Announce) -}}
# The commands that this host accepts from other hosts with the cluster's keys.
obey = ["drain", "undrain", "ban", "unban"]
{{end}}
[gossip]
{{if .Trial -}}
# No beats (heartbeats) until the web server has moved.
{{else if or .Multicast (not .Hosts) -}}
# Send beats (heartbeats) to this multicast group and port, with this TTL.
send = ["{{if .Address.Addr.Is4}}239.255.221.20{{else}}[ff15::4445]{{end}}:4445,1"]
{{end}}{{with .Accept -}}
# Accept beats{{if $.Hosts}} (heartbeats){{end}} from these networks.
accept = {{toml .}}
{{end}}{{with .KeyFile -}}
# The keys that authenticate beats. Use the same keys on all hosts.
{{if and $.Hosts (not $.Announce) -}}
# If a host is listed at a public address, they also encrypt the requests between agents.
{{end -}}
keys = {{toml .}}
{{end}}{{end}}{{if not .Announce}}
[[listen]]
address = {{with .Trial}}{{toml .HTTP}}{{else}}":{{.Address.Port}}"{{end}}
{{if .NoClients -}}
# Clients must use the fronts, where the access rules apply.
clients = false
{{else if not .Balancer -}}
# Clients that connect here bypass the access rules of the fronts. false rejects them.
clients = true
{{end}}{{end -}}
{{with .Domains -}}
redirect = "https"

{{template "https" $.ACME}}{{end -}}
{{with .Servers}}
# Servers without an agent.
[[farm]]
name = {{toml $.Farm}}
member = [
{{- range .}}
  {{toml .}},
{{- end}}
]
# The health check: a page that fails when the application does, or "tcp" to only connect.
check = {{toml (or $.ServerCheck.Path "tcp")}}
{{with $.ServerCheck.Host}}check_host = {{toml .}}
{{end}}{{end -}}
{{with .Certificates}}
[[listen]]
address = {{with $.Trial}}{{toml .HTTPS}}{{else}}":443"{{end}}
# /etc/letsencrypt/renewal-hooks/deploy/backhand updates these files after each renewal.
certificates = [
{{- range .}}
  { cert = {{toml .}} },
{{- end}}
]
{{end -}}
{{with .Origin}}
# The web server on this host.
[[serve]]
farm = {{toml $.Farm}}
origin = {{toml .}}
{{template "check" $.Check}}{{end}}{{with .HTTPSOrigin}}
# Its HTTPS sites.
[[serve]]
farm = {{toml $.HTTPSFarm}}
origin = {{toml .}}
{{template "check" $.HTTPSCheck}}{{end}}{{if .Balancer}}
# Send each request to the least busy member; see 'backhand functions'.
# A client stays on its host once the application starts a session that may be local to it.
# While this route has no rules, another one for the same path and farm replaces it.
[[route]]
{{template "route" .}}{{.CopiesSetting}}{{if .Domains}}
# Requests for any name that is not a site, such as the host's address.
[[route]]
name = "other names"
path = "/"
{{if .ServesOtherNames}}farm = {{toml .Farm}}
{{else}}answer = 404
{{end}}{{end}}{{end}}{{if .HTTPSOrigin}}
[[route]]
name = "https"
path = "/"
when = 'scheme == "https"'
farm = {{toml .HTTPSFarm}}
{{.CopiesSetting}}{{end}}{{if and .Shared (not .Trial)}}
# ` + sharedComment + `
[addresses]
shared = {{toml .Shared}}
{{end}}{{if not .Announce}}{{if and .StatusPort (not .Trial)}}
# The status page has a port of its own, so that forwarding the site's ports does not publish it.
[[listen]]
address = ":{{.StatusPort}}"
clients = false
status_allow = [{{toml .Subnet.String}}]
{{end}}
[status]
# The addresses that may view the status page at /backhand/, on any port.
allow = {{toml .StatusAllow}}
{{end}}
{{- define "https" -}}
[[listen]]
address = ":443"
# Each host in any route gets a certificate.
certificates = ["auto"]

[acme]
directory = {{toml .Directory}}
{{with .Email}}email = {{toml .}}
{{end}}{{with .CAFile}}ca = {{toml .}}
{{end}}{{with .SecretFile -}}
# Fronts with this secret share the certificates. Give it to no other host.
secret = {{toml .}}
{{end}}{{end}}
{{- define "site" -}}
# Written by 'backhand setup'. To undo that, delete this file, and {{if .Balancer}}run 'backhand apply'{{else}}reload{{end}}.
{{with .Origin}}
[[serve]]
farm = {{toml $.Farm}}
origin = {{toml .}}
{{template "check" $.Check}}{{end}}{{if .Balancer}}
[[route]]
{{template "route" .}}{{.CopiesSetting}}{{end}}{{with .HTTPSRoute}}
# These names get certificates. The other routes decide where their requests go.
[[route]]
name = {{toml .}}
host = {{toml $.Domains}}
when = 'scheme == "http"'
` + disabledRedirect + `{{end}}{{end}}
{{- define "route"}}{{with .Domains}}host = {{toml .}}
{{else}}path = "/"
{{end}}farm = {{toml .Farm}}
{{end}}
{{- define "check" -}}
# The health check: a page that fails when the application does. The host then gets no requests.
{{if or .IsSuggestion (not .Path)}}# {{end}}check = {{toml (or .Path "/health")}}
# The check may have to wait for a worker.
{{if or .IsSuggestion (not .Path)}}# {{end}}check_timeout = "10s"
{{if .IsOrdinaryPage -}}
# While all is well. A request that fails or hangs causes a check at once.
{{if .IsSuggestion}}# {{end}}check_interval = "30s"
{{else if .Path -}}
# If the check gets 503 on all hosts, as in a maintenance mode, requests still reach them.
{{if .IsSuggestion}}# {{end}}check_maintenance = true
{{end -}}
{{if .Host}}{{if .IsSuggestion}}# {{end}}check_host = {{toml .Host}}
{{end -}}
# One page of each kind, without a login. They test each release, and the site after an error.
{{with .Pages}}check_pages = {{toml .}}{{else}}# check_pages = ["/", "/blog/hello/"]{{end}}
{{end}}`))

// tomlValue encodes a string or a list of strings. For these types, JSON is valid TOML.
func tomlValue(v any) (string, error) {
	text, err := json.Marshal(v)
	return string(text), err
}

func tomlList(words []string) string {
	text, _ := tomlValue(words) // this type cannot fail
	return text
}

// TOML returns the contents of the configuration file.
func (c hostConfig) TOML() string {
	var b strings.Builder
	_ = configTemplate.Execute(&b, c) // writing to a strings.Builder cannot fail
	text := configText(b.String())
	if len(c.Hosts) > 0 && c.Trial == nil {
		text.editHosts(c.Hosts, nil)
	}
	c.Edge.applyTo(&text)
	return string(text)
}

// SiteTOML returns the contents of a further site's file.
func (c hostConfig) SiteTOML() string {
	var b strings.Builder
	_ = configTemplate.ExecuteTemplate(&b, "site", c) // writing to a strings.Builder cannot fail
	return b.String()
}

// TOML returns the contents of a file that adds HTTPS to an existing configuration.
func (c acmeConfig) TOML() string {
	b := bytes.NewBufferString("# Written by 'backhand setup'.\n")
	_ = configTemplate.ExecuteTemplate(b, "https", c) // writing to a bytes.Buffer cannot fail
	return b.String()
}

// applyTo replaces the check in the text of a [[serve]].
func (c healthCheck) applyTo(t *configText) {
	for _, key := range []string{"check", "check_timeout", "check_interval", "check_maintenance", "check_host", "check_pages"} {
		t.remove("", key)
	}
	*t = configText(unusedPages.ReplaceAllString(string(*t), ""))
	var b strings.Builder
	_ = configTemplate.ExecuteTemplate(&b, "check", c) // writing to a strings.Builder cannot fail
	t.appendTo(span{0, len(*t)}, b.String())
}

var unusedPages = regexp.MustCompile(`# One page of each kind.*\n# check_pages = .*\n`)

// keyGroup is the Unix group that may read the key file. Packages create it for the agent's user.
const keyGroup = "backhand-keys"

// createDir creates a new directory that all users can read, regardless of the umask.
func createDir(name string) error {
	if err := os.Mkdir(name, 0o755); err != nil {
		return err
	}
	return os.Chmod(name, 0o755)
}

// createFile creates a new file with the given mode, regardless of the umask. When root creates a
// file with mode 0640, its group is set to [keyGroup], if that group exists.
func createFile(name, text string, mode fs.FileMode) error {
	_ = createDir(filepath.Dir(name)) // it usually exists; otherwise OpenFile reports the problem
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if g, lookupErr := user.LookupGroup(keyGroup); mode == 0o640 && lookupErr == nil && os.Geteuid() == 0 {
		gid, _ := strconv.Atoi(g.Gid)
		err = errors.Join(err, f.Chown(-1, gid))
	}
	err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close())
	if err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
