package config

import (
	"strings"
	"testing"
)

func TestHTTP3Setting(t *testing.T) {
	const listen, certificates = "cluster = 'web'\n[[listen]]\nhttp3 = true\n", "certificates = [{ cert = '/c/good.pem', key = '/c/good.key' }]\n"
	env := withCertFiles(t, hostEnv("10.58.4.1/24"))
	if c := mustParse(t, listen+"address = ':443'\n"+certificates, env); !c.Listen[0].HTTP3 {
		t.Errorf("the listener is %+v", c.Listen[0])
	}
	for _, tc := range []struct{ text, want string }{
		{"address = ':80'\n", "applies only to a TLS listener"},
		{"address = 'unix:/run/a.sock'\n" + certificates, "Unix socket"},
		{"address = ':443'\nproxy_protocol = ['10.0.0.0/8']\n" + certificates, "cannot be combined with proxy_protocol"},
		{"address = ':4445'\n" + certificates + "[gossip]\nsend = ['239.255.221.20:4445,1']\n", "conflicts with gossip.send"},
	} {
		if got := parseErrors(t, listen+tc.text, env); len(got) == 0 || !strings.HasPrefix(got[0], "3: listen.http3") || !strings.Contains(got[0], tc.want) {
			t.Errorf("%s\ngot %q, want %q", tc.text, got, tc.want)
		}
	}
}
