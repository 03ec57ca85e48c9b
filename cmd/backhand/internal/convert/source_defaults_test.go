package convert

import "testing"

func TestWeightedLeastConnKeepsWeightsWithDefaultChain(t *testing.T) {
	const want = `10.0.0.2:80", weight = 3 }...10.0.0.3:80", weight = 1 }`
	checkConversions(t, []conversionCase{
		{haproxyListenConfig("balance leastconn\nserver t 10.0.0.2:80 weight 3\nserver u 10.0.0.3:80 weight 1"), want, "chain ="},
		{haproxyListenConfig("balance leastconn\ndefault-server weight 3 maxconn 4\nserver t 10.0.0.2:80\nserver u 10.0.0.3:80 weight 1"), want, "chain ="},
		{"upstream u { least_conn; server 10.0.0.2 weight=3; server 10.0.0.3 weight=1; }\n" +
			nginxServerBlock("location / { proxy_pass http://u; }"), want, "chain ="},
	})
}

func TestDefaultsOfTheSourceAreKept(t *testing.T) {
	const lost = "NOT CONVERTED"
	server := func(rest string) string { return "listen a\nmode http\nbind :80\nserver s 10.0.0.1:80 " + rest }
	checkConversions(t, []conversionCase{
		{server("maxconn 4\ntimeout connect 5s"), `connections = 4...queue = "5s"`, lost},
		{server("maxconn 4\ntimeout connect 5s\ntimeout queue 1h"), `queue = "600s"...nearest valid`, lost},
		{server("maxconn 4"), `queue = "600s"...response_head = "86400s"`, lost},
		{server("maxconn 0\nmaxconn 4"), "clients are not limited", "connections ="},
		{server("\nserver t 10.0.0.2:80 backup maxconn 2\ntimeout queue 9000"), `name = "a-backup"...queue = "9s"`, lost},
		{server("\nserver t 10.0.0.2:80 backup\nserver u 10.0.0.3:80 backup"), `forward_down = "a-backup-backup"`, lost},
		{server("\noption allbackups\nserver t 10.0.0.2:80 backup\nserver u 10.0.0.3:80 backup"), `"a-backup-u"`, "backup-backup"},
		{server("\ntimeout client 1d\ntimeout server 2h"), `client_head = "3600s"...tunnel_idle = "7200s"...response_idle = "7200s"`, lost},
		{server("check"), `check_interval = "2s"...rise = 2...fall = 3`, "check_timeout"},
		{server("check inter 30s"), `check_timeout = "30s"`, lost},
		{server("check inter 500\ntimeout check 5s"), `check_interval = "0.5s"...check_timeout = "5s"`, lost},
		{server("check\noption httpchk /up"), "GET instead of OPTIONS", lost},
		{"defaults\noption httpchk GET /up\n" + server("check\nno option httpchk"), `check = "tcp"`, lost},
		{server("check port 81\nserver t 10.0.0.2:81 check"), "check_port = 81", lost},
		{server("check\noption httpchk GET /\nhttp-check connect port 81"), "check_port = 81", lost},
		{server("check port 81\nserver t 10.0.0.2:80 check port 82\noption httpchk"), `check = "tcp"...one check_port`, "check_port ="},
		{server("ssl check port 81\noption httpchk"), `check = "tcp"...one check_port`, "check_port ="},
		{server("ssl check check-ssl port 81"), "check_port = 81", lost},
		{"http {" + nginxProxyConfig("proxy_read_timeout 1d;") + "}", `max_body = "1MiB"...tunnel_idle = "86400s"`, lost},
		{"upstream u { server 10.0.0.2 max_conns=5; }\n" + nginxServerBlock("location / { proxy_pass http://u; }"), "connections = 5", lost},
		{nginxProxyConfig(""), "farm = ", "max_body"},
		{"<Proxy balancer://b>\nBalancerMember http://10.0.0.1 hcmethod=GET\n</Proxy>\nProxyPass / balancer://b/", `check_interval = "30s"...fall = 1`, lost},
	})
}
