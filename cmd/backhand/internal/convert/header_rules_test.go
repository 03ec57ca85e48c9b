package convert

import "testing"

func TestHeaderRuleConversion(t *testing.T) {
	const lost = "NOT CONVERTED"
	request := func(rule string) string { return haproxyListenConfig("http-request " + rule) }
	checkConversions(t, []conversionCase{
		{request("del-header A unless { src 10.0.0.9 }"), `!(client in ["10.0.0.9"])..."A" = ""..."A" = "{header.A}"`, lost},
		{request("del-header A if { nbsrv(a) 1 }"), `"A" = ""...always removed`, "when ="},
		{request("set-header A b if { nbsrv(a) 1 }"), `"A" = ""...always removed`, "when ="},
		{request("set-header X-A b\nhttp-request del-header x- -m beg"), `"x-*" = ""`, `"X-A" =`},
		{request("del-header ^X-A.* -m reg"), `"X-A*" = ""`, lost},
		{request("del-header user -m end"), "CLOSED", "farm ="},
		{request("del-header X- -m beg\nhttp-request deny unless { hdr(X-A) b }"), "CLOSED", "farm ="},
		{request("del-header A\nhttp-request set-header B %[hdr(A)]"), `"B" = ""`, "{header.A}"},
		{request("del-header X-Forwarded-For\noption forwardfor"), `"+X-Forwarded-For" = ["{client}"]`, lost},
		{request(`replace-header A ^b(.*) c\1`), `regex = "^.*?(?:^b(.*)).*$", replace = "c{value.1}"`, lost},
		{request("set-header Client-Cert :%[ssl_c_der,base64]:"), `= "{client_cert}"`, lost},
		{request("set-header A %[ssl_c_der,base64]"), `"{client_cert}",...regex = ":"`, lost},
		{haproxyListenConfig("reqidel ^A:.*"), `"A" = ""`, lost},
		{apacheProxyConfig("RequestHeader edit Destination ^https: http: early"), `regex = "^https:", replace = "http:"`, lost},
		{apacheProxyConfig("Header always edit A (b) $1c"), `replace = "{value.1}c{value.rest}"`, lost},
		{apacheProxyConfig("Header edit* A b c"), `regex = "b", replace = "c"`, lost},
		{apacheProxyConfig("RequestHeader unset A env=!b"), `"A" = ""...always removed`, "CLOSED"},
		{apacheProxyConfig("<If \"true\">\nRequestHeader unset A\n</If>"), `"A" = ""...always removed`, "CLOSED"},
		{nginxProxyConfig("proxy_redirect http://localhost:81/ /;"), `regex = "^http://localhost:81/"...rewrite_location = false`, lost},
		{nginxProxyConfig("proxy_redirect ~*^http://a(/.*) https://$host$1;"), `replace = "https://{host}{value.1}"`, lost},
		{nginxProxyConfig("more_clear_input_headers 'X-A-*';"), `request_headers."X-A-*" = ""`, lost},
		{nginxProxyConfig("proxy_set_header A $ssl_client_escaped_cert;"), `"A" = ""...use {client_cert}`, "CLOSED"},
	})
}
