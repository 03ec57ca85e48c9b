package filecheck

import (
	"fmt"
	"testing"

	"backhand/agent/internal/process/component/componenttest"
)

const serveWeb = "[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:1'\n"

const validUser = "joe:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"

func TestRefusesAllClients(t *testing.T) {
	t.Parallel()
	files := map[string]string{"good": "192.0.2.0/24", "bad": "1 to 9", "empty": "", "users": "invalid\n" + validUser}
	const closed = "{path='/', farm='web', deny=['{dir}/bad']}"
	for routes, want := range map[string]bool{
		closed: true,
		"{path='/a', deny=['{dir}/empty']}, {farm='web', allow=['{dir}/empty']}":                       true,
		"{host='a.test', deny=['{dir}/bad']}, {host='a.test', path='/a', farm='web', inherit=false}":   false,
		"{farm='web', allow=['{dir}/bad']}, {path='/a', allow=['{dir}/good']}":                         false,
		"{farm='web', allow=['{dir}/empty', '{dir}/good']}":                                            false,
		"{path='/', farm='web', allow=['{dir}/missing']}":                                              true,
		"{path='/', farm='web', allow=['{dir}/empty']}":                                                true,
		"{path='/', farm='web', users='{dir}/bad'}":                                                    true,
		"{path='/', answer=204, deny=['{dir}/bad']}":                                                   true,
		closed + ", {host='old.test', redirect='https://new.test'}":                                    true,
		closed + ", {host='a.test', path='/a/b', farm='api', inherit=true}":                            true,
		"{host='*.a.test', deny=['{dir}/bad']}, {host='b.a.test', farm='web', inherit=true}":           true,
		"{path='/', farm='web', deny=['{dir}/good']}":                                                  false,
		"{path='/', farm='web', deny=['{dir}/empty']}":                                                 false,
		"{path='/', farm='web', deny=['0.0.0.0/0', '::/0']}":                                           false,
		"{path='/', farm='web', users='{dir}/users'}":                                                  false,
		"{path='/', farm='web'}, {path='/admin', deny=['{dir}/bad']}":                                  false,
		closed + ", {path='/api', farm='api', inherit=false}":                                          false,
		closed + ", {path='/open', inherit=false}":                                                     false,
		"{path='/', allow=['{dir}/bad']}, {path='/a', farm='web', inherit=true, allow=['{dir}/good']}": false,
	} {
		if got := new(ClosedRoutes).RefuseAllClients(componenttest.LoadFile(t, componenttest.WithRoutes(routes), files), true); got != want {
			t.Errorf("%s: got %t", routes, got)
		}
	}
	for path, want := range map[string]bool{"/": true, "/admin": false} {
		text := componenttest.WithRoutes("{path='"+path+"', deny=['{dir}/bad']}") + serveWeb
		if got := new(ClosedRoutes).RefuseAllClients(componenttest.LoadFile(t, text, files), false); got != want {
			t.Errorf("a member with a closed %s: got %t", path, got)
		}
	}
}

func TestRefusesAllClientsOfTheOnlyPort(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	componenttest.NewCA(t).Write(t, dir, "site", 1, "a.test")
	var closed ClosedRoutes
	for _, tc := range []struct {
		rule, ca string
		want     bool
	}{
		{"deny=['{dir}/missing']", "ca.pem", true},
		{"client_cert=true", "ca.pem", false},
		{"client_cert=true", "missing", true},
	} {
		text := componenttest.WithRoutes("{path='/', farm='web'}, {listen=1, "+tc.rule+"}") + fmt.Sprintf(`clients = false
[[listen]]
address = ':1'
certificates = [{ cert = '%s/site.pem', key = '%[1]s/site.key' }]
client_ca = '%[1]s/%s'`, dir, tc.ca)
		if got := closed.RefuseAllClients(componenttest.LoadFile(t, text, nil), false); got != tc.want {
			t.Errorf("%s with %s: got %t", tc.rule, tc.ca, got)
		}
	}
}

func TestClosedPortsThatKeepOutAllClients(t *testing.T) {
	t.Parallel()
	const (
		web, toHTTPS = "{path='/', farm='web'}", "redirect = 'https'\n"
		withoutKey   = "[[listen]]\naddress = ':1'\ncertificates = [{ cert = '{dir}/missing' }]\n"
		inUse        = "[[listen]]\naddress = ':2'\n"
	)
	for text, want := range map[string]bool{
		componenttest.WithRoutes(web) + toHTTPS + withoutKey:                       true,
		componenttest.WithRoutes(web) + "clients = false\n" + withoutKey:           true,
		componenttest.WithRoutes(web+", {host='a.test', farm='web'}") + withoutKey: false,
		componenttest.WithRoutes("{farm='web', redirect='https'}") + withoutKey:    true,
		componenttest.WithRoutes("{farm='web', listen=1}") + withoutKey:            true,
		componenttest.WithRoutes(web) + "clients = false\n" + inUse:                true,
		componenttest.WithRoutes(web) + inUse:                                      false,
	} {
		if got := new(ClosedRoutes).RefuseAllClients(componenttest.LoadFile(t, text, nil), false, "[::]:2"); got != want {
			t.Errorf("got %t for:\n%s", got, text)
		}
	}
}
