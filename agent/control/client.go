package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/hostnet"
	"backhand/gossip/pace"
	"backhand/gossip/wire"
	"backhand/proxy"
	"backhand/status"
)

// Aliases for the argument and result types of Explain, so that callers need not import proxy.

// Client sends commands to the local agent over its control socket.
type Client struct {
	socket string
	http   http.Client
}

// NewClient returns a client for the agent that uses stateDir.
func NewClient(stateDir string) *Client { return NewClientOn(stateDir, hostnet.System) }

func NewClientOn(stateDir string, network hostnet.Network) *Client {
	c := &Client{socket: filepath.Join(stateDir, Socket)}
	c.http.Timeout = 30 * time.Second
	c.http.Transport = &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return network.Dial(ctx, new(net.Dialer), "unix", c.socket)
		},
	}
	return c
}

// ConfigError reports that the agent rejected a configuration. Lines holds one error per line.
type ConfigError struct{ Lines string }

// Error returns the lines.
func (e *ConfigError) Error() string { return e.Lines }

// View returns the data of the agent's status page.
func (c *Client) View(ctx context.Context) (v status.View, err error) {
	return v, c.Call(ctx, http.MethodGet, "/view", nil, &v)
}

// Explain returns how the agent would route a request, and why.
func (c *Client) Explain(ctx context.Context, q proxy.Question) (e proxy.Explanation, err error) {
	return e, c.Call(ctx, http.MethodPost, "/explain", q, &e)
}

// Reload makes the agent reload its configuration file. It returns warnings about changes that cut
// the host off from its web servers or from nodes that it needs. If strict is set and anyway is not,
// the agent rejects such a change with a [ConfigError]. If anyway is set, it also applies gossip
// keys that would cut it off from other agents.
func (c *Client) Reload(ctx context.Context, anyway, strict bool) (warnings []string, err error) {
	path := "/reload"
	if anyway {
		path += "?yes"
	} else if strict {
		path += "?strict"
	}
	err = c.Call(ctx, http.MethodPost, path, nil, &warnings)
	if err == io.EOF { // an empty body
		return nil, nil
	}
	return warnings, err
}

// KeyCheckRequest asks whether new keys would partition the cluster. It contains no secrets.
type KeyCheckRequest struct {
	Cluster string       `json:"Cluster"`
	Keys    *status.Keys `json:"Keys"`          // nil for no keys
	TLS     bool         `json:"TLS,omitempty"` // gossip.tls
}

// CutOff describes the nodes that the agent would lose contact with if it used the keys and the
// gossip.tls of cfg. It returns "" if there are none.
func (c *Client) CutOff(ctx context.Context, cfg *config.Config) (text string, err error) {
	ring, err := cfg.Keyring()
	if err != nil {
		return "", err
	}
	return text, c.Call(ctx, http.MethodPost, "/keys", KeyCheckRequest{cfg.Cluster, KeyringStatus(ring), cfg.Gossip.TLS}, &text)
}

func (c *Client) Call(ctx context.Context, method, path string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://agent"+path, &body)
	if err != nil {
		return err
	}
	res, err := c.http.Do(req)
	if err != nil {
		return c.wrapDialError(path, err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return ResponseError(res)
	}
	if out == nil {
		return nil
	}
	return json.NewDecoder(res.Body).Decode(out)
}

// callAfterUpgrade is like Call, but waits up to 20 s for an upgrade of the agent.
func (c *Client) callAfterUpgrade(ctx context.Context, method, path string, in, out any) error {
	for tries := 1; ; tries++ {
		err := c.Call(ctx, method, path, in, out)
		if !errors.Is(err, component.ErrUpgrading) || tries == 100 || !pace.Sleep(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

// ResponseError returns the error that a response other than 200 stands for.
func ResponseError(res *http.Response) error {
	if res.StatusCode == http.StatusNotFound {
		return fmt.Errorf("%w: the running agent is older than this binary; "+
			"run backhand upgrade, or systemctl restart backhand",
			errors.ErrUnsupported)
	}
	body, _ := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	text := strings.TrimSpace(string(body))
	switch {
	case res.StatusCode == http.StatusUnprocessableEntity:
		return &ConfigError{text}
	case text == component.ErrUpgrading.Error():
		return component.ErrUpgrading
	}
	return errors.New(text)
}

// wrapDialError adds advice to an error from reaching the control socket.
func (c *Client) wrapDialError(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		otherwise := ""
		if strings.HasPrefix(path, "/reload") {
			otherwise = "; an agent started on a read-only or full disk has no socket, " +
				"so reload it with SIGHUP: systemctl kill -s HUP --kill-who=main backhand"
		}
		return fmt.Errorf("no agent is listening on %s: start one, "+
			"or select another state_dir with --config or --state-dir%s", c.socket, otherwise)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("permission denied for %s: run this command as root or as the agent's user",
			c.socket)
	}
	return fmt.Errorf("control socket %s: %w", c.socket, errors.Unwrap(err))
}

// SendTestNotification makes the agent send a test message to the destination in [config.Notify].
func (c *Client) SendTestNotification(ctx context.Context) error {
	return c.Call(ctx, http.MethodPost, "/notify/test", struct{}{}, nil)
}

// Socket is the name of the Unix socket in state_dir on which the agent accepts commands.
// Write permission on it grants access to all commands. They are never served over TCP.
const Socket = "control.sock"

func KeyringStatus(ring *wire.Keyring) *status.Keys {
	if ring == nil {
		return nil
	}
	return &status.Keys{Mode: ring.Mode().String(), Sealing: ring.Sealing(), Held: ring.Held()}
}
