package remote

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"backhand/agent/control"
	"backhand/gossip/text/human"
)

// ErrLost means that a connection has ended before the answer.
var ErrLost = errors.New("the connection was lost")

// maxLoginOutput limits the lines that may precede the greeting.
const maxLoginOutput = 1000

// Conn is a connection to the assistant on one host. Its calls must not overlap.
type Conn struct {
	Host control.Host // its name is printable
	Identity

	in   io.WriteCloser
	out  *json.Decoder
	wait func() // for the end of the process

	mu      sync.Mutex // serializes writes to in
	stopped chan struct{}
	stop    func()
}

// Open waits for an assistant's greeting on out, and asks for its identity.
func Open(in io.WriteCloser, out io.Reader) (*Conn, error) {
	lines := bufio.NewReader(out)
	for range maxLoginOutput {
		line, err := lines.ReadString('\n')
		if err != nil {
			break
		}
		if strings.TrimSpace(line) != greeting {
			continue
		}
		c := &Conn{in: in, out: json.NewDecoder(lines), wait: func() {}, stopped: make(chan struct{})}
		c.stop = sync.OnceFunc(func() {
			close(c.stopped)
			_ = in.Close()
		})
		go c.ping()
		if err := c.Refresh(); err != nil {
			c.Stop()
			return nil, err
		}
		if c.HasAgent() {
			c.Host = c.Hosts[0]
			c.Host.Name = human.Printable(c.Host.Name)
		}
		return c, nil
	}
	return nil, ErrLost
}

func (c *Conn) ping() {
	for tick := time.Tick(pingInterval); ; {
		select {
		case <-c.stopped:
			return
		case <-tick:
			_ = c.write(frame{}) // the next call notices a loss
		}
	}
}

func (c *Conn) write(f frame) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return json.NewEncoder(c.in).Encode(f)
}

// Call runs a method on the host. progress, which may be nil, gets the lines of [Server.Progress].
// They and the text of the error are printable, apart from the error's line breaks.
func Call[Out, In any](c *Conn, method string, in In, progress func(line string)) (out Out, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	if c.write(frame{Method: method, Body: body}) != nil {
		return out, ErrLost
	}
	for {
		var f frame
		switch {
		case c.out.Decode(&f) != nil:
			return out, ErrLost
		case f.IsFinal:
			if f.Body != nil {
				err = json.Unmarshal(f.Body, &out)
			}
			if f.Error != "" {
				err = errors.New(PrintableLines(f.Error))
			}
			return out, err
		case progress != nil:
			progress(human.Printable(f.Progress))
		}
	}
}

// Refresh asks the host for its identity again.
func (c *Conn) Refresh() (err error) {
	c.Identity, err = Call[Identity](c, helloMethod, struct{}{}, nil)
	return err
}

// Stop ends the context of the host's current method, whose answer still arrives. No call can follow.
func (c *Conn) Stop() { c.stop() }

// StopWith calls Stop when ctx is done, unless the result was called before.
func (c *Conn) StopWith(ctx context.Context) (cancel func() bool) {
	return context.AfterFunc(ctx, c.Stop)
}

// Close stops the assistant, and waits until it has cleaned up.
func (c *Conn) Close() {
	c.Stop()
	c.wait()
}

// Wrap adds the host's name to an error.
func (c *Conn) Wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", c.Host.Name, err)
}

// PrintableLines makes each line of a host's text safe for a terminal.
func PrintableLines(text string) string {
	lines := strings.Split(strings.NewReplacer("\t", "    ", "\r\n", "\n").Replace(text), "\n")
	for i, line := range lines {
		lines[i] = human.Printable(line)
	}
	return strings.Join(lines, "\n")
}
