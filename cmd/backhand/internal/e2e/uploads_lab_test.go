//go:build long && linux

package e2e

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/proxy"
	"backhand/status"
)

// uploadLab is a front and a member with default settings, except that /streamed is not buffered.
type uploadLab struct {
	*labCluster
	member *lab.Host
}

func newUploadLab(t *testing.T, programs ...string) uploadLab {
	lab.Need(t, append(programs, "root", "ip", "nft")...)
	c := newHeartbeatLab(t, 1)
	return uploadLab{c, c.members[0]}
}

// startAgents waits for a server at 127.0.0.1:8080 of the member, and puts the agents before it.
func (c uploadLab) startAgents(t *testing.T) {
	lab.Eventually(t, time.Minute, func() error {
		conn, err := c.member.Dial(t.Context(), "tcp", "127.0.0.1:8080")
		if err != nil {
			return err
		}
		return conn.Close()
	})
	c.start(t, c.member, "run", readExampleFrom(t, "web.toml", "[[serve]]"))
	c.start(t, c.front, "run", readExampleFrom(t, "balancer.toml", "[[route]]")+
		"[[route]]\npath = '/streamed'\nbuffer = false\n[status]\nallow = ['10.58.4.0/24']\n")
	c.waitFor(t, map[string]status.State{c.member.Name: status.Up})
}

// runClient runs a program on the visitor's host and returns its output.
func (c uploadLab) runClient(t *testing.T, input []byte, name string, args ...string) string {
	t.Helper()
	cmd := c.visitor.Command(t.Context(), name, args...)
	cmd.Stdin, cmd.Env = bytes.NewReader(input), []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (c uploadLab) writeFile(t *testing.T, name, text string) string {
	name = filepath.Join(c.dir, name)
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// writeLargeArchive writes a tar file that cannot be compressed, and exceeds the buffer's limit.
func writeLargeArchive(t *testing.T, name string) {
	const size = proxy.DefaultBufferMax + 32<<20
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := tar.NewWriter(f)
	_ = w.WriteHeader(&tar.Header{Name: "data", Size: size}) // Close reports any error
	_, _ = io.CopyN(w, rand.Reader, size)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
}

const apacheModules = "/usr/lib/apache2/modules/"

const digestInDjango = `import hashlib, django.conf, django.core.wsgi, django.http, django.urls
django.conf.settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
urlpatterns = [django.urls.re_path("", lambda r: django.http.HttpResponse(hashlib.sha256(r.read()).hexdigest()))]
application = django.core.wsgi.get_wsgi_application()
`

func TestChunkedUploadIsWholeAtRealServers(t *testing.T) {
	startPHP := func(t *testing.T, c uploadLab, config string) {
		agenttest.StartApache(t, c.member, agenttest.Site{
			Pages:  map[string]string{"digest.php": `<?php echo hash("sha256", file_get_contents("php://input"));`},
			Config: "FallbackResource /digest.php\n" + config,
		})
	}
	for name, start := range map[string]func(*testing.T, uploadLab){
		"Django": func(t *testing.T, c uploadLab) {
			c.writeFile(t, "app.py", digestInDjango)
			c.member.Start(t, "gunicorn", "--bind", "127.0.0.1:8080", "--chdir", c.dir, "app")
		},
		"mod_php": func(t *testing.T, c uploadLab) { startPHP(t, c, "") },
		"php-fpm": func(t *testing.T, c uploadLab) {
			h := &phpHost{Host: c.member, fpmConfig: c.writeFile(t, "fpm.conf", "[global]\nerror_log = /dev/stderr\n"+
				"[www]\nuser = www-data\nlisten = 127.0.0.1:9000\npm = static\npm.max_children = 2\n")}
			h.startFPM(t)
			startPHP(t, c, "LoadModule proxy_module "+apacheModules+"mod_proxy.so\n"+
				"LoadModule proxy_fcgi_module "+apacheModules+"mod_proxy_fcgi.so\n"+
				"<Files digest.php>\nSetHandler proxy:fcgi://127.0.0.1:9000\n</Files>\n")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newUploadLab(t, "curl", "gunicorn", "django", "apache2", "php", "php-fpm")
			start(t, c)
			c.startAgents(t)
			body := bytes.Repeat([]byte(rand.Text()), 200_000)
			digest := func(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }
			send := func(method, path string, header ...string) string { // with Expect: 100-continue
				args := []string{"-sS", "-m", "60", "-T", "-", "-X", method, c.url(path)}
				for _, line := range header {
					args = append(args, "-H", line)
				}
				return c.runClient(t, body, "curl", args...)
			}
			for what, got := range map[string]string{
				"plain":    send("PUT", "/file"),
				"git":      send("POST", "/git-receive-pack", "Content-Type: application/x-git-receive-pack-request"),
				"registry": send("PATCH", "/v2/app/blobs/uploads/1"),
				"tus":      send("PATCH", "/file", "Tus-Resumable: 1.0.0", "Upload-Offset: 0"),
				"draft":    send("POST", "/file", "Upload-Complete: ?1"),
			} {
				// After a pause of a busy machine, the response is for the last part of a tus upload.
				if got != digest(body) && (what != "tus" || got == digest(nil) || len(got) != len(digest(nil))) {
					t.Errorf("%s: got %.200q, want %q", what, got, digest(body))
				}
			}
			if got := send("PUT", "/streamed"); name == "Django" && got != digest(nil) {
				t.Errorf("Django reads a chunked body, and so proves nothing here: %.200q", got)
			}
		})
	}
}

func TestUploadResumesAtTusd(t *testing.T) {
	c := newUploadLab(t, "tusd")
	c.member.Start(t, "tusd", "-host", "127.0.0.1", "-upload-dir", c.dir+"/files", "-enable-experimental-protocol")
	c.startAgents(t)
	const size, cut = 40 << 20, 20 << 20
	body := make([]byte, size)
	_, _ = rand.Read(body)
	client := &http.Client{Transport: &http.Transport{DialContext: c.visitor.Dial, DisableKeepAlives: true}, Timeout: time.Minute}
	for name, headers := range map[string]struct{ create, append http.Header }{
		"tus": {
			http.Header{"Tus-Resumable": {"1.0.0"}, "Upload-Length": {strconv.Itoa(size)}},
			http.Header{"Tus-Resumable": {"1.0.0"}, "Content-Type": {"application/offset+octet-stream"}},
		},
		"draft": {
			http.Header{"Upload-Draft-Interop-Version": {"6"}, "Upload-Complete": {"?0"}},
			http.Header{"Upload-Draft-Interop-Version": {"6"}, "Upload-Complete": {"?1"}, "Content-Type": {"application/partial-upload"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			send := func(method, url string, header http.Header, body io.Reader) http.Header {
				t.Helper()
				req, _ := http.NewRequestWithContext(t.Context(), method, url, body)
				req.Header = header
				res, err := client.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				defer res.Body.Close()
				text, _ := io.ReadAll(res.Body)
				if res.StatusCode/100 != 2 {
					t.Fatalf("%s: %s: %s", method, res.Status, text)
				}
				return res.Header
			}
			url := c.url("/files/" + path.Base(send("POST", c.url("/files/"), headers.create, nil).Get("Location")))

			// The first connection goes silent, as that of a phone which has left its network.
			conn, err := c.visitor.Dial(t.Context(), "tcp", c.front.Addr.String()+":80")
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			fmt.Fprintf(conn, "PATCH %s HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\nUpload-Offset: 0\r\n", url)
			_ = headers.append.Write(conn)
			fmt.Fprintf(conn, "\r\n%x\r\n%s\r\n", cut, body[:cut])
			lab.Eventually(t, 20*time.Second, func() error {
				if info, err := os.Stat(c.dir + "/files/" + path.Base(url)); err != nil || info.Size() < cut-64<<10 {
					return fmt.Errorf("the server lacks what was sent: %+v, %v", info, err)
				}
				return nil
			})

			offset := send("HEAD", url, headers.create, nil).Get("Upload-Offset")
			kept, _ := strconv.Atoi(offset)
			headers.append.Set("Upload-Offset", offset)
			send("PATCH", url, headers.append, io.MultiReader(bytes.NewReader(body[kept:]))) // hides the length
			if got, err := bodyOK(client.Get(url)); err != nil || got != string(body) || kept < cut-64<<10 {
				t.Errorf("resumed at %d, the file differs and has %d bytes: %v", kept, len(got), err)
			}
		})
	}
}

func TestLargeGitPushArrives(t *testing.T) {
	c := newUploadLab(t, "apache2", "php")
	root, err := os.MkdirTemp("", "backhand-git-") // Apache cannot enter the parent of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(root)
	c.runClient(t, nil, "sh", "-ec", `git init -q --bare "$0/app.git"; git -C "$0/app.git" config http.receivepack true
		git -C "$0/app.git" config core.compression 0; chown -R www-data "$0"`, root)
	agenttest.StartApache(t, c.member, agenttest.Site{Config: "LoadModule cgi_module " + apacheModules + "mod_cgi.so\n" +
		"LoadModule alias_module " + apacheModules + "mod_alias.so\nLimitRequestBody 0\nSetEnv GIT_HTTP_EXPORT_ALL\n" +
		"SetEnv GIT_PROJECT_ROOT " + root + "\nScriptAlias /git/ /usr/lib/git-core/git-http-backend/\n"})
	c.startAgents(t)
	work := t.TempDir()
	git := func(args ...string) string {
		return c.runClient(t, nil, "git", append([]string{
			"-C", work, "-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "core.compression=0",
		}, args...)...)
	}
	git("init")
	writeLargeArchive(t, work+"/large.tar")
	git("add", ".")
	git("commit", "-m", "add a large file")
	git("push", c.url("/git/app.git"), "HEAD:refs/heads/main")
	if got, want := git("ls-remote", c.url("/git/app.git"), "main"), git("rev-parse", "HEAD"); !strings.HasPrefix(got, want) {
		t.Errorf("the server has %q, want %s", got, want)
	}
}

func TestLargeImageArrives(t *testing.T) {
	c := newUploadLab(t, "docker-registry", "skopeo")
	c.member.Start(t, "docker-registry", "serve", c.writeFile(t, "registry.yml",
		"version: 0.1\nhttp: {addr: '127.0.0.1:8080'}\nstorage: {filesystem: {rootdirectory: '"+c.dir+"/registry'}}\n"))
	c.startAgents(t)
	writeLargeArchive(t, c.dir+"/layer.tar")
	image := "docker://" + c.front.Addr.String() + ":80/app:1"
	// skopeo compresses the layer as it sends it, and the registry verifies the digest.
	c.runClient(t, nil, "skopeo", "--insecure-policy", "copy", "--dest-tls-verify=false", "tarball:"+c.dir+"/layer.tar", image)
	text := c.runClient(t, nil, "skopeo", "inspect", "--tls-verify=false", "--raw", image)
	var manifest struct{ Layers [1]struct{ Size int64 } }
	if err := json.Unmarshal([]byte(text), &manifest); err != nil || manifest.Layers[0].Size <= proxy.DefaultBufferMax {
		t.Errorf("the manifest is %s: %v", text, err)
	}
}
