package remote

import (
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/term"
)

// passwordPrompt is what sudo prints when it wants a line with the password.
const passwordPrompt = "[backhand-needs-a-password]"

// Terminal asks the operator for the password of sudo. It tries the last accepted one first, and deals
// with one host at a time, so that a typing error cannot lock the account everywhere.
type Terminal struct {
	ask      func(prompt string) ([]byte, error)
	turn     sync.Mutex
	accepted []byte // guarded by turn
}

// FindTerminal returns the terminal on the standard input, or nil. It writes its questions to out.
func FindTerminal(out io.Writer) *Terminal {
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		return nil
	}
	return &Terminal{ask: func(prompt string) ([]byte, error) {
		fmt.Fprint(out, prompt)
		defer fmt.Fprintln(out)
		return term.ReadPassword(int(os.Stdin.Fd()))
	}}
}

// login answers the prompts of one sudo.
type login struct {
	terminal *Terminal // nil if there is none
	where    string
	in       io.WriteCloser

	mu       sync.Mutex
	hasTurn  bool
	hasEnded bool
	given    []byte
}

func (t *Terminal) newLogin(where string, in io.WriteCloser) *login {
	return &login{terminal: t, where: where, in: in}
}

func (l *login) answerPrompt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.terminal == nil || l.hasEnded {
		return
	}
	l.given = nil
	if !l.hasTurn {
		l.terminal.turn.Lock()
		l.hasTurn, l.given = true, l.terminal.accepted
	}
	if l.given == nil {
		var err error
		l.given, err = l.terminal.ask("Password for sudo on " + l.where + ": ")
		if err != nil {
			_ = l.in.Close()
			return
		}
	}
	fmt.Fprintf(l.in, "%s\n", l.given)
}

// end passes the terminal on to the next host.
func (l *login) end(isAccepted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasEnded = true
	if !l.hasTurn {
		return
	}
	if isAccepted {
		l.terminal.accepted = l.given
	}
	l.terminal.turn.Unlock()
}
