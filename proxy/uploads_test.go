package proxy

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/route"
)

// inUploadLab is inBufferLab with the default buffering. Below /buffered, the route buffers.
func inUploadLab(t *testing.T, site Settings, server http.HandlerFunc, test func(*testing.T, *bufferLab)) {
	inBufferLab(t, site, server, func(t *testing.T, b *bufferLab) {
		s := b.front.site.Load().Settings
		s.Routes = b.routes(route.Route{Farm: "web", Chain: b.chain()},
			route.Route{Path: "/buffered", Buffer: route.BufferBoth},
			route.Route{Path: "/unbuffered", Buffer: route.BufferNone})
		b.front.SetSite(&s)
		test(t, b)
	})
}

// upload is a request whose body the test writes.
type upload struct {
	*io.PipeWriter
	response chan string // the status and the body
}

// startUpload sends the headers, which are lines like "Name: value". Without Content-Length among
// them, the length is unknown.
func (b *bufferLab) startUpload(t *testing.T, method, path, header string) upload {
	r, w := io.Pipe()
	req := newRequest(t, method, path, r)
	for line := range strings.Lines(header) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		req.Header.Set(name, value)
	}
	req.ContentLength, _ = strconv.ParseInt(req.Header.Get("Content-Length"), 10, 64)
	u := upload{w, make(chan string, 1)}
	go func() {
		res, err := b.client.RoundTrip(req)
		if err != nil {
			u.response <- err.Error()
			return
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		u.response <- fmt.Sprint(res.StatusCode, " ", string(body))
	}()
	return u
}

// finish sends the pieces of the body with a long pause after each, and returns the response.
func (u upload) finish(pieces ...[]byte) string {
	for _, p := range pieces {
		_, _ = u.Write(p)
		time.Sleep(5 * time.Second)
	}
	_ = u.Close()
	return <-u.response
}

func (u upload) breakOff() {
	_ = u.CloseWithError(io.ErrUnexpectedEOF)
	<-u.response
	time.Sleep(5 * time.Second)
}

func reportLength(w http.ResponseWriter, r *http.Request) {
	n, _ := io.Copy(io.Discard, r.Body)
	fmt.Fprintf(w, "length %d, read %d", r.ContentLength, n)
}

const (
	gitPush     = "Content-Type: application/x-git-receive-pack-request"
	layerPath   = "/v2/team/app/blobs/uploads/7"
	tusAppend   = "Tus-Resumable: 1.0.0\nUpload-Offset: 0\n"
	draftAppend = "Upload-Complete: ?1\nUpload-Offset: 0\n"
)

// Some servers of each protocol take a body without a length for an empty one.
func TestUploadHasALengthWhileItFits(t *testing.T) {
	const withLength, streamed, rejected = "length 300000, read 300000", "length -1, read 900000", "413 "
	inUploadLab(t, Settings{BufferMax: 400_000}, reportLength, func(t *testing.T, b *bufferLab) {
		for _, tc := range []struct{ method, path, header, small, large string }{
			{"POST", "/a.git/git-receive-pack", gitPush, withLength, streamed},
			{"PATCH", layerPath, "", withLength, streamed},
			{"PATCH", "/buffered" + layerPath, "", withLength, streamed},
			{"PATCH", "/api/blobs/uploads/7", "", withLength, rejected},
			{"POST", "/", "Upload-Complete: ?1", withLength, rejected}, // an offer, to any server
			{"POST", "/", tusAppend, withLength, rejected},             // creates an upload
			{"PATCH", "/", tusAppend + "Upload-Checksum: sha1 x", withLength, rejected},
			{"PATCH", "/", tusAppend + "DPoP: x", withLength, rejected},
			{"PATCH", "/", tusAppend + "Authorization: Digest nc=1", withLength, rejected},
			{"POST", "/", "Incremental: ?0", withLength, rejected},
			{"POST", "/", "Incremental: ?1;a=b", "length -1, read 300000", streamed},
			{"POST", "/buffered", "Incremental: ?1", withLength, rejected},
			{"POST", "/", "Incremental: ?1\nContent-Type: multipart/form-data; boundary=a", withLength, rejected},
			{"POST", "/", "Incremental: ?1\nContent-Type: application/x-www-form-urlencoded", withLength, rejected},
			{"POST", "/", "Incremental: ?1\nUpload-Complete: ?1", withLength, rejected},
		} {
			for size, want := range map[int]string{150_000: tc.small, 450_000: tc.large} {
				got := b.startUpload(t, tc.method, tc.path, tc.header).finish(make([]byte, size), make([]byte, size))
				if !strings.Contains(got, want) {
					t.Errorf("%+v: got %q, want %q", tc, got, want)
				}
			}
		}
	})
}

func TestIncrementalUploadHasALengthIfItArrivesAtOnce(t *testing.T) {
	inUploadLab(t, Settings{}, reportLength, func(t *testing.T, b *bufferLab) {
		for pieces, want := range map[int]string{10: "200 length 1000000, read 1000000", 60: "200 length -1, read 6000000"} {
			u := b.startUpload(t, "POST", "/", "Incremental: ?1")
			for range pieces {
				_, _ = u.Write(make([]byte, 100_000))
				time.Sleep(100 * time.Millisecond)
			}
			if got := u.finish(); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

func TestClientGetsTheCookiesOfAllParts(t *testing.T) {
	serve := func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Set-Cookie", "first="+fmt.Sprint(r.Header.Get("Upload-Offset") == "0"))
	}
	inUploadLab(t, Settings{}, serve, func(t *testing.T, b *bufferLab) {
		req := newRequest(t, "PATCH", "/", io.MultiReader(bytes.NewReader(make([]byte, maxPartBytes+200_000))))
		req.Header = http.Header{"Tus-Resumable": {"1.0.0"}, "Upload-Offset": {"0"}}
		if res, _ := fetch(b.client, req); fmt.Sprint(res.Cookies()) != "[first=true first=false]" {
			t.Errorf("got the cookies %v", res.Cookies())
		}
	})
}

func TestStreamedUploadReturnsItsDiskSpace(t *testing.T) {
	inUploadLab(t, Settings{BufferMax: 400_000}, reportLength, func(t *testing.T, b *bufferLab) {
		u := b.startUpload(t, "POST", "/", gitPush)
		_, _ = u.Write(make([]byte, 900_000))
		time.Sleep(5 * time.Second)
		if used := b.front.spool.Used(); used != 0 {
			t.Errorf("%d bytes are still in use", used)
		}
		u.finish()
	})
}

func TestServerRefusesAStreamingProtocolBeforeItsBody(t *testing.T) {
	refuse := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }
	inUploadLab(t, Settings{}, refuse, func(t *testing.T, b *bufferLab) {
		const length = "Content-Length: 300000\n"
		for _, tc := range [][2]string{
			{"/", length},
			{"/", "Incremental: ?1"},
			{"/unbuffered", ""},
			{"/buffered", length + gitPush},
			{"/buffered", length + tusAppend},
			{"/buffered", length + "Upload-Complete: ?1"},
			{"/buffered" + layerPath, length},
		} {
			u := b.startUpload(t, "PATCH", tc[0], "Expect: 100-continue\n"+tc[1])
			select {
			case got := <-u.response:
				if got != "401 " {
					t.Errorf("%q: got %q", tc, got)
				}
			case <-time.After(time.Second / 2):
				t.Errorf("%q: the agent waits for the body", tc)
			}
			_ = u.Close()
		}
	})
}

// resumableServer stores one upload. Like a WSGI application, it reads only Content-Length bytes.
type resumableServer struct {
	mu         sync.Mutex
	data       []byte
	requests   int
	minSize    int64 // of a request
	hasLength  bool
	isComplete bool
}

func (s *resumableServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(io.LimitReader(r.Body, r.ContentLength))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	declaresLength := r.Header.Get("Upload-Length") != ""
	switch {
	case r.Header.Get("Upload-Offset") != strconv.Itoa(len(s.data)):
		w.WriteHeader(http.StatusConflict)
	case r.ContentLength < max(s.minSize, 1), s.isComplete, declaresLength && s.hasLength:
		w.WriteHeader(http.StatusBadRequest)
	default:
		s.data = append(s.data, body...)
		s.hasLength = s.hasLength || declaresLength
		s.isComplete = r.Header.Get("Upload-Complete") == "?1"
		fmt.Fprint(w, "offset ", len(s.data))
	}
}

func (s *resumableServer) stored() ([]byte, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.data, s.requests
}

func TestResumableUploadIsSentInParts(t *testing.T) {
	const size = 8 * maxReplayBytes // so that a pause finds nothing left in memory
	body := randomBody(maxPartBytes + size)
	halves := [][]byte{body[:size], body[size : 2*size]}
	for name, tc := range map[string]struct {
		site           Settings
		method, header string
		pieces         [][]byte
		minSize        int64
		requests       int
	}{
		"pauses":          {Settings{}, "PATCH", tusAppend, halves, 0, 3},
		"draft":           {Settings{}, "PATCH", draftAppend, halves, 0, 3},
		"Java":            {Settings{}, "POST", tusAppend + "X-HTTP-Method-Override: PATCH\nExpect: 100-continue", halves, 0, 3},
		"deferred length": {Settings{}, "PATCH", tusAppend + "Upload-Length: 1048576", halves, 0, 3},
		"large":           {Settings{}, "PATCH", tusAppend, [][]byte{body}, 0, 3},
		"body limit":      {Settings{BufferMax: size}, "PATCH", tusAppend, [][]byte{body[:3*size]}, 0, 4},
		"part is refused": {Settings{}, "PATCH", tusAppend, halves, 2 * size, 2},
	} {
		t.Run(name, func(t *testing.T) {
			var s *resumableServer
			serve := func(w http.ResponseWriter, r *http.Request) { s.ServeHTTP(w, r) }
			inUploadLab(t, tc.site, serve, func(t *testing.T, b *bufferLab) {
				s = &resumableServer{minSize: tc.minSize}
				got, want := b.startUpload(t, tc.method, "/", tc.header).finish(tc.pieces...), bytes.Join(tc.pieces, nil)
				data, requests := s.stored()
				if got != fmt.Sprint("200 offset ", len(want)) || !bytes.Equal(data, want) || requests != tc.requests {
					t.Errorf("got %q after %d requests with %d bytes", got, requests, len(data))
				}
			})
		})
	}
}

func TestResumableUploadKeepsWhatArrived(t *testing.T) {
	body := randomBody(1_000_000)
	for _, isSilent := range []bool{false, true} {
		var s *resumableServer
		serve := func(w http.ResponseWriter, r *http.Request) { s.ServeHTTP(w, r) }
		inUploadLab(t, Settings{}, serve, func(t *testing.T, b *bufferLab) {
			s = new(resumableServer)
			u := b.startUpload(t, "PATCH", "/", draftAppend)
			_, _ = u.Write(body[:800_000])
			if isSilent {
				time.Sleep(2 * time.Second)
				defer u.breakOff()
			} else {
				synctest.Wait()
				u.breakOff()
			}
			kept, _ := s.stored()
			got := b.startUpload(t, "PATCH", "/", fmt.Sprint("Upload-Complete: ?1\nUpload-Offset: ", len(kept))).finish(body[len(kept):])
			if data, _ := s.stored(); len(kept) < 800_000-maxReplayBytes || !bytes.Equal(data, body) {
				t.Errorf("silent %v: the server kept %d bytes, and then responded with %q", isSilent, len(kept), got)
			}
		})
	}
}

func TestResumableUploadOverHTTP3(t *testing.T) {
	s, dir, body := new(resumableServer), t.TempDir(), randomBody(600_000)
	inHTTP3(t, s.ServeHTTP, func(site *Settings) { site.BufferDir, site.Routes = dir, nil }, func(t *testing.T, l *http3Lab) {
		r, w := io.Pipe()
		go func() {
			_, _ = w.Write(body[:300_000])
			time.Sleep(5 * time.Second)
			_, _ = w.Write(body[300_000:])
			_ = w.Close()
		}()
		req := l.request("PATCH", "/", r)
		req.Header = http.Header{"Tus-Resumable": {"1.0.0"}, "Upload-Offset": {"0"}}
		_, got := fetch(l.client(), req)
		if data, requests := s.stored(); got != "offset 600000" || !bytes.Equal(data, body) || requests != 2 {
			t.Errorf("got %q after %d requests with %d bytes", got, requests, len(data))
		}
	})
}

func TestMaxBodyCoversAllParts(t *testing.T) {
	inUploadLab(t, Settings{MaxBody: 500_000}, reportLength, func(t *testing.T, b *bufferLab) {
		piece := make([]byte, 300_000)
		if got := b.startUpload(t, "PATCH", "/", tusAppend).finish(piece, piece); !strings.Contains(got, "max_body") {
			t.Errorf("got %q", got)
		}
	})
}

func TestOneClientLeavesBufferSpaceForOthers(t *testing.T) {
	site := Settings{BufferMax: 1 << 20, BufferTotal: 4 << 20, Trusted: []netip.Prefix{netip.MustParsePrefix(clientAddr + "/32")}}
	inUploadLab(t, site, reportLength, func(t *testing.T, b *bufferLab) {
		for i := range 40 {
			u := b.startUpload(t, "POST", "/", fmt.Sprintf("X-Forwarded-For: 2001:db8::%x", i+1))
			defer u.breakOff()
			_, _ = u.Write(make([]byte, 2*maxReplayBytes))
			synctest.Wait()
		}
		for client, want := range map[string]string{"2001:db8::ffff": "503 ", "2001:db8:0:1::1": "200 ", "203.0.113.9": "200 "} {
			if got := b.startUpload(t, "POST", "/", "X-Forwarded-For: "+client).finish(make([]byte, 500_000)); !strings.HasPrefix(got, want) {
				t.Errorf("%s got %q", client, got)
			}
			synctest.Wait() // until the space is returned
		}
	})
}

func TestUploadIsListedAndEndsWithABan(t *testing.T) {
	for name, tc := range map[string][2]string{
		"buffered": {"/", ""},
		"streamed": {"/unbuffered", ""},
		"length":   {"/", "Content-Length: 9000000"},
		"short":    {"/", "Content-Length: 60000"},
	} {
		t.Run(name, func(t *testing.T) {
			inUploadLab(t, Settings{}, reportLength, func(t *testing.T, b *bufferLab) {
				u := b.startUpload(t, "POST", tc[0], tc[1])
				defer u.Close()
				_, _ = u.Write(make([]byte, 50_000))
				if name != "short" {
					_, _ = u.Write(make([]byte, 200_000))
				}
				b.front.SetBans(banOnly("203.0.113.99"))
				time.Sleep(10 * time.Second)
				open, _ := b.front.OpenRequests(9)
				if len(open) != 1 || open[0].Client.String() != clientAddr || open[0].WaitsFor != PartyClient {
					t.Errorf("the open requests are %+v", open)
				}
				b.front.SetBans(banOnly(clientAddr))
				time.Sleep(uploadPauseTime + time.Millisecond)
				synctest.Wait()
				if _, n := b.front.OpenRequests(9); n != 0 || b.front.spool.Used() != 0 {
					t.Errorf("after the ban, %d requests are open and use %d bytes", n, b.front.spool.Used())
				}
				if got := <-u.response; !strings.HasPrefix(got, "403 ") || b.liveOf("web", "member").Failed() > 0 {
					t.Errorf("got %q, and the member has %d failures", got, b.liveOf("web", "member").Failed())
				}
			})
		})
	}
}

func TestSilentBufferedUploadTimesOut(t *testing.T) {
	const idle = 7500 * time.Millisecond
	inUploadLab(t, Settings{ClientIdle: idle}, reportLength, func(t *testing.T, b *bufferLab) {
		u := b.startUpload(t, "POST", "/", "")
		defer u.Close()
		for range 3 {
			time.Sleep(idle - time.Second)
			_, _ = u.Write([]byte("x"))
		}
		start := time.Now()
		if got := <-u.response; !strings.HasPrefix(got, "408 ") || time.Since(start) != idle {
			t.Errorf("got %q after %v", got, time.Since(start))
		}
	})
}
