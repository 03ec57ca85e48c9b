package setup

import (
	"encoding/json"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"text/template"
)

// HostConfig is what a host is to be.
type HostConfig struct {
	Cluster, Farm string
	Address       netip.AddrPort
	Accept        []netip.Prefix
	Peers         []string // none: multicast
	KeyFile       string   // "": no keys
	Origin        string   // "": it serves nothing itself
	Balancer      bool
	NoClients     bool // only other agents may send requests
	Shared        []string
}

var configTemplate = template.Must(template.New("").Funcs(template.FuncMap{"toml": tomlValue}).Parse(
	`# Written by 'backhand setup'. After editing, run 'backhand check' and 'backhand reload'.
cluster = {{toml .Cluster}}

[node]
# The address at which other agents reach this one.
address = {{toml .Address}}

[gossip]
{{if .Peers -}}
# Send beats (heartbeats) by unicast to these peers. List all hosts of the cluster.
peers = {{toml .Peers}}
{{- else -}}
# Send beats (heartbeats) to this multicast group and port, with this TTL.
send = ["{{if .Address.Addr.Is4}}239.255.221.20{{else}}[ff15::4445]{{end}}:4445,1"]
{{- end}}
# Accept beats from these networks.
accept = {{toml .Accept}}
{{with .KeyFile -}}
# The keys that authenticate beats. Use the same keys on all hosts.
keys = {{toml .}}
{{end}}
[[listen]]
address = ":{{.Address.Port}}"
{{if .NoClients -}}
# Clients must use the load balancers, where the access rules apply.
clients = false
{{else if not .Balancer -}}
# Clients that connect here bypass the access rules of the load balancers. To reject them:
# clients = false
{{end -}}
{{with .Origin}}
# The web server on this host.
[[serve]]
farm = {{toml $.Farm}}
origin = {{toml .}}
{{end}}{{if .Balancer}}
# Send each request to the least busy member; see 'backhand functions'.
[[route]]
path = "/"
farm = {{toml .Farm}}
chain = ["auto"]
{{end}}{{with .Shared}}
# Virtual IP addresses. backhand-addresses.service keeps them on a load balancer that is ready.
[addresses]
shared = {{toml .}}
{{end}}
[status]
# The addresses that may view the status page at /backhand/.
allow = ["127.0.0.0/8", "::1/128"{{range .Accept}}{{if .Addr.IsPrivate}}, {{toml .}}{{end}}{{end}}]
`))

// tomlValue writes a string or a list of them, for which JSON is TOML.
func tomlValue(v any) (string, error) {
	text, err := json.Marshal(v)
	return string(text), err
}

// TOML returns the configuration.
func (w HostConfig) TOML() string {
	var b strings.Builder
	_ = configTemplate.Execute(&b, w) // strings always can be written
	return b.String()
}

// KeyGroup may read the keys. Packages make it, and put the agent into it.
const KeyGroup = "backhand-keys"

// CreateFile writes a file that is not there yet, with that mode whatever the umask. One of mode 0640 goes to [KeyGroup], if root writes
// it and there is that group.
func CreateFile(name, text string, mode fs.FileMode) error {
	if dir := filepath.Dir(name); os.Mkdir(dir, 0o755) == nil {
		_ = os.Chmod(dir, 0o755) // it is ours
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if g, lookupErr := user.LookupGroup(KeyGroup); mode == 0o640 && lookupErr == nil && os.Geteuid() == 0 {
		gid, _ := strconv.Atoi(g.Gid)
		err = errors.Join(err, f.Chown(-1, gid))
	}
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
