package origin

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/contrib/testbed/h1"
)

func TestResponses(t *testing.T) {
	o := &server{queue: NewWorkQueue(1), member: 7}
	ctx, cancel := context.WithCancel(t.Context())
	if err := o.open(ctx, Spec{}, Member{Listen: "127.0.0.1:0"}); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- o.serve(ctx) }()
	p := &h1.Pool{Addr: o.ln.Addr().String()}
	defer p.Close()
	for _, row := range []struct {
		name   string
		first  string // request line and headers
		status int
		least  time.Duration
	}{
		{"ready", "GET /ready HTTP/1.1", 200, 0},
		{"work", "GET /work HTTP/1.1\r\nX-Work: 20000", 200, 20 * time.Millisecond},
		{"lower-case X-Work header", "GET /work HTTP/1.1\r\nx-work: 20000", 200, 20 * time.Millisecond},
		{"missing X-Work header", "GET /work HTTP/1.1", 400, 0},
		{"negative work", "GET /work HTTP/1.1\r\nX-Work: -1", 400, 0},
		{"elsewhere", "GET /favicon.ico HTTP/1.1", 404, 0},
		{"zero slowness", "PUT /control?slowness=0 HTTP/1.1", 400, 0},
		{"slower", "PUT /control?slowness=3 HTTP/1.1", 200, 0},
		{"slowed work", "GET /work HTTP/1.1\r\nX-Work: 20000", 200, 60 * time.Millisecond},
		{"start failing", "PUT /control?slowness=1&fails=true HTTP/1.1", 200, 0},
		{"failing work", "GET /work HTTP/1.1\r\nX-Work: 20000", 500, time.Millisecond},
		{"ready while failing", "GET /ready HTTP/1.1", 200, 0},
		{"stop failing", "PUT /control?slowness=1&fails=false HTTP/1.1", 200, 0},
		{"work after recovery", "GET /work HTTP/1.1\r\nX-Work: 1000", 200, time.Millisecond},
	} {
		began := time.Now()
		a, err := p.Do([]byte(row.first+"\r\nHost: x\r\n\r\n"), 10*time.Second)
		took := time.Since(began)
		if err != nil || a.Status() != row.status || took < row.least || h1.HeaderValue(a.Header, "X-Member") != "7" {
			t.Errorf("%s: %q after %v (%v), want %d after at least %v", row.name, a.Header, took, err, row.status, row.least)
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("serve returned %v, want nil", err)
	}
}

// Run starts all members, and fails if any of them cannot start.
func TestRun(t *testing.T) {
	free := Member{Listen: "127.0.0.1:0"}
	for _, row := range []struct {
		name, want string
		member     Member
	}{
		{"non-local address", "192.0.2.1:80", Member{Listen: "192.0.2.1:80"}},
		{"missing namespace", "/run/netns/nowhere: no such file", Member{Namespace: "nowhere", Listen: "127.0.0.1:0"}},
		{"missing load average file", "nowhere: no such file", Member{LoadAvgPath: t.TempDir() + "/nowhere", Listen: "127.0.0.1:0"}},
	} {
		if err := Run(t.Context(), Spec{Members: []Member{free, row.member}, Slots: 1}); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v, want %q", row.name, err, row.want)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := Run(ctx, Spec{Members: []Member{free, free}, Slots: 1}); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}

// The load average follows the kernel's formula.
func TestLoadAverage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "loadavg")
	if err := os.WriteFile(path, FormatLoadAverage(0), 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		st := NewWorkQueue(4)
		l, err := newLoadAverage(path, st)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		go l.run(ctx)
		for range 12 {
			go st.Do(62 * time.Second / 3)
		}
		time.Sleep(61 * time.Second)
		text, err := os.ReadFile(path)
		// The queue held 12 jobs for four samples, then 8 jobs for four samples, and then 4 jobs
		// for four samples. Each sample closes about 1/12 of the gap between the load average and
		// the number of jobs.
		if want := "0000004.51"; err != nil || !strings.HasPrefix(string(text), want) || len(text) != len(FormatLoadAverage(0)) {
			t.Errorf("got %q, %v; want prefix %s", text, err, want)
		}
		time.Sleep(time.Minute)
	})
}
