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

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/gossip/text/human"
)

const (
	maxAthenaResponseBytes = 17 << 20 // the API sends at most about 16 MiB
	maxRemoteTextBytes     = 2000     // longer error messages are truncated for display
	minAthenaTimeout       = 100 * time.Millisecond
	maxAthenaTimeout       = 5 * time.Minute
	defaultAthenaURL       = "http://127.0.0.1:4446/athena"
	defaultAthenaPath      = "/athena"
)

// athenaFlags returns the flags that configure the Athena API client, followed by more.
func athenaFlags(more ...cli.Flag) []cli.Flag { return athenaFlagsWithConfig(configFlag(), more...) }

// athenaFlagsWithConfig is like athenaFlags, but uses file as the --config flag.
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

// athenaClient is an HTTP client for an agent's Athena API, which messages call an engine.
type athenaClient struct {
	baseURL string // has no trailing slash
	target  athena.Target
	timeout time.Duration
}

func athenaClientFromFlags(c *cli.Context) (*athenaClient, error) {
	timeout := c.Duration("timeout")
	if timeout < minAthenaTimeout || timeout > maxAthenaTimeout {
		return nil, usagef("%s: --timeout is %v, want a duration from 100ms to 5m",
			c.Command.Name, human.FormatDuration(timeout))
	}
	baseURL, err := resolveAthenaURL(c)
	if err != nil {
		return nil, err
	}
	token := ""
	if file := c.String("token-file"); file != "" {
		token, err = config.ReadToken(file)
		if err != nil {
			return nil, err
		}
	}
	return newAthenaClient(baseURL, token, timeout), nil
}

// resolveAthenaURL returns the URL from --engine, the configuration or the default, in that order.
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
			return "", fmt.Errorf("find the engine: %w (use --engine to give its URL)", err)
		}
	}
	baseURL, err := config.EngineURL(file)
	return cmp.Or(baseURL, defaultAthenaURL), err
}

// parseAthenaURL validates and normalizes http://host:port/path. The path is optional.
func parseAthenaURL(text string) (string, error) {
	const want = "want a URL such as " + defaultAthenaURL
	text = strings.TrimSpace(text)
	first, _, _ := strings.Cut(text, "/")
	if _, port, err := net.SplitHostPort(first); err == nil && isPort(port) {
		text = "http://" + text // accept host:port, the format of athena.listen
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Opaque != "" || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https"):
		return "", errors.New(want)
	case u.Port() != "" && !isPort(u.Port()):
		return "", errors.New(want + ", with a port from 1 to 65535")
	case u.User != nil || u.RawQuery != "" || u.ForceQuery || strings.Contains(text, "#"):
		return "", errors.New(want + ", without user, query or fragment (--token-file is for tokens)")
	}
	u.Path = strings.TrimRight(u.Path, "/")
	if u.Path == "" {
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
	u, _ := url.Parse(baseURL) // nil if athena.path is invalid; do reports that
	return &athenaClient{baseURL: baseURL, target: athena.Target{URL: u, Token: token}, timeout: timeout}
}

// get requests JSON from an endpoint. It returns an error if the API rejects the request.
func (c *athenaClient) get(ctx context.Context, endpoint string) (athena.Reply, error) {
	return c.do(ctx, endpoint, nil)
}

// post is like get, but sends arguments as a JSON body.
func (c *athenaClient) post(ctx context.Context, endpoint string, arguments any) (athena.Reply, error) {
	body, err := json.Marshal(arguments)
	if err != nil {
		return athena.Reply{}, err
	}
	return c.do(ctx, endpoint, body)
}

func (c *athenaClient) do(ctx context.Context, endpoint string, body []byte) (athena.Reply, error) {
	if c.target.URL == nil {
		return athena.Reply{}, fmt.Errorf("%q is not a URL: correct athena.path, or use --engine", c.baseURL)
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	r, err := c.target.Ask(ctx, endpoint, body, maxAthenaResponseBytes)
	switch {
	case err != nil:
		return r, c.describeError(err)
	case r.Refusal != "" && r.Status == http.StatusUnauthorized:
		return r, fmt.Errorf("the engine at %s: %s (use --token-file)", c.baseURL, sanitizeRemoteText(r.Refusal))
	case r.Refusal != "":
		return r, fmt.Errorf("the engine at %s: %s", c.baseURL, sanitizeRemoteText(r.Refusal))
	case r.Status == http.StatusOK && (r.JSON || len(r.Body) == 0):
		return r, nil
	case r.Status == http.StatusServiceUnavailable && r.JSON: // valid reply: no eligible member
		return r, nil
	}
	return r, fmt.Errorf("the server at %s is not an engine: %d %s; use --engine for another URL",
		c.baseURL, r.Status, http.StatusText(r.Status))
}

// describeError turns a transport error into a message that suggests a fix.
func (c *athenaClient) describeError(err error) error {
	var netErr net.Error
	switch {
	case errors.Is(err, context.Canceled):
		return err
	case errors.As(err, &netErr) && netErr.Timeout():
		return fmt.Errorf("the engine at %s did not answer within %v: check the firewall, "+
			"or raise --timeout", c.baseURL, c.timeout)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("no engine answers at %s: check that an agent has this address in "+
			"[athena], or use --engine for another URL", c.baseURL)
	}
	// The error may quote names from an untrusted certificate.
	return fmt.Errorf("the engine at %s: %s", c.baseURL, sanitizeRemoteText(err.Error()))
}

func (c *athenaClient) decodeReply(r athena.Reply, into any) error {
	if err := json.Unmarshal(r.Body, into); err != nil {
		return fmt.Errorf("the engine at %s sent unexpected JSON, and may run another version: %s",
			c.baseURL, sanitizeRemoteText(err.Error()))
	}
	return nil
}
