package convert

import "testing"

func TestUploadsKeepTheStreamingAndLimitsOfTheSource(t *testing.T) {
	const limited, pass = "is limited to 1GiB", "ProxyPass / http://10.0.0.1/\n"
	checkConversions(t, []conversionCase{
		{haproxyListenConfig(""), "buffer = false", limited},
		{pass + "LimitRequestBody 0", "buffer = false", limited},
		{pass + "SetEnv proxy-sendcl 1", `buffer = "request"`, "NOT CONVERTED"},
		{pass + "SetEnvIf Transfer-Encoding chunked proxy-sendcl=1", `buffer = "request"`, limited},
		{pass + "SetEnv proxy-sendcl\nLimitRequestBody 2000000000", `buffer = "request"...` + limited, "NOT CONVERTED"},
		{"DocumentRoot /www\nLimitRequestBody 0", limited, "buffer = \""},
		{nginxProxyConfig("client_max_body_size 0;"), "max_body = 0..." + limited, "NOT CONVERTED"},
		{nginxProxyConfig("client_max_body_size 1025M;"), limited, "NOT CONVERTED"},
		{nginxProxyConfig("client_max_body_size 1g;"), `max_body = "1GiB"`, limited},
		{nginxProxyConfig("client_max_body_size 0; proxy_request_buffering off;"), "buffer = false", limited},
		{nginxServerBlock("client_max_body_size 2g; root /www;"), limited, "NOT CONVERTED"},
	})
}
