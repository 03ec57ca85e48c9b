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

// Wish is what a host is to be.
type Wish struct {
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

var file = template.Must(template.New("").Funcs(template.FuncMap{"toml": toml}).Parse(
	`# Written by 'backhand setup'. After a change: backhand check, then backhand reload.
cluster = {{toml .Cluster}}

[node]
# Where the other agents reach this one.
address = {{toml .Address}}

[gossip]
{{if .Peers -}}
# Whom beats go to, one by one: all hosts of the cluster.
peers = {{toml .Peers}}
{{- else -}}
# Where beats go: multicast group, port and TTL.
send = ["{{if .Address.Addr.Is4}}239.255.221.20{{else}}[ff15::4445]{{end}}:4445,1"]
{{- end}}
# Whose beats count.
accept = {{toml .Accept}}
{{with .KeyFile -}}
# What proves them; the same on all hosts.
keys = {{toml .}}
{{end}}
[[listen]]
address = ":{{.Address.Port}}"
{{if .NoClients -}}
# Clients must use the balancers, where the access rules apply.
clients = false
{{else if not .Balancer -}}
# Clients that connect here skip the access rules of the balancers. To refuse them:
# clients = false
{{end -}}
{{with .Origin}}
# The web server of this host.
[[serve]]
farm = {{toml $.Farm}}
origin = {{toml .}}
{{end}}{{if .Balancer}}
# Each request goes to the member that is least busy; see 'backhand functions'.
[[route]]
path = "/"
farm = {{toml .Farm}}
chain = ["auto"]
{{end}}{{with .Shared}}
# These stay with a balancer that is ready, where backhand-addresses.service runs.
[addresses]
shared = {{toml .}}
{{end}}
[status]
# Who may see the map at /backhand/.
allow = ["127.0.0.0/8", "::1/128"{{range .Accept}}{{if .Addr.IsPrivate}}, {{toml .}}{{end}}{{end}}]
`))

// toml writes a string or a list of them, for which JSON is TOML.
func toml(v any) (string, error) {
	text, err := json.Marshal(v)
	return string(text), err
}

// Text returns the configuration.
func (w Wish) Text() string {
	var b strings.Builder
	_ = file.Execute(&b, w) // strings always can be written
	return b.String()
}

// KeyGroup may read the keys. Packages make it, and put the agent into it.
const KeyGroup = "backhand-keys"

// Create writes a file that is not there yet, with that mode whatever the umask. One of mode 0640 goes to [KeyGroup], if root writes
// it and there is that group.
func Create(name, text string, mode fs.FileMode) error {
	if dir := filepath.Dir(name); os.Mkdir(dir, 0o755) == nil {
		_ = os.Chmod(dir, 0o755) // it is ours
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if g, missing := user.LookupGroup(KeyGroup); mode == 0o640 && missing == nil && os.Geteuid() == 0 {
		gid, _ := strconv.Atoi(g.Gid)
		err = errors.Join(err, f.Chown(-1, gid))
	}
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
