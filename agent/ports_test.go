package agent

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

// A reload can reassign a port from one component to another, such as from [[listen]] to [athena].
func TestPortsMoveBetweenComponents(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	o := startOrigin(t, "o1")
	addr := freePort(t)
	parts := []struct{ name, text, answer string }{
		{"[[listen]]", fmt.Sprintf("[[listen]]\naddress = %q\n", addr), "o1"},
		{"[athena]", fmt.Sprintf("[athena]\nlisten = %q\n", addr), "unknown path"},
		{"[agent_check]", fmt.Sprintf("[agent_check]\nlisten = %q\nallow = [\"127.0.0.1\"]\n", addr), "up"},
		{"[[listen]] on all addresses", fmt.Sprintf("[[listen]]\naddress = \":%s\"\n", portOfAddr(addr)), "o1"},
		{"[athena] again", fmt.Sprintf("[athena]\nlisten = %q\n", addr), "unknown path"},
	}
	f := startAgent(t, serveConfig(o, ""), Options{})
	for _, p := range parts {
		if err := f.reload(serveConfig(o, p.text)); err != nil {
			t.Fatalf("to %s: %v", p.name, err)
		}
		conn := dial(t, "tcp", addr)
		_, _ = fmt.Fprintf(conn, "GET /athena HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
		answer := readAll(t, conn)
		if !strings.Contains(answer, p.answer) {
			t.Errorf("%s returned %q", p.name, answer)
		}
	}
	if found := f.findingsExceptPauses(); len(found) != 0 {
		t.Errorf("findings: %+v", found)
	}
}

// If a reload fails after closing ports in order to reassign them, the agent must reopen them.
func TestPortsAreRestoredAfterFailedReload(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, "o1")
	addr, taken := freePort(t), startOrigin(t, "o2")
	f := startAgent(t, serveConfig(o, fmt.Sprintf("[athena]\nlisten = %q\n", addr)), Options{})
	err := f.reload(serveConfig(o, fmt.Sprintf("[[listen]]\naddress = %q\n[[listen]]\naddress = %q\n", addr, strings.TrimPrefix(taken.URL, "http://"))))
	if err == nil || !strings.Contains(err.Error(), "the port is in use") {
		t.Fatalf("reload: got %v, want \"the port is in use\"", err)
	}
	if status, body, err := get("http://" + addr + "/athena/status/engine"); err != nil || status != 200 {
		t.Errorf("after the failed reload: got %d %q, %v, want 200", status, body, err)
	}
}

func readAll(t *testing.T, conn net.Conn) string {
	t.Helper()
	b, err := io.ReadAll(conn)
	if err != nil {
		t.Error(err)
	}
	return string(b)
}
