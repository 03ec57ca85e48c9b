package remote

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/control"
)

// serveAs starts an assistant for a host, whose method "wait" lasts until its context ends.
func serveAs(t *testing.T, id string, wrap func(io.WriteCloser) io.WriteCloser) (*Conn, error) {
	s := NewServer(nil)
	Handle(s, helloMethod, func(context.Context, struct{}) (Identity, error) {
		return Identity{Hosts: []control.Host{{ID: id}}}, nil
	})
	Handle(s, "wait", func(ctx context.Context, _ int) (int, error) {
		s.Progress("\x1b[2J")
		<-ctx.Done()
		return 7, errors.New("stopped\x1b")
	})
	requests, in := io.Pipe()
	out, answers := io.Pipe()
	go func() {
		io.WriteString(answers, "Welcome!")
		s.Serve(context.Background(), requests, answers)
		requests.Close()
		answers.Close()
	}()
	c, err := Open(wrap(in), out)
	if err == nil {
		t.Cleanup(c.Close)
	}
	return c, err
}

// cable drops what is written after a time, as a lost network does.
type cable struct {
	io.WriteCloser
	cutAt time.Time
}

func (c cable) Write(p []byte) (int, error) {
	if time.Now().After(c.cutAt) {
		return len(p), nil
	}
	return c.WriteCloser.Write(p)
}

func TestAssistantNoticesASilentOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cutAt := time.Now().Add(time.Hour)
		c, err := serveAs(t, "a", func(w io.WriteCloser) io.WriteCloser { return cable{w, cutAt} })
		if err != nil {
			t.Fatal(err)
		}
		var progress string
		got, err := Call[int](c, "wait", 0, func(line string) { progress = line })
		if late := time.Since(cutAt); late <= 0 || late > silenceLimit {
			t.Errorf("it stopped %v after the loss", late)
		}
		if got != 7 || err == nil || progress == "" || strings.Contains(progress+err.Error(), "\x1b") {
			t.Errorf("got %v and %q after %q", got, err, progress)
		}
	})
}

// network has the ID of the host at each destination.
type network struct {
	t     *testing.T
	ids   map[string]string
	tried []string
}

func (n *network) Local() (*Conn, error) { return nil, errors.ErrUnsupported }

func (n *network) Dial(destination string, _ bool) (*Conn, error) {
	n.tried = append(n.tried, destination)
	if n.ids[destination] == "" {
		return nil, ErrUnreachable
	}
	return serveAs(n.t, n.ids[destination], func(w io.WriteCloser) io.WriteCloser { return w })
}

func TestConnectFindsTheHostThatIsMeant(t *testing.T) {
	for _, tt := range []struct {
		name    string
		ids     map[string]string
		tried   []string
		isFound bool
	}{
		{"www1", map[string]string{"www1": "a"}, []string{"www1"}, true},
		{"www1", map[string]string{"10.0.0.1": "a"}, []string{"www1", "10.0.0.1"}, true},
		{"db", map[string]string{"db": "other", "10.0.0.1": "a"}, []string{"db", "10.0.0.1"}, true},
		{"db", map[string]string{"db": "other"}, []string{"db", "10.0.0.1"}, false},
		{"-oProxyCommand=x", nil, []string{"10.0.0.1"}, false},
		{"root@db", nil, []string{"10.0.0.1"}, false},
		{"$(x)", nil, []string{"10.0.0.1"}, false},
	} {
		n := &network{t: t, ids: tt.ids}
		a := Connect(n, &Conn{}, []control.Host{{ID: "a", Name: tt.name, Address: netip.MustParseAddr("10.0.0.1")}})[0]
		if (a.Err == nil) != tt.isFound || !slices.Equal(n.tried, tt.tried) {
			t.Errorf("%s: got %v after trying %q", tt.name, a.Err, n.tried)
		}
	}
}

// TestDialQuotesAndAsksOnce uses scripts that treat their arguments as ssh and sudo do.
func TestDialQuotesAndAsksOnce(t *testing.T) {
	dir := t.TempDir()
	for name, script := range map[string]string{
		"ssh": `while [ "$1" != -- ]; do shift; done; exec sh -c "$3"`,
		"id":  "echo 1000",
		"sudo": `[ "$1" = -n ] && { echo "sudo: a password is required" >&2; exit 1; }
			for try in 1 2 3; do printf %s "$3" >&2; read -r word; [ "$word" = right ] && shift 3 && exec "$@"; done; exit 1`,
		"backhand": `printf '%s\n' "$@" >"$OUT"; echo '` + greeting + `'; read -r hello; echo '{"final":true}'; cat >/dev/null`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("OUT", filepath.Join(dir, "out"))
	t.Setenv("SUDO_UID", "")
	s := &SSH{Args: []string{"assist", `/it's a $(path) "%s"`}}
	if _, err := s.Dial("www1", false); err == nil || !strings.Contains(err.Error(), "sudo needs a password") {
		t.Errorf("in a script: got %v", err)
	}
	typed := []string{"wrong", "right"}
	s.Terminal = &Terminal{ask: func(string) (word []byte, _ error) {
		if len(typed) == 0 {
			return nil, io.EOF
		}
		word, typed = []byte(typed[0]), typed[1:]
		return word, nil
	}}
	for range 2 {
		c, err := s.Dial("www1", false)
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	if got, _ := os.ReadFile(filepath.Join(dir, "out")); string(got) != strings.Join(s.Args, "\n")+"\n" {
		t.Errorf("backhand got the arguments %q", got)
	}
}

func FuzzOpen(f *testing.F) {
	f.Add("motd\n" + greeting + "\n" + `{"progress":"x"}{"final":true,"body":{"hosts":[{"name":"a\u001b"}]}}`)
	f.Fuzz(func(t *testing.T, text string) {
		requests, in := io.Pipe()
		defer in.Close()
		go io.Copy(io.Discard, requests)
		if c, err := Open(in, strings.NewReader(text)); err == nil {
			c.Close()
			if strings.Contains(c.Host.Name, "\x1b") {
				t.Errorf("got the name %q", c.Host.Name)
			}
		}
	})
}
