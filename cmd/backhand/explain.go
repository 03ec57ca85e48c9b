package main

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/candidacy"
)

func explainCommand() *cli.Command {
	return &cli.Command{
		Name:      "explain",
		Usage:     "show which member the running agent would choose for a URL, and why",
		ArgsUsage: "URL",
		Description: "Runs the chain (balancing policy) of the URL's route without sending a " +
			"request. For each step, it shows the remaining members, the values that the step " +
			"used, and why other members were dropped. Random choices differ between runs unless " +
			"you give --seed.\n\n" +
			"With --node, it traces one member: its position after each step, and why it was " +
			"dropped or not chosen. With --file, it needs no agent and shows the route, chain, " +
			"headers and limits that apply to the request in that configuration.",
		Flags: controlFlags(
			&cli.StringFlag{
				Name:  "file",
				Usage: "use this configuration `FILE` instead of a running agent",
			},
			&cli.StringFlag{Name: "client", Usage: "the client's `ADDRESS`"},
			&cli.StringSliceFlag{
				Name:  "cookie",
				Usage: "add a request cookie, `NAME=VALUE`; may be repeated",
			},
			&cli.StringSliceFlag{
				Name:  "header",
				Usage: "add a request header, `NAME: VALUE`; may be repeated",
			},
			&cli.StringFlag{Name: "method", Value: http.MethodGet, Usage: "the request's `METHOD`"},
			&cli.StringFlag{
				Name:  "node",
				Usage: "trace one member, given by `NAME`, address (host:port) or id",
			},
			&cli.BoolFlag{Name: "all", Usage: "show all members at each step, not the first few"},
			&cli.Uint64Flag{
				Name:  "seed",
				Usage: "seed random choices with `NUMBER`, for repeatable results",
			},
			jsonFlag(),
		),
		Action: withArgs(1, 1, func(c *cli.Context) error {
			q, err := question(c)
			if err != nil {
				return err
			}
			e, err := explain(c, q)
			if err != nil {
				return err
			}
			if q.Node != "" && choseBy(e) && len(e.Traces) == 0 {
				return noSuchMember(q.Node, e)
			}
			fmt.Fprint(c.App.ErrWriter, encodingNote(c.Args().First(), q.Target))
			if c.Bool("json") {
				return printJSON(c.App.Writer, e)
			}
			p := explainPrinter{w: c.App.Writer, all: c.Bool("all")}
			switch {
			case c.IsSet("file"):
				p.route(e)
			case len(e.Traces) > 0:
				p.traces(e)
			default:
				p.explanation(e)
			}
			return nil
		}),
	}
}

// explain asks the running agent, or the file.
func explain(c *cli.Context, q agent.Question) (e agent.Explanation, err error) {
	if !c.IsSet("file") {
		running, err := client(c)
		if err != nil {
			return e, err
		}
		return running.Explain(c.Context, q)
	}
	if q.Node != "" {
		return e, usagef("explain: --node needs a running agent: remove --file or --node")
	}
	cfg, err := config.Load(c.String("file"), candidacy.Builtin(), config.Elsewhere())
	if err != nil {
		return e, err
	}
	return agent.ExplainFile(cfg, q)
}

// question makes the request that is asked about.
func question(c *cli.Context) (agent.Question, error) {
	host, target, ok := splitURL(c.Args().First(), c.String("method"))
	if !ok {
		return agent.Question{}, usagef("explain: invalid URL %q, want http://host/path or /path",
			c.Args().First())
	}
	q := agent.Question{
		Method: c.String("method"), Host: host, Target: target,
		Client: netip.IPv4Unspecified(), Header: http.Header{}, Node: c.String("node"),
	}
	if scheme, _, _ := strings.Cut(c.Args().First(), "://"); host != "" {
		q.Scheme = strings.ToLower(scheme)
	}
	var err error
	for _, field := range c.StringSlice("header") {
		name, value, ok := strings.Cut(field, ":")
		if !ok {
			return q, usagef("explain: --header is %q, want NAME: VALUE", field)
		}
		q.Header.Add(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	for _, cookie := range c.StringSlice("cookie") {
		q.Header.Add("Cookie", cookie)
	}
	if c.IsSet("seed") {
		seed := c.Uint64("seed")
		q.Seed = &seed
	}
	if c.IsSet("client") {
		if q.Client, err = netip.ParseAddr(c.String("client")); err != nil {
			return q, usagef("explain: --client is %q, want an IP address", c.String("client"))
		}
	}
	return q, nil
}

// splitURL returns what a client sends for a URL: as it is written, since the spelling may matter, but with spaces and letters
// outside ASCII encoded, as browsers do. Scheme and host may lack, as in a request. OPTIONS takes an asterisk, too, and
// CONNECT host:port.
func splitURL(text, method string) (host, target string, ok bool) {
	text, _, _ = strings.Cut(text, "#") // clients keep that for themselves
	scheme, rest, hasHost := strings.Cut(text, "://")
	switch {
	case strings.HasPrefix(text, "/"), method == http.MethodConnect, method == http.MethodOptions && text == "*":
		return "", encodeText(text), text != ""
	case !hasHost || !strings.EqualFold(scheme, "http") && !strings.EqualFold(scheme, "https"):
		return "", "", false
	}
	n := strings.IndexAny(rest, "/?")
	if n < 0 {
		n = len(rest)
	}
	host, target = rest[strings.LastIndexByte(rest[:n], '@')+1:n], rest[n:]
	if !strings.HasPrefix(target, "/") {
		target = "/" + target
	}
	return host, encodeText(target), host != ""
}

// encodingNote returns what is to be said if the target that is explained is not the one written in the URL, else "".
func encodingNote(url, target string) string {
	url, _, _ = strings.Cut(url, "#")
	if strings.HasSuffix(url, strings.TrimPrefix(target, "/")) {
		return ""
	}
	return "Explaining " + target + ", as a browser encodes it. Unencoded, as curl sends a " +
		"query, the request gets 400.\n"
}

func encodeText(url string) string {
	var b strings.Builder
	for _, c := range []byte(url) {
		if c == ' ' || c >= 0x80 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}
