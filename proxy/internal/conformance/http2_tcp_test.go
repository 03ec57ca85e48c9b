//go:build long

package conformance

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"backhand/gossip/gossiptest/lab"
	"backhand/proxy"
)

// respondWithHash responds with the request's query and the hash of its body. If the request
// has an X-Sum trailer, the response includes that too.
func respondWithHash(w http.ResponseWriter, r *http.Request) {
	sum := sha256.New()
	_, _ = io.Copy(sum, r.Body)
	fmt.Fprintf(w, "%s %x%s", r.URL.RawQuery, sum.Sum(nil), r.Trailer.Get("X-Sum"))
}

// A stalled upload must not block other requests on the same HTTP/2 connection. The member starts
// to read the upload only after half of the small POSTs have been answered.
func TestHTTP2UploadBesideSmallRequests(t *testing.T) {
	begun, goOn := make(chan struct{}), make(chan struct{})
	serverTLS, clientTLS := testTLS(t)
	front := startOneAgent(t, startHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "upload" {
			close(begun)
			<-goOn
		}
		respondWithHash(w, r)
	})), proxy.ServerConfig{TLS: serverTLS})
	conn, err := (&http.Transport{TLSClientConfig: clientTLS, ForceAttemptHTTP2: true}).NewClientConn(t.Context(), "https", front)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	post := func(query string, body []byte) {
		res, err := (&http.Client{Transport: conn, Timeout: time.Minute}).Post("https://example.com/?"+query, "", bytes.NewReader(body))
		if err != nil {
			t.Error(err)
			return
		}
		defer res.Body.Close()
		if got, err := io.ReadAll(res.Body); string(got) != fmt.Sprintf("%s %x", query, sha256.Sum256(body)) || res.ProtoMajor != 2 {
			t.Errorf("%s got %q in %s, %v", query, got, res.Proto, err)
		}
	}
	data := make([]byte, 10<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	var upload, small sync.WaitGroup
	upload.Go(func() { post("upload", data) })
	<-begun
	for i := range 100 {
		if i == 50 {
			small.Wait()
			close(goOn)
		}
		small.Go(func() { post(fmt.Sprint(i), data[i:100*i]) })
	}
	small.Wait()
	upload.Wait()
}

// nextStreamFrame reads until the next HEADERS, DATA or RST_STREAM frame, and describes that
// frame as text.
func (c *specConn) nextStreamFrame() string {
	for {
		f, err := c.ReadFrame()
		switch f := f.(type) {
		case nil:
			return err.Error()
		case *http2.MetaHeadersFrame:
			said := f.PseudoValue("status")
			for _, field := range f.Fields {
				if strings.HasPrefix(field.Name, "sec-") || field.Name == "upgrade" {
					said += " " + field.Name
				}
			}
			return said
		case *http2.DataFrame:
			return fmt.Sprintf("%s, ends: %v", f.Data(), f.StreamEnded())
		case *http2.RSTStreamFrame:
			return "RST " + f.ErrCode.String()
		}
	}
}

func TestWebSocketOverHTTP2(t *testing.T) {
	ended := make(chan bool, 10)
	server := startHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/page":
			return
		case "/closed":
			w.WriteHeader(http.StatusForbidden)
			return
		case "/other-key":
			r.Header.Set("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
		}
		ws, err := (&websocket.Upgrader{Subprotocols: []string{"chat"}}).Upgrade(w, r, nil)
		if err != nil {
			t.Error(err)
			return
		}
		defer ws.Close()
		if kind, text, err := ws.ReadMessage(); err == nil {
			_ = ws.WriteMessage(kind, text)
			_, _, _ = ws.ReadMessage()
			ended <- true
		}
	}))
	for name, way := range topologies {
		t.Run(name, func(t *testing.T) {
			c := dialSpec(t, way(t, server, proxy.ServerConfig{})).handshake()
			open := func(id uint32, path string) {
				c.headers(id, false, ":method", "CONNECT", ":protocol", "websocket", ":scheme", "http", ":path", path, ":authority", "a",
					"sec-websocket-version", "13", "sec-websocket-protocol", "chat")
			}
			wants := func(want string) {
				t.Helper()
				if got := c.nextStreamFrame(); got != want {
					t.Fatalf("got %q, want %q", got, want)
				}
			}
			for _, id := range []uint32{1, 3} {
				open(id, "/")
				_ = c.WriteData(id, false, []byte("\x81\x82\x00\x00\x00\x00hi")) // held back until the member has switched protocols
				wants("200 sec-websocket-protocol")
				wants("\x81\x02hi, ends: false")
			}
			_ = c.WriteRSTStream(1, http2.ErrCodeCancel)
			<-ended
			_ = c.WriteData(3, true, nil)
			<-ended
			wants(", ends: true")
			for i, tc := range [][2]string{{"/page", "502"}, {"/other-key", "502"}, {"/closed", "403"}} {
				open(uint32(5+2*i), tc[0])
				if got := c.outcome(); got != tc[1] {
					t.Errorf("%s got %s", tc[0], got)
				}
				wants("RST NO_ERROR")
			}
		})
	}
}

func TestConnAuthFallsBackToHTTP1(t *testing.T) {
	serverTLS, clientTLS := testTLS(t)
	clientTLS.NextProtos = []string{"h2"}
	c := dialSpec(t, startOneAgent(t, startHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if offers := r.Header.Get("Offer"); offers != "" {
			w.Header()["Www-Authenticate"] = strings.Split(offers, "|")
			w.WriteHeader(http.StatusUnauthorized)
		}
	})), proxy.ServerConfig{TLS: serverTLS}))
	c.nc = tls.Client(c.nc, clientTLS)
	c.Framer = http2.NewFramer(c.nc, c.nc)
	c.handshake().ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	const led = "RST HTTP_1_1_REQUIRED"
	for i, tc := range []struct{ client, server, want string }{
		{"", "NTLM", led},
		{"", "Negotiate|NTLM", led},
		{"", "Negotiate, NTLM", led},
		{"NTLM TlRM", "NTLM TlRM", led},
		{"Negotiate TlRM", "Negotiate TlRM", led},
		{"", `NTLM|Basic realm="a"`, "401"},
		{"", "Negotiate", "401"},
		{"Negotiate YII=", "", "200"},
	} {
		c.headers(uint32(2*i+1), true, specGet("authorization", tc.client, "offer", tc.server)...)
		if got := c.outcome(); got != tc.want {
			t.Errorf("the client says %q, and the server %q: %s, want %s", tc.client, tc.server, got, tc.want)
		}
	}
}

// pythonClient is a script that uploads bodies with trailers on three streams, using small
// flow-control windows and no HPACK dynamic table. Python's h2 library rejects any unexpected
// frame.
const pythonClient = `
import hashlib, socket, sys, h2.connection, h2.events
host, port = sys.argv[1].split(":")
s, c = socket.create_connection((host, int(port)), 60), h2.connection.H2Connection()
c.initiate_connection()
c.update_settings({1: 0, 4: 10})
body, left, got, ended = bytes(range(256)) * 1000, {}, {}, 0
for n in 1, 3, 5:
    c.send_headers(n, [(":method", "PUT"), (":scheme", "http"), (":authority", "a"), (":path", f"/?{n}"), ("trailer", "x-sum"), ("content-length", str(len(body)))])
    left[n], got[n] = body, b""
while ended < 3:
    for n in left:
        while left[n] and (size := min(c.local_flow_control_window(n), 10000)):
            c.send_data(n, left[n][:size])
            left[n] = left[n][size:]
            if not left[n]:
                c.send_headers(n, [("x-sum", "!")], end_stream=True)
    s.sendall(c.data_to_send())
    for e in c.receive_data(s.recv(65536) or sys.exit("closed")):
        if isinstance(e, h2.events.DataReceived):
            got[e.stream_id] += e.data
            c.acknowledge_received_data(e.flow_controlled_length, e.stream_id)
        ended += isinstance(e, h2.events.StreamEnded)
assert got == {n: f"{n} {hashlib.sha256(body).hexdigest()}!".encode() for n in got}, got
`

func TestPythonSpeaksHTTP2(t *testing.T) {
	lab.Need(t, "python3-h2")
	front := startOneAgent(t, startHTTPServer(t, http.HandlerFunc(respondWithHash)), proxy.ServerConfig{})
	if out, err := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", pythonClient, front).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
