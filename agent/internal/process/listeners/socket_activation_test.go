package listeners

import (
	"net"
	"strings"
	"testing"

	"backhand/agent/config"
)

// addrListener is a fake listener that only reports an address.
type addrListener struct {
	net.Listener
	addr net.Addr
}

func (a addrListener) Addr() net.Addr { return a.addr }

func TestInheritedSocketsMatchListenTables(t *testing.T) {
	tcp := func(ip string) net.Listener {
		return addrListener{addr: &net.TCPAddr{IP: net.ParseIP(ip), Port: 80}}
	}
	unix := func(name string) net.Listener { return addrListener{addr: &net.UnixAddr{Net: "unix", Name: name}} }
	for _, row := range []struct {
		name    string
		listens string
		passed  []net.Listener
		want    string // part of the error, or "" for none
	}{
		{"all addresses as systemd opens them", ":80", []net.Listener{tcp("::")}, ""},
		{"all IPv4 addresses", ":80", []net.Listener{tcp("0.0.0.0")}, ""},
		{"all addresses, written out", "[::]:80", []net.Listener{tcp("::")}, ""},
		{"all IPv4 addresses, written out", "0.0.0.0:80", []net.Listener{tcp("0.0.0.0")}, ""},
		{"one address", "10.58.4.1:80", []net.Listener{tcp("10.58.4.1")}, ""},
		{"a Unix socket", "unix:/run/a", []net.Listener{unix("/run/a")}, ""},
		{"one inherited socket and one to open", ":80 unix:/run/a", []net.Listener{unix("/run/a")}, ""},
		{"none", ":80", nil, ""},
		{"IPv6 where IPv4 is wanted", "0.0.0.0:80", []net.Listener{tcp("::")}, "passed a socket for [::]:80, which matches no [[listen]]"},
		{"another port", ":81", []net.Listener{tcp("::")}, "which matches no [[listen]]"},
		{"one address where all are wanted", ":80", []net.Listener{tcp("10.58.4.1")}, "which matches no [[listen]]"},
		{"another Unix socket", "unix:/run/a", []net.Listener{unix("/run/b")}, "a socket for /run/b, which matches no [[listen]]"},
		{"two sockets for one listener", ":80", []net.Listener{tcp("::"), tcp("0.0.0.0")}, "two sockets, [::]:80 and 0.0.0.0:80, for one [[listen]]"},
	} {
		var listens []config.Listen
		for addr := range strings.FieldsSeq(row.listens) {
			listens = append(listens, config.Listen{Address: addr})
		}
		got, err := matchInherited(row.passed, listens)
		switch {
		case row.want != "" && (err == nil || !strings.Contains(err.Error(), row.want)):
			t.Errorf("%s: %v, want %q", row.name, err, row.want)
		case row.want == "" && (err != nil || len(got) != len(row.passed)):
			t.Errorf("%s: %d of %d found, %v", row.name, len(got), len(row.passed), err)
		}
	}
}
