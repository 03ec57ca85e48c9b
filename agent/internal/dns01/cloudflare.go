package dns01

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/libdns/cloudflare"
	"github.com/libdns/libdns"
)

// cloudflareTTL is the lowest that Cloudflare accepts.
const cloudflareTTL = time.Minute

type cloudflareAPI struct {
	token     string
	transport http.RoundTripper
	session   cloudflareSession
}

// NewCloudflare returns a provider that uses Cloudflare's API with the given token.
func NewCloudflare(token []byte) Provider {
	return &cloudflareAPI{token: string(token), transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}}
}

func (p *cloudflareAPI) add(ctx context.Context, r Record) error {
	if err := p.call(ctx, r, (*cloudflare.Provider).AppendRecords); !errors.Is(err, errRecordExists) {
		return err
	}
	return nil
}

func (p *cloudflareAPI) remove(ctx context.Context, r Record) error {
	return p.call(ctx, r, (*cloudflare.Provider).DeleteRecords)
}

func (p *cloudflareAPI) remedy(table string) string {
	return "check that the API token in " + table + ".key_file has the permissions Zone:Read and " +
		"DNS:Edit for this zone, then reload"
}

type cloudflareMethod func(*cloudflare.Provider, context.Context, string, []libdns.Record) ([]libdns.Record, error)

func (p *cloudflareAPI) call(ctx context.Context, r Record, method cloudflareMethod) error {
	client := &cloudflareClient{transport: p.transport}
	record := libdns.TXT{Name: libdns.RelativeName(r.Name, r.Zone), TTL: cloudflareTTL, Text: r.Value}
	_, err := method(&cloudflare.Provider{APIToken: p.token, HTTPClient: client}, ctx, trimDot(r.Zone), []libdns.Record{record})
	if client.err != nil {
		err = client.err
	}
	return p.hideToken(err)
}

func (p *cloudflareAPI) hideToken(err error) error {
	if err != nil && strings.Contains(err.Error(), p.token) {
		return errors.New(strings.ReplaceAll(err.Error(), p.token, "(secret)"))
	}
	return err
}

// cloudflareClient is the HTTP client for one call. It follows no redirects, limits the size of
// responses, and keeps the last error, because the library reports a failed search for a TXT record
// as a successful removal.
type cloudflareClient struct {
	transport  http.RoundTripper
	err        error
	retryAfter time.Duration
}

const maxAPIResponse = 1 << 20

func (c *cloudflareClient) Do(req *http.Request) (res *http.Response, err error) {
	defer func() { c.err = err }()
	if res, err = c.transport.RoundTrip(req); err != nil {
		return nil, err
	}
	c.retryAfter = parseRetryAfter(res)
	body, err := io.ReadAll(io.LimitReader(res.Body, maxAPIResponse))
	_ = res.Body.Close()
	if err == nil {
		err = checkAPIResponse(res.StatusCode, body)
	}
	if err != nil {
		return nil, err
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return res, nil
}

var (
	errRecordExists  = errors.New("the record already exists")
	errRecordMissing = errors.New("the record does not exist")
)

// checkAPIResponse returns the error that a response reports.
func checkAPIResponse(status int, body []byte) error {
	var res struct {
		Success bool
		Errors  []struct {
			Code    int
			Message string
		}
	}
	if json.Unmarshal(body, &res) == nil && res.Success && status/100 == 2 {
		return nil
	}
	text := fmt.Sprintf("the Cloudflare API returned status %d", status)
	for _, e := range res.Errors {
		switch e.Code {
		case 81057, 81058:
			return errRecordExists
		case 81044:
			return errRecordMissing
		}
		text += fmt.Sprintf(": %s (%d)", e.Message, e.Code)
	}
	return errors.New(text)
}
