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
	maxEngineReply   = 17 << 20 // bytes; an engine writes at most about 16 MiB
	maxEngineError   = 2000     // bytes that are shown of why it refused
	leastEngineWait  = 100 * time.Millisecond
	mostEngineWait   = 5 * time.Minute
	defaultEngineURL = "http://127.0.0.1:4446/athena"
	defaultAthena    = "/athena"
)

// engineFlags say which engine is meant, and how it is asked.
func engineFlags(more ...cli.Flag) []cli.Flag { return engineFlagsWith(configFlag(), more...) }

// engineFlagsWith are the same with another flag for the file.
func engineFlagsWith(file cli.Flag, more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{
		&cli.StringFlag{
			Name:        "engine",
			Usage:       "the `URL` of the engine (an agent's Athena API)",
			EnvVars:     []string{"BACKHAND_ENGINE"},
			DefaultText: "the first [athena] address in the configuration file, else " + defaultEngineURL,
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

// engine is an engine that is asked over HTTP.
type engine struct {
	url    string // without slash at the end
	target athena.Target
	wait   time.Duration
}

// engineOf returns the engine that is meant.
func engineOf(c *cli.Context) (*engine, error) {
	wait := c.Duration("timeout")
	if wait < leastEngineWait || wait > mostEngineWait {
		return nil, usagef("%s: --timeout is %v, want a duration from 100ms to 5m",
			c.Command.Name, shortTime(wait))
	}
	at, err := engineURL(c)
	if err != nil {
		return nil, err
	}
	token := ""
	if file := c.String("token-file"); file != "" {
		if token, err = config.ReadToken(file); err != nil {
			return nil, err
		}
	}
	return newEngine(at, token, wait), nil
}

// engineURL returns where the engine is: as the command line says, or else as the file does.
func engineURL(c *cli.Context) (string, error) {
	if text := c.String("engine"); text != "" {
		at, err := parseEngineURL(text)
		if err != nil {
			return "", usagef("%s: --engine is %q, %v", c.Command.Name, text, err)
		}
		return at, nil
	}
	file := c.String("config")
	if c.IsSet("config") {
		if _, err := os.Stat(file); err != nil {
			return "", fmt.Errorf("find the engine: %w (--engine names it without a file)", err)
		}
	}
	at, err := config.EngineURL(file)
	return cmp.Or(at, defaultEngineURL), err
}

// parseEngineURL reads http://host:port/path, where the path may be missing.
func parseEngineURL(text string) (string, error) {
	const want = "want a URL such as " + defaultEngineURL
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
		u.Path = defaultAthena
	}
	u.RawPath = ""
	return u.String(), nil
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

func newEngine(at, token string, wait time.Duration) *engine {
	u, _ := url.Parse(at) // nil for an athena.path that is none: see do
	return &engine{url: at, target: athena.Target{URL: u, Token: token}, wait: wait}
}

// get asks, and wants JSON. What is refused is an error.
func (e *engine) get(ctx context.Context, place string) (athena.Reply, error) {
	return e.do(ctx, place, nil)
}

// post sends arguments as JSON, and wants JSON.
func (e *engine) post(ctx context.Context, place string, arguments any) (athena.Reply, error) {
	body, err := json.Marshal(arguments)
	if err != nil {
		return athena.Reply{}, err
	}
	return e.do(ctx, place, body)
}

func (e *engine) do(ctx context.Context, place string, body []byte) (athena.Reply, error) {
	if e.target.URL == nil {
		return athena.Reply{}, fmt.Errorf("%q is no URL: correct athena.path, or name the engine with --engine", e.url)
	}
	ctx, cancel := context.WithTimeout(ctx, e.wait)
	defer cancel()
	r, err := e.target.Ask(ctx, place, body, maxEngineReply)
	switch {
	case err != nil:
		return r, e.explain(err)
	case r.Refusal != "" && r.Status == http.StatusUnauthorized:
		return r, fmt.Errorf("the engine at %s: %s (--token-file names the file with it)", e.url, shown(r.Refusal))
	case r.Refusal != "":
		return r, fmt.Errorf("the engine at %s: %s", e.url, shown(r.Refusal))
	case r.Status == http.StatusOK && (r.JSON || len(r.Body) == 0):
		return r, nil
	case r.Status == http.StatusServiceUnavailable && r.JSON: // an answer, too: nobody is eligible
		return r, nil
	}
	return r, fmt.Errorf("what answers at %s is no engine: %d %s; --engine names another URL", e.url, r.Status, http.StatusText(r.Status))
}

// explain says what to do about an engine that does not answer.
func (e *engine) explain(err error) error {
	var late net.Error
	switch {
	case errors.Is(err, context.Canceled):
		return err
	case errors.As(err, &late) && late.Timeout():
		return fmt.Errorf("the engine at %s did not answer within %v: is a firewall in between? (--timeout waits longer)", e.url, e.wait)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("no engine answers at %s: does an agent run there, with that address in [athena]? (--engine names another URL)",
			e.url)
	}
	return fmt.Errorf("the engine at %s: %s", e.url, shown(err.Error())) // a certificate's names, say, are whatever it has
}

// decode reads the JSON of a reply.
func (e *engine) decode(r athena.Reply, into any) error {
	if err := json.Unmarshal(r.Body, into); err != nil {
		return fmt.Errorf("the engine at %s answers with other JSON than this program reads; is it of another version? %s", e.url,
			shown(err.Error()))
	}
	return nil
}
