package convert

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
)

func TestFixedResponseBodies(t *testing.T) {
	checkConversions(t, []conversionCase{
		{nginxServerBlock(`location = /robots.txt { default_type a/b; return 200 "a\n\\n"; }`), `body = "a\n\\n"...content_type = "text/plain"`, "DIFFERENCE"},
		{nginxServerBlock(`location = /a.txt { types {} default_type a/b; return 200 x; }`), `content_type = "a/b"`, "DIFFERENCE"},
		{nginxServerBlock(`location / { return 200 "$remote_addr"; }`), "answer = 200...must be literal", "body ="},
		{nginxServerBlock(`location / { return 204 "a"; }`), "answer = 204", "body ="},
		{nginxServerBlock("location / { return 200 \"\xff\"; }"), "must be literal", "body ="},
		{haproxyListenConfig(`http-request return content-type a/b string '${A}\n'`), `body = '$${A}\n'...content_type = "a/b"`, "DIFFERENCE"},
		{haproxyListenConfig(`http-request return content-type a/b string "${A}"`), "only responds with status 200", "body ="},
		{haproxyListenConfig(`http-request return content-type a/b lf-string %[src]`), "only responds with status 200", "body ="},
		{haproxyListenConfig(`http-request return content-type a/b file /a`), "only responds with status 200", "body ="},
		{"Listen 80\nRedirect 410 /\nErrorDocument 410 \"%{REQUEST_URI} is gone\"", "NOT CONVERTED", "body ="},
		{"Listen 80\nRedirect 410 /\nErrorDocument 410 gone\nErrorDocument 410 default", "answer = 410", "body ="},
	})
}

func TestStrictSNIAndHTTP3(t *testing.T) {
	const (
		reject = "listen 443 ssl; ssl_reject_handshake on;"
		site   = "server_name a.test; ssl_certificate /c; ssl_certificate_key /k; location / { proxy_pass http://10.0.0.1; }"
	)
	checkConversions(t, []conversionCase{
		{nginxServerBlock(reject) + nginxServerBlock("listen 443;"+site), `strict_sni = true...cert = "/c"...farm =`, "www.pem"},
		{nginxServerBlock(reject), "www.pem...no certificate was found", "farm ="},
		{nginxServerBlock("listen 443 ssl;"+site) + nginxServerBlock(reject+"server_name b.test;"), "CLOSED WITH 403", "strict_sni = "},
		{nginxServerBlock(reject+"server_name b.test;") + nginxServerBlock("listen 443;"+site), "strict_sni = true...CLOSED WITH 403", "www.pem"},
		{
			"ssl_reject_handshake on;\n" + nginxServerBlock("listen 443 ssl;") + nginxServerBlock("listen 443; ssl_reject_handshake off;"+site),
			"strict_sni = true...farm =", "CLOSED",
		},
		{nginxServerBlock("listen 443 quic reuseport; listen [::]:443 quic; listen 443 ssl; http3 on;" + site), "http3 = true", "NOT CONVERTED"},
		{nginxServerBlock(`listen 443 quic; listen 443 ssl; add_header Alt-Svc 'h3=":443"';` + site), "http3 sends Alt-Svc", "+Alt-Svc"},
		{nginxServerBlock("listen 443 quic; listen 443 ssl; http3 off;" + site), "http3 is off", "http3 = "},
		{
			nginxServerBlock("listen 443 quic; listen 443 ssl proxy_protocol; set_real_ip_from 10.0.0.2;" + site),
			"cannot be combined with proxy_protocol", "http3 = ",
		},
		{nginxServerBlock("listen 8443 quic; listen 443 ssl;" + site), "needs a TLS listener", "http3 = "},
		{nginxServerBlock("listen 80 quic; listen 80;" + site), "needs a TLS listener", "http3 = "},
		{haproxyListenConfig("bind quic4@:443 ssl crt /c alpn h3\nbind :443 ssl crt /c strict-sni"), "strict_sni = true...http3 = true", "NOT CONVERTED"},
		{haproxyListenConfig("bind quic6@:::443 ssl crt /c alpn h3"), "needs a TLS listener", ":443\""},
		{"global\nssl-default-bind-options strict-sni\n" + haproxyListenConfig("bind :443 ssl crt /c"), "strict_sni = true", "NOT CONVERTED"},
	})
}

// ownResponseSources holds configurations in which the server sends responses of its own. {dir}
// stands for a directory with the files cert.pem, 404.html and 404.http.
var ownResponseSources = map[string]string{
	"nginx": `daemon off; pid nginx.pid; user root; events {}
http {
	access_log off;
	types { text/plain txt; # a comment
		text/html html; }
	default_type application/octet-stream;
	server { listen 443 ssl default_server; ssl_reject_handshake on; }
	server {
		listen 80; listen 443 ssl; server_name example.com;
		ssl_certificate {dir}/cert.pem; ssl_certificate_key {dir}/cert.pem;
		error_page 404 /404.html; proxy_intercept_errors on;
		location = /404.html { root {dir}; internal; }
		location = /robots.txt { charset utf-8; return 200 "User-agent: *\n\tDisallow: \"\\n\"\n"; }
		location /matrix { default_type application/json; add_header Access-Control-Allow-Origin *; return 200 '{"a": "{host}"}'; }
		location = /gone { add_header Content-Type text/html always; return 410 "first"; }
		location ~ ^/go { default_type text/plain; return 410 "second"; }
		location / { proxy_pass http://127.0.0.1:9001; }
	}
}`,
	"haproxy": `listen a
	mode http
	bind :80
	bind :443 ssl crt {dir}/cert.pem strict-sni
	http-request return status 200 content-type text/plain string "User-agent: *\n\tDisallow: \"\\n\"\n" if { path /robots.txt }
	http-request return content-type application/json string '{"a": "\n"}' hdr Access-Control-Allow-Origin * if { path /matrix }
	http-request deny deny_status 410 content-type text/html string first\ one if { path /gone }
	http-request return status 410 content-type text/plain lf-string second if { path_beg /go }
	http-response return status 404 errorfile {dir}/404.http if { status 404 }
	server s 127.0.0.1:9001
`,
	"apache": `Listen 80
ServerName example.com
PidFile {dir}/pid
ErrorLog /dev/null
DocumentRoot {dir}
ErrorDocument 200 "User-agent: *"
ErrorDocument 403 /404.html
ErrorDocument 404 /404.html
ErrorDocument 410 "It is gone"
ProxyErrorOverride On 404
ProxyPass /status http://127.0.0.1:9001/status
Redirect 200 /robots.txt
Redirect 200 /matrix
Redirect 410 /gone
Redirect 410 /good
`,
}

// The agent must send the same fixed responses and error pages as the server whose configuration
// was converted. That server runs on host 1, and the agent on host 2.
func TestOwnResponsesMatchOriginalServers(t *testing.T) {
	lab.Need(t, "root", "ip", "nft", "nginx", "haproxy", "apache2")
	agent, l := agenttest.BuildAgent(t), lab.New(t, 3)
	for i := 1; i <= 2; i++ {
		ln, err := l.Host(i).Listen(t.Context(), "tcp", "127.0.0.1:9001")
		if err != nil {
			t.Fatal(err)
		}
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			status, _ := strconv.Atoi(path.Base(r.URL.Path))
			w.WriteHeader(max(status, 200))
			fmt.Fprint(w, "member")
		})}
		go s.Serve(ln)
		t.Cleanup(func() { s.Close() })
	}
	for program, text := range ownResponseSources {
		t.Run(program, func(t *testing.T) {
			dir := writeOwnResponseFiles(t)
			text = strings.ReplaceAll(text, "{dir}", dir)
			result, err := Convert(dir+"/source", []byte(text), Options{Format: program})
			if err != nil {
				t.Fatal(err)
			}
			write(t, dir+"/source", text)
			write(t, dir+"/backhand.toml", result.TOML+"[node]\nstate_dir = "+tomlString(t.TempDir()))
			command := programCommand(program, dir)
			for _, p := range []*lab.Process{
				l.Host(1).Start(t, command[0], append(command[1:], dir+"/source")...),
				l.Host(2).Start(t, agent, "run", "--config", dir+"/backhand.toml"),
			} {
				defer func() { _ = p.Signal(syscall.SIGKILL); <-p.Done() }()
			}
			client := l.Host(3).HTTPClient(t)
			waitForResponse(t, client, "10.58.4.1", "/status/200", "200")
			waitForResponse(t, client, "10.58.4.2", "/status/200", "200")
			for target := range strings.FieldsSeq("/robots.txt /matrix /gone /good /status/403 /status/404 /status/500") {
				want, got := describeResponse(client, "10.58.4.1", target), describeResponse(client, "10.58.4.2", target)
				if got != want {
					t.Errorf("%s: got %q, want %q", target, got, want)
				}
			}
			for name, isKnown := range map[string]bool{"example.com": true, "other.test": false, "": false} {
				for _, address := range []string{"10.58.4.1:443", "10.58.4.2:443"} {
					if program == "apache" {
						continue
					}
					conn, err := l.Host(3).Dial(t.Context(), "tcp", address)
					if err != nil {
						t.Fatal(err)
					}
					_ = conn.SetDeadline(time.Now().Add(time.Minute))
					err = tls.Client(conn, &tls.Config{ServerName: name, InsecureSkipVerify: true}).Handshake()
					conn.Close()
					if (err == nil) != isKnown {
						t.Errorf("the handshake with %s for %q returns %v", address, name, err)
					}
				}
			}
			if t.Failed() {
				t.Log(result.TOML)
			}
		})
	}
}

// writeOwnResponseFiles writes the files that ownResponseSources needs, and returns their
// directory, which Apache's user can read.
func writeOwnResponseFiles(t *testing.T) string {
	s := httptest.NewTLSServer(nil) // it has a certificate for example.com
	s.Close()
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	write(t, dir+"/cert.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))+
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	write(t, dir+"/404.html", "page")
	write(t, dir+"/404.http", "HTTP/1.1 404 Not Found\r\nContent-Length: 4\r\n\r\npage")
	for _, name := range []string{path.Dir(dir), dir, dir + "/404.html"} {
		if err := os.Chmod(name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// describeResponse requests the target and returns the response's status and body. It includes the
// headers unless the response is an error page.
func describeResponse(client *http.Client, address, target string) string {
	res, err := client.Get("http://" + address + target)
	if err != nil {
		return address + ": " + err.Error()
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	text := fmt.Sprint(res.StatusCode, " ", string(body))
	if types := res.Header["Content-Type"]; types != nil && string(body) != "page" {
		text += " " + types[len(types)-1] + " " + res.Header.Get("Access-Control-Allow-Origin")
	}
	return text
}
