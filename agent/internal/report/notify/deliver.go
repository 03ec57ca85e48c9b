package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/hostnet"
	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

const deliveryTimeout = 10 * time.Second

// DeliveryError is a failed delivery. It never contains the URL.
type DeliveryError struct{ Cause, Remedy string }

// DeliverFunc sends one message.
type DeliverFunc func(context.Context, Message) *DeliveryError

// NewDeliverFunc returns the function for the destination in cfg, or nil if it has none.
func NewDeliverFunc(cfg config.Notify, network hostnet.Network) DeliverFunc {
	if cfg.Program == "" && cfg.URL == nil {
		return nil
	}
	return func(ctx context.Context, m Message) *DeliveryError {
		ctx, cancel := context.WithTimeout(ctx, deliveryTimeout)
		defer cancel()
		m = prepare(m)
		if cfg.Program != "" {
			return runProgram(ctx, cfg.Program, m)
		}
		return post(ctx, cfg, network, m)
	}
}

// prepare makes m safe and short enough for any destination.
func prepare(m Message) Message {
	m.Title = neutralize(human.Truncate(m.Title, maxTitleBytes))
	m.Body = neutralize(m.Body)
	return m
}

// Paths and host names from clients can appear in a message. Chat services read mentions, links and
// markup even in plain text, and mail reads commands after a tilde, so similar characters replace
// those. An underscore within a word is no markup.
var (
	markupReplacer = strings.NewReplacer(
		"@", "＠", "<", "‹", ">", "›", "`", "'", "*", "∗", "~", "∼", "](", "] (", "://", ":∕∕", "||", "¦¦")
	outerUnderscores = regexp.MustCompile(`\b_+|_+\b`)
)

func neutralize(text string) string {
	return outerUnderscores.ReplaceAllString(markupReplacer.Replace(text), "＿")
}

var levelNames = map[finding.Level]string{finding.LevelWell: "ok", finding.LevelLook: "warning", finding.LevelErrors: "critical"}

// runProgram discards the program's output, which may contain credentials.
func runProgram(ctx context.Context, program string, m Message) *DeliveryError {
	cmd := component.Program{
		Path: program, Args: []string{m.Title}, Input: m.Body + "\n",
		Env: append(os.Environ(), "BACKHAND_LEVEL="+levelNames[m.Level]),
	}
	err := cmd.Run(ctx)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("it did not finish within %v", deliveryTimeout)
	}
	return &DeliveryError{"notify.program failed: " + err.Error(), "run it by hand as the agent's user to see its output"}
}

// ntfyPriorities makes a phone ring only if clients get errors.
var ntfyPriorities = map[finding.Level]string{finding.LevelWell: "low", finding.LevelLook: "default", finding.LevelErrors: "urgent"}

type slackMessage struct {
	Text     string `json:"text"`
	Markdown bool   `json:"mrkdwn"`
}

// Google Chat rejects unknown fields.
type googleChatMessage struct {
	Text string `json:"text"`
}

type discordMessage struct {
	Content  string `json:"content"`
	Mentions struct {
		Parse [0]string `json:"parse"` // none
	} `json:"allowed_mentions"`
}

// encodeWebhook returns the body and the headers for a value of config.Notify.Format.
func encodeWebhook(format string, m Message) ([]byte, http.Header) {
	var body []byte // marshaling these types cannot fail
	switch text := m.Title + "\n" + m.Body; format {
	case "slack":
		body, _ = json.Marshal(slackMessage{Text: strings.ReplaceAll(text, "&", "&amp;")})
	case "google_chat":
		body, _ = json.Marshal(googleChatMessage{text})
	case "discord":
		body, _ = json.Marshal(discordMessage{Content: text})
	default:
		return []byte(m.Body), http.Header{
			"Content-Type": {"text/plain; charset=utf-8"}, "Priority": {ntfyPriorities[m.Level]},
			"Title": {mime.BEncoding.Encode("utf-8", m.Title)},
		}
	}
	return body, http.Header{"Content-Type": {"application/json"}}
}

// refusals explains the values of config.Notify.Format for URLs that would not show the message.
var refusals = map[string]*DeliveryError{
	"teams": {
		"notify.url_file has a Teams workflow, which accepts plain messages but does not show them",
		`send a card from notify.program instead, or set format = "slack" if your own flow reads the field text`,
	},
	"telegram": {
		"notify.url_file has a Telegram URL without a chat",
		"use the form api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT, and reload",
	},
}

func post(ctx context.Context, cfg config.Notify, network hostnet.Network, m Message) *DeliveryError {
	const remedy = "check the URL in notify.url_file, notify.format, and that this host may connect there, " +
		"and reload after a change"
	if refusal := refusals[cfg.Format]; refusal != nil {
		return refusal
	}
	body, header := encodeWebhook(cfg.Format, m)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, string(cfg.URL), bytes.NewReader(body))
	if err != nil {
		return &DeliveryError{"the URL is invalid", remedy}
	}
	req.Header = header
	client := &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true,
			DialContext: func(ctx context.Context, kind, addr string) (net.Conn, error) {
				return network.Dial(ctx, new(net.Dialer), kind, addr)
			},
		},
	}
	res, err := client.Do(req)
	if err != nil {
		return &DeliveryError{describeRequestError(err), remedy}
	}
	_ = res.Body.Close() // it may repeat the URL
	if res.StatusCode/100 != 2 {
		return &DeliveryError{fmt.Sprint("the webhook responded with status ", res.StatusCode), remedy}
	}
	return nil
}

// describeRequestError omits the URL, and anything from the server, which may repeat the URL.
func describeRequestError(err error) string {
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		return "cannot look up the webhook's host: " + e.Err
	}
	if e, ok := errors.AsType[*url.Error](err); ok && e.Timeout() {
		return fmt.Sprint("the webhook did not respond within ", deliveryTimeout)
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return "the connection to the webhook failed: " + e.Err.Error()
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "the webhook's certificate is not valid: " + e.Err.Error()
	}
	return "the webhook sent no valid response"
}
