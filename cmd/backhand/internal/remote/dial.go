package remote

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"backhand/agent/control"
	"backhand/gossip/text/human"
)

// ErrUnreachable means that ssh got no connection, as when a host is off.
var ErrUnreachable = errors.New("ssh cannot connect")

// errRefused means that ssh would have to ask the operator for a password or about a host key.
var errRefused = errors.New("ssh cannot log in")

const (
	// maxConcurrentLogins is below the default limit of an ssh server, which may be a jump host.
	maxConcurrentLogins = 8
	sshFailure          = 255 // the exit code of ssh for its own errors
	maxStderr           = 4 << 10
)

// hostName matches the names that are worth a try with ssh. It excludes user@host and options.
var hostName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]*$`)

// A Network starts assistants. [SSH] is the real one.
type Network interface {
	// Local returns a connection to this host.
	Local() (*Conn, error)
	// Dial returns a connection to an ssh destination. If mayAsk is set, ssh can use the terminal.
	Dial(destination string, mayAsk bool) (*Conn, error)
}

// SSH starts assistants with the ssh and sudo of the operator's account.
type SSH struct {
	Args     []string  // of backhand, beginning with the name of the command
	IsOwner  bool      // this process may manage this host's agent without sudo
	Terminal *Terminal // nil in a script
}

// Local implements [Network].
func (s *SSH) Local() (*Conn, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	words := append([]string{self}, s.Args...)
	if !s.IsOwner {
		words = slices.Concat(s.sudo(), words)
	}
	cmd := exec.Command(words[0], words[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C is for this process, which stops the others
	return s.start(cmd, "this host")
}

func (s *SSH) sudo() []string {
	if s.Terminal == nil {
		return []string{"sudo", "-n"}
	}
	return []string{"sudo", "-S", "-p", passwordPrompt}
}

// Dial implements [Network].
func (s *SSH) Dial(destination string, mayAsk bool) (*Conn, error) {
	if mayAsk && s.Terminal == nil {
		return nil, errors.ErrUnsupported
	}
	args := []string{"-T", "-o", "ConnectTimeout=5", "-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=3"}
	if !mayAsk {
		args = append(args, "-o", "BatchMode=yes")
	}
	command := human.ShellWords(append([]string{"backhand"}, s.Args...))
	script := fmt.Sprintf(`if [ "$(id -u)" = 0 ]; then exec %s; else exec %s %[1]s; fi`, command, human.ShellWords(s.sudo()))
	cmd := exec.Command("ssh", append(args, "--", destination, "sh -c "+human.ShellWord(script))...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !mayAsk, Credential: findSudoUser()}
	c, err := s.start(cmd, destination)
	if errors.Is(err, errRefused) && cmd.SysProcAttr.Credential != nil && os.Getenv("SSH_AUTH_SOCK") == "" {
		err = fmt.Errorf("%w; sudo hides your ssh agent, so run this command without sudo", err)
	}
	return c, err
}

// findSudoUser returns the account that has run this process with sudo, or nil.
func findSudoUser() *syscall.Credential {
	uid, uidErr := strconv.ParseUint(os.Getenv("SUDO_UID"), 10, 32)
	gid, gidErr := strconv.ParseUint(os.Getenv("SUDO_GID"), 10, 32)
	if os.Geteuid() != 0 || uidErr != nil || gidErr != nil || uid == 0 {
		return nil
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (s *SSH) start(cmd *exec.Cmd, where string) (*Conn, error) {
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	stderr := &stderrWatcher{login: s.Terminal.newLogin(where, in)}
	cmd.Stderr, cmd.WaitDelay = stderr, time.Second // a shared ssh connection keeps stderr open
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c, err := Open(in, out)
	stderr.login.end(err == nil)
	if err == nil {
		c.wait = sync.OnceFunc(func() { _ = cmd.Wait() })
		return c, nil
	}
	_, _ = in.Close(), out.Close()
	_ = cmd.Wait() // its exit code and its output tell more
	if !errors.Is(err, ErrLost) {
		return nil, err
	}
	return nil, explainFailure(cmd.ProcessState.ExitCode(), string(stderr.text))
}

// explainFailure returns the error for a process that has ended without a greeting.
func explainFailure(exitCode int, stderr string) error {
	lines := strings.Split(strings.TrimSpace(stderr), "\n")
	last := human.Printable(strings.TrimSpace(lines[len(lines)-1]))
	switch has := func(text string) bool { return strings.Contains(stderr, text) }; {
	case exitCode == sshFailure && (has("Permission denied") || has("Host key verification failed") || has("Too many authentication")):
		return fmt.Errorf("%w: %s", errRefused, last)
	case exitCode == sshFailure:
		return fmt.Errorf("%w: %s", ErrUnreachable, strings.TrimPrefix(last, "ssh: "))
	case has(`unknown command "assist"`):
		return errors.New("its version of backhand is too old: upgrade it")
	case has("a password is required"):
		return errors.New("sudo needs a password: use a terminal, or let this account run backhand without one")
	case has("not found"):
		return fmt.Errorf("%s: install the package there", last)
	}
	return fmt.Errorf("cannot start backhand as root (exit code %d): %s", exitCode, last)
}

// stderrWatcher keeps the last error output of a process, and answers the prompts of sudo in it.
type stderrWatcher struct {
	login *login
	text  []byte
}

func (w *stderrWatcher) Write(p []byte) (int, error) {
	w.text = append(w.text, p...)
	if before, after, ok := bytes.Cut(w.text, []byte(passwordPrompt)); ok {
		w.text = append(before, after...)
		w.login.answerPrompt()
	}
	w.text = w.text[max(0, len(w.text)-maxStderr):]
	return len(p), nil
}

// Attempt is the result of connecting to one host.
type Attempt struct {
	Host control.Host // its name is printable
	Conn *Conn        // nil if Err is set
	Err  error
}

// Label returns a host's name and address, for a list.
func Label(h control.Host) string {
	if !h.Address.IsValid() {
		return human.Printable(h.Name)
	}
	return fmt.Sprintf("%s (%v)", human.Printable(h.Name), h.Address)
}

// Connect connects to hosts of the cluster. It tries the name of each, for which the operator may have
// settings, and then its address. local is the connection to this host.
func Connect(n Network, local *Conn, hosts []control.Host) []Attempt {
	attempts, slots := make([]Attempt, len(hosts)), make(chan struct{}, maxConcurrentLogins)
	var wg sync.WaitGroup
	for i, h := range hosts {
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			if h.ID == local.Host.ID {
				attempts[i] = Attempt{Host: local.Host, Conn: local}
			} else {
				attempts[i] = connectHost(n, h, false)
			}
		})
	}
	wg.Wait()
	for i, h := range hosts { // one at a time, so that the questions do not mix
		if errors.Is(attempts[i].Err, errRefused) {
			if a := connectHost(n, h, true); !errors.Is(a.Err, errors.ErrUnsupported) {
				attempts[i] = a
			}
		}
	}
	return attempts
}

func connectHost(n Network, h control.Host, mayAsk bool) Attempt {
	a := Attempt{Host: h, Err: ErrUnreachable}
	a.Host.Name = human.Printable(h.Name)
	var destinations []string
	if hostName.MatchString(h.Name) {
		destinations = append(destinations, h.Name)
	}
	if h.Address.IsValid() {
		destinations = append(destinations, h.Address.String())
	}
	for _, destination := range destinations {
		c, err := n.Dial(destination, mayAsk)
		switch {
		case err == nil && c.Is(h):
			c.Host = a.Host
			return Attempt{Host: a.Host, Conn: c}
		case err == nil:
			c.Close()
			a.Err = fmt.Errorf("ssh %s leads to another host", destination)
		case errors.Is(a.Err, ErrUnreachable):
			a.Err = err
		}
		if err != nil && !errors.Is(err, ErrUnreachable) && (mayAsk || !errors.Is(err, errRefused)) {
			break // the address would only repeat the question, or the failure
		}
	}
	return a
}

// ConnectNamed connects to a destination that the operator has given.
func ConnectNamed(n Network, destination string) (*Conn, error) {
	c, err := n.Dial(destination, false)
	if errors.Is(err, errRefused) {
		if asked, askedErr := n.Dial(destination, true); !errors.Is(askedErr, errors.ErrUnsupported) {
			c, err = asked, askedErr
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", destination, err)
	}
	if !c.HasAgent() {
		c.Host.Name = destination
	}
	return c, nil
}

// Is reports whether the identity is that of h. Only its address can tell while its agent is stopped.
func (id Identity) Is(h control.Host) bool {
	if id.HasAgent() {
		return id.Hosts[0].ID == h.ID
	}
	return slices.Contains(id.Addresses, h.Address)
}
