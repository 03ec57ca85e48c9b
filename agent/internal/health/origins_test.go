package health

import (
	"bytes"
	"io"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/dnscache"
)

// Health checks must send a PROXY protocol header to an origin that expects one, and to no other
// server.
func TestCheckOfAnOriginBehindTheProxyProtocol(t *testing.T) {
	origin, other := listenOnLoopback(t), listenOnLoopback(t)
	serve := config.Serve{Origin: &url.URL{Scheme: "http", Host: origin.Addr().String()}}
	const v2 = "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"
	for _, row := range []struct {
		version    int
		atOrigin   bool
		want, name string
	}{
		{1, true, "PROXY TCP4 127.0.0.1 127.0.0.1 ", "version 1, which has nothing else that Apache takes"},
		{2, true, v2, "version 2"},
		{2, false, "", "a status page elsewhere"},
		{0, true, "", "without send_proxy"},
	} {
		serve.Conns.SendProxy = row.version
		ln := other
		if row.atOrigin {
			ln = origin
		}
		conn, err := Dialer(serve.Conns, serve.Origin, noDNS)(t.Context(), "tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		peer, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(peer)
		peer.Close()
		if err != nil || !strings.HasPrefix(string(got), row.want) || (row.want == "" && len(got) > 0) {
			t.Errorf("%s: got %q, %v; want %q", row.name, got, err, row.want)
		}
	}
}

func TestAnOriginThatGoesDownIsLoggedOnce(t *testing.T) {
	ln := listenOnLoopback(t)
	serves, err := newLocalOrigins(&config.Config{Serve: []config.Serve{{
		Farm: "web", Capacity: 1, Origin: &url.URL{Scheme: "http", Host: ln.Addr().String()},
	}}}, nil, noDNS, func(dial dnscache.NetDial) dnscache.NetDial { return dial }, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	s := serves[0]
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, nil))
	said := func() string {
		t.Helper()
		out.Reset()
		for range 3 {
			s.Service(time.Now(), nil, log)
		}
		if strings.Count(out.String(), "\n") > 1 {
			t.Errorf("logged more than once:\n%s", &out)
		}
		return out.String()
	}
	if got := said(); got != "" {
		t.Errorf("before the first check: got %s, want no log", got)
	}
	s.Health.Probe(t.Context())
	if got := said(); got != "" {
		t.Errorf("healthy origin: got %s, want no log", got)
	}
	s.Health.NoteConnectFailure()
	if got := said(); !strings.Contains(got, "the origin is down") || !strings.Contains(got, "farm=web") ||
		!strings.Contains(got, "not accepting connections") {
		t.Errorf("origin went down: unexpected log %q", got)
	}
	for range 2 {
		s.Health.Probe(t.Context())
	}
	if got := said(); !strings.Contains(got, "recovered") || !strings.Contains(got, "the origin is down") {
		t.Errorf("origin recovered: unexpected log %q", got)
	}
}
