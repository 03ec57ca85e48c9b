package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/status/athena"
)

// Bounds of what an engine answers, and of how long one waits for it.
const (
	maxAthenaResponseBytes = 17 << 20 // bytes; an engine writes at most about 16 MiB
	maxRemoteTextBytes     = 2000     // bytes that are shown of why it refused
	minAthenaTimeout       = 100 * time.Millisecond
	maxAthenaTimeout       = 5 * time.Minute
	defaultAthenaURL       = "http://127.0.0.1:4446/athena"
	defaultAthenaPath      = "/athena"
)

// athenaFlags say which engine is meant, and how it is asked.
func athenaFlags(more ...cli.Flag) []cli.Flag { return athenaFlagsWithConfig(configFlag(), more...) }

// athenaFlagsWithConfig are the same with another flag for the file.
func athenaFlagsWithConfig(file cli.Flag, more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{
		&cli.StringFlag{
			Name:        "engine",
			Usage:       "the `URL` of the engine (an agent's Athena API)",
			EnvVars:     []string{"BACKHAND_ENGINE"},
			DefaultText: "the first [athena] address in the configuration file, else " + defaultAthenaURL,
		},
		file,
		&cli.StringFlag{
			Name: "token-file", Usage: "authenticate to the engine with the token in `FILE`",
			EnvVars: []string{"BACKHAND_TOKEN_FILE"},
		},
		&cli.DurationFlag{
			Name: "timeout", Value: 5 * time.Second,
			Usage: "response timeout: a `DURATION` from 100ms to 5m",
		},
	}, more...)
}

// athenaClient is an athenaClient that is asked over HTTP.
type athenaClient struct {
	baseURL string // without slash at the end
	target  athena.Target
	timeout time.Duration
}

// athenaClientFromFlags returns the engine that is meant.
func athenaClientFromFlags(c *cli.Context) (*athenaClient, error) {
	timeout := c.Duration("timeout")
	if timeout < minAthenaTimeout || timeout > maxAthenaTimeout {
		return nil, usagef("%s: --timeout is %v, want a duration from 100ms to 5m",
			c.Command.Name, formatDuration(timeout))
	}
	baseURL, err := resolveAthenaURL(c)
	if err != nil {
		return nil, err
	}
	token := ""
	if file := c.String("token-file"); file != "" {
		if token, err = config.ReadToken(file); err != nil {
			return nil, err
		}
	}
	return newAthenaClient(baseURL, token, timeout), nil
}

// resolveAthenaURL returns where the engine is: as the command line says, or else as the file does.
func resolveAthenaURL(c *cli.Context) (string, error) {
	if text := c.String("engine"); text != "" {
		baseURL, err := parseAthenaURL(text)
		if err != nil {
			return "", usagef("%s: --engine is %q, %v", c.Command.Name, text, err)
		}
		return baseURL, nil
	}
	file := c.String("config")
	if c.IsSet("config") {
		if _, err := os.Stat(file); err != nil {
			return "", fmt.Errorf("find the engine: %w (--engine names it without a file)", err)
		}
	}
	baseURL, err := config.EngineURL(file)
	return cmp.Or(baseURL, defaultAthenaURL), err
}

// parseAthenaURL reads http://host:port/path, where the path may be missing.
func parseAthenaURL(text string) (string, error) {
	const want = "want a URL such as " + defaultAthenaURL
	text = strings.TrimSpace(text)
	first, _, _ := strings.Cut(text, "/")
	if _, port, err := net.SplitHostPort(first); err == nil && isPort(port) {
		text = "http://" + text // as athena.listen has it
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Opaque != "" || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https":
		return "", errors.New(want)
	case u.Port() != "" && !isPort(u.Port()):
		return "", errors.New(want + ", with a port from 1 to 65535")
	case u.User != nil || u.RawQuery != "" || u.ForceQuery || strings.Contains(text, "#"):
		return "", errors.New(want + ", without user, query or fragment (--token-file is for tokens)")
	}
	if u.Path = strings.TrimRight(u.Path, "/"); u.Path == "" {
		u.Path = defaultAthenaPath
	}
	u.RawPath = ""
	return u.String(), nil
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

func newAthenaClient(baseURL, token string, timeout time.Duration) *athenaClient {
	u, _ := url.Parse(baseURL) // nil for an athena.path that is none: see do
	return &athenaClient{baseURL: baseURL, target: athena.Target{URL: u, Token: token}, timeout: timeout}
}

// get asks, and wants JSON. What is refused is an error.
func (e *athenaClient) get(ctx context.Context, endpoint string) (athena.Reply, error) {
	return e.do(ctx, endpoint, nil)
}

// post sends arguments as JSON, and wants JSON.
func (e *athenaClient) post(ctx context.Context, endpoint string, arguments any) (athena.Reply, error) {
	body, err := json.Marshal(arguments)
	if err != nil {
		return athena.Reply{}, err
	}
	return e.do(ctx, endpoint, body)
}

func (e *athenaClient) do(ctx context.Context, endpoint string, body []byte) (athena.Reply, error) {
	if e.target.URL == nil {
		return athena.Reply{}, fmt.Errorf("%q is no URL: correct athena.path, or name the engine with --engine", e.baseURL)
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	r, err := e.target.Ask(ctx, endpoint, body, maxAthenaResponseBytes)
	switch {
	case err != nil:
		return r, e.describeError(err)
	case r.Refusal != "" && r.Status == http.StatusUnauthorized:
		return r, fmt.Errorf("the engine at %s: %s (--token-file names the file with it)", e.baseURL, sanitizeRemoteText(r.Refusal))
	case r.Refusal != "":
		return r, fmt.Errorf("the engine at %s: %s", e.baseURL, sanitizeRemoteText(r.Refusal))
	case r.Status == http.StatusOK && (r.JSON || len(r.Body) == 0):
		return r, nil
	case r.Status == http.StatusServiceUnavailable && r.JSON: // an answer, too: nobody is eligible
		return r, nil
	}
	return r, fmt.Errorf("what answers at %s is no engine: %d %s; --engine names another URL", e.baseURL, r.Status, http.StatusText(r.Status))
}

// describeError says what to do about an engine that does not answer.
func (e *athenaClient) describeError(err error) error {
	var netErr net.Error
	switch {
	case errors.Is(err, context.Canceled):
		return err
	case errors.As(err, &netErr) && netErr.Timeout():
		return fmt.Errorf("the engine at %s did not answer within %v: is a firewall in between? (--timeout waits longer)", e.baseURL, e.timeout)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("no engine answers at %s: does an agent run there, with that address in [athena]? (--engine names another URL)",
			e.baseURL)
	}
	return fmt.Errorf("the engine at %s: %s", e.baseURL, sanitizeRemoteText(err.Error())) // a certificate's names, say, are whatever it has
}

// decodeReply reads the JSON of a reply.
func (e *athenaClient) decodeReply(r athena.Reply, into any) error {
	if err := json.Unmarshal(r.Body, into); err != nil {
		return fmt.Errorf("the engine at %s answers with other JSON than this program reads; is it of another version? %s", e.baseURL,
			sanitizeRemoteText(err.Error()))
	}
	return nil
}
