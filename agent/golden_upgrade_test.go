package agent

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"backhand/agent/agenttest"
	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/candidacy"
	"backhand/gossip/gossiptest/lab"
)

// upgradeConfigVar makes the test binary run an agent with the named configuration file.
const upgradeConfigVar = "BACKHAND_TEST_UPGRADE_CONFIG"

// The test plays the previous release with its recorded messages (see golden_test.go): first the old
// process of an upgrade, and then the new one of a rollback, which must get all keys and values back.
func TestHandoverOfPreviousRelease(t *testing.T) {
	if file := os.Getenv(upgradeConfigVar); file != "" {
		runUpgradedAgent(t, file)
		return
	}
	t.Parallel()
	r := restoreRecording(t, "1.10")
	for _, name := range []string{"id", "boot", "acme", "events.jsonl", "states.json", "splits"} {
		r.must(os.RemoveAll(r.stateDir + "/" + name)) // these must come from the handover
	}
	r.must(os.MkdirAll(r.stateDir+"/splits/blocked", 0o700)) // as in the recording
	offer, serves, last := r.read("upgrade/offer.json"), r.read("upgrade/serves.json"), r.read("upgrade/last.json")
	state := r.renewTXTRecords(r.readHandover())

	conn := r.startUpgradedAgent()
	r.wantValues("the offer", offer, r.receiveMessage(conn), "File|Message")
	r.sendMessage(conn, state)
	r.wantValues("the confirmation", serves, r.receiveMessage(conn), "")
	r.sendMessage(conn, last)
	r.wantCertificate()
	r.wantOverride("blue=40 web=60")
	if code, _, err := get(r.adapt("http://127.0.0.1:21001/limited")); code != http.StatusTooManyRequests {
		t.Errorf("a client that had reached its rate limit got %d, %v", code, err)
	}

	sent := r.rollBack(offer, serves)
	// The ordered wildcard is not configured, and the memberlist peer does not run. Packages acme
	// and transports test those parts. Release 1.10 does not read FailedClients.
	want := regexp.MustCompile(`"_\.other\.test\.json":"[^"]*",|,"order":{.*?"key":"[^"]*"}}|,"Members":{[^}]*}|,"FailedClients":0`).
		ReplaceAllString(state, "")
	r.wantValues("the handover", want, r.receiveMessage(sent),
		`acme\.files\..*json|rates|http3\..*|gossip\.(Sequence|Notes)|Ago|Known|[Hh]eard|copies|CannotServe`)
	r.receiveMessage(sent) // the first of two updates
	r.wantValues("the last message", last, r.receiveMessage(sent), "")

	wantRoundTrip[upgradeFailure](r, r.valueOf(r.read("upgrade/failed.json"), "failed"))
	wantRoundTrip[beatPosition](r, r.read("upgrade/beat.json"))
}

func runUpgradedAgent(t *testing.T, file string) {
	agenttest.StartNameServer(t).Set("pods.test", "127.0.0.1", "127.0.0.2")
	process, processErr := ThisProcess()
	cfg, err := config.Load(file, candidacy.Builtin(), config.ForRun(), config.Lenient())
	if err := errors.Join(processErr, err); err != nil {
		t.Fatal(err)
	}
	a, err := New(cfg, Options{Process: process, Version: "v1.10.0"})
	if err == nil {
		err = a.Run(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// renewTXTRecords dates the handover's challenge records now, because the agent forgets old ones.
func (r *recording) renewTXTRecords(handover string) string {
	encoded := regexp.MustCompile(`"txt\.json":"([^"]*)"`).FindStringSubmatch(handover)[1]
	records, err := base64.StdEncoding.DecodeString(encoded)
	r.must(err)
	added := fmt.Appendf(nil, `"added":%q`, time.Now().UTC().Format(time.RFC3339Nano))
	records = regexp.MustCompile(`"added":"[^"]*"`).ReplaceAll(records, added)
	return strings.Replace(handover, encoded, base64.StdEncoding.EncodeToString(records), 1)
}

// readHandover returns the main message, with a retired process that exists, and with the time in
// the binary counts of the rate limits adapted.
func (r *recording) readHandover() string {
	text := regexp.MustCompile(`"retired":{"\d+"`).ReplaceAllString(r.read("upgrade/state.json"),
		fmt.Sprintf(`"retired":{"%d"`, max(os.Getppid(), 1)))
	var m struct{ Values struct{ Rates []byte } }
	r.must(json.Unmarshal([]byte(text), &m))
	recorded, savedAt := base64.StdEncoding.EncodeToString(m.Values.Rates), m.Values.Rates[32:]
	binary.LittleEndian.PutUint64(savedAt, binary.LittleEndian.Uint64(savedAt)+uint64(r.age))
	return strings.Replace(text, recorded, base64.StdEncoding.EncodeToString(m.Values.Rates), 1)
}

// startUpgradedAgent starts a new process as an upgrade does, and returns the connection to it.
func (r *recording) startUpgradedAgent() *os.File {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	r.must(err)
	ours, theirs := os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "theirs")
	defer theirs.Close()
	program, err := os.Executable()
	r.must(err)
	r.must(os.Symlink(program, r.dir+"/backhand"))
	var log componenttest.Buffer
	cmd := exec.CommandContext(r.t.Context(), r.dir+"/backhand", "-test.timeout=2m", "-test.run=^"+r.t.Name()+"$")
	cmd.Env = append(os.Environ(), "BACKHAND_UPGRADE=1", "NOTIFY_SOCKET=", upgradeConfigVar+"="+r.dir+"/backhand.toml")
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = &log, &log, []*os.File{theirs}
	r.must(cmd.Start())
	r.t.Cleanup(func() {
		ours.Close()
		_ = cmd.Wait() // killed
		if r.t.Failed() || strings.Contains(log.String(), "was not handed over") {
			r.t.Errorf("the agent's log:\n%s", &log)
		}
	})
	return ours
}

// rollBack upgrades the agent to a script that sends the given messages, and returns what the agent
// has sent to it.
func (r *recording) rollBack(offer, serves string) io.Reader {
	r.must(os.WriteFile(r.dir+"/backhand.in", append(frameMessage(offer), frameMessage(serves)...), 0o600))
	r.must(os.Remove(r.dir + "/backhand"))
	syscall.ForkLock.RLock() // a child that inherits the open file would keep it from running
	err := os.WriteFile(r.dir+"/backhand", []byte("#!/bin/sh\ncat \"$0.in\" >&3\nexec cat <&3 >\"$0.out\"\n"), 0o700)
	syscall.ForkLock.RUnlock()
	r.must(err)
	go control.NewClient(r.stateDir).Upgrade(r.t.Context()) // waits for the script, which ends with the agent
	var sent []byte
	lab.Eventually(r.t, 30*time.Second, func() error {
		sent, err = os.ReadFile(r.dir + "/backhand.out")
		if !bytes.Contains(sent, []byte(`"last":true`)) || !bytes.HasSuffix(sent, []byte(`"Files":null}`)) {
			return fmt.Errorf("the last message is missing: %q, %v", sent, err)
		}
		return nil
	})
	return bytes.NewReader(sent)
}

func frameMessage(text string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
}

func (r *recording) valueOf(message, name string) string {
	var m struct{ Values map[string]json.RawMessage }
	r.must(json.Unmarshal([]byte(message), &m))
	return string(m.Values[name])
}

func (r *recording) filesOf(message string) []string {
	var m struct{ Files []string }
	r.must(json.Unmarshal([]byte(message), &m))
	return m.Files
}

func (r *recording) sendMessage(conn *os.File, text string) {
	_, err := conn.Write(frameMessage(text))
	r.must(err)
	for _, name := range r.filesOf(text) {
		f, err := r.openDescriptor(name)
		r.must(err)
		raw, err := f.(syscall.Conn).SyscallConn()
		r.must(err)
		r.must(raw.Control(func(fd uintptr) {
			err = unix.Sendmsg(int(conn.Fd()), []byte{0}, unix.UnixRights(int(fd)), nil, 0)
		}))
		r.must(err)
		r.t.Cleanup(func() { f.Close() }) // so the agent cannot bind the address itself
	}
}

// openDescriptor opens the file or socket that has the given name in a handover.
func (r *recording) openDescriptor(name string) (io.Closer, error) {
	switch words := strings.Fields(name); {
	case name == "control":
		return net.Listen("unix", r.stateDir+"/"+control.Socket)
	case name == "lock 0":
		return os.Open(r.stateDir)
	case name == "lock 1":
		return os.OpenFile(r.stateDir+"/lock", os.O_RDWR, 0)
	case words[0] == "port":
		return net.Listen("tcp", words[2])
	default:
		shared := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
			return c.Control(func(fd uintptr) {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) // or bind fails
			})
		}}
		return shared.ListenPacket(r.t.Context(), "udp", words[1])
	}
}

// receiveMessage returns the text of a message, and discards its descriptors.
func (r *recording) receiveMessage(from io.Reader) string {
	r.t.Helper()
	var size uint32
	r.must(binary.Read(from, binary.BigEndian, &size))
	text, err := io.ReadAll(io.LimitReader(from, int64(size)))
	r.must(err)
	_, err = io.CopyN(io.Discard, from, int64(len(r.filesOf(string(text)))))
	r.must(err)
	return string(text)
}
