package dnszone

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/gossip/pace"
)

const (
	cloudflareZonesURL = "https://api.cloudflare.com/client/v4/zones"
	maxAPIResponse     = 1 << 20
	// The pause after status 429 without Retry-After, and the longest pause.
	defaultRetryAfter, maxRetryAfter = 5 * time.Minute, time.Hour
)

// cloudflareAPI is a client of Cloudflare's API. It follows no redirects.
type cloudflareAPI struct {
	token     string
	transport http.RoundTripper

	mu      sync.Mutex
	zoneIDs map[string]string // of active zones
	retryAt time.Time
}

// NewCloudflare returns a provider that uses Cloudflare's API with the given token.
func NewCloudflare(token []byte) Provider {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	return &cloudflareAPI{token: string(token), transport: transport, zoneIDs: map[string]string{}}
}

func (p *cloudflareAPI) remedy(table string) string {
	return "check that the API token in " + table + ".key_file has the permissions Zone:Read and " +
		"DNS:Edit for this zone, then reload"
}

type cloudflareZone struct{ ID, Status string }

// findRecordsPath returns the API path of a zone's records. A domain that has changed accounts has
// a moved or pending zone beside the active one, and a new domain has only a pending one.
func (p *cloudflareAPI) findRecordsPath(ctx context.Context, zone string) (string, error) {
	zone = trimDot(zone)
	p.mu.Lock()
	id := p.zoneIDs[zone]
	p.mu.Unlock()
	if id == "" {
		zones, err := listItems[cloudflareZone](ctx, p, "?name="+url.QueryEscape(zone))
		active := slices.IndexFunc(zones, func(z cloudflareZone) bool { return z.Status == "active" })
		switch {
		case err != nil:
			return "", err
		case active >= 0:
			id = zones[active].ID
			p.mu.Lock()
			p.zoneIDs[zone] = id
			p.mu.Unlock()
		case len(zones) == 1:
			id = zones[0].ID
		default:
			return "", fmt.Errorf("the API token gives access to no active zone named %s", zone)
		}
	}
	return "/" + url.PathEscape(id) + "/dns_records", nil
}

func listItems[T cloudflareZone | cloudflareRecord](ctx context.Context, p *cloudflareAPI, path string) ([]T, error) {
	body, err := p.request(ctx, http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	var list struct{ Result []T }
	err = json.Unmarshal(body, &list)
	return list.Result, err
}

// request calls the API unless it has asked for a pause, and returns the body of the response.
func (p *cloudflareAPI) request(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	p.mu.Lock()
	wait := time.Until(p.retryAt)
	p.mu.Unlock()
	if wait > 0 {
		return nil, fmt.Errorf("the rate limit of the Cloudflare API lasts for another %v", wait.Round(time.Second))
	}
	req, err := http.NewRequestWithContext(ctx, method, cloudflareZonesURL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+p.token)
	req.Header.Set("Content-Type", "application/json")
	res, err := p.transport.RoundTrip(req)
	if err != nil {
		return nil, p.hideToken(err)
	}
	defer res.Body.Close()
	if pause := requestedPause(res); pause > 0 {
		p.mu.Lock()
		p.retryAt = time.Now().Add(pause)
		p.mu.Unlock()
	}
	body, err = io.ReadAll(io.LimitReader(res.Body, maxAPIResponse))
	if err == nil {
		err = checkAPIResponse(res.StatusCode, body)
	}
	err = p.hideToken(err)
	if slices.Contains([]int{http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden}, res.StatusCode) &&
		!errors.Is(err, errRecordExists) && !errors.Is(err, errRecordMissing) {
		err = explainRejectedToken(p.token, err)
	}
	return body, err
}

func (p *cloudflareAPI) hideToken(err error) error {
	if err != nil && strings.Contains(err.Error(), p.token) {
		return errors.New(strings.ReplaceAll(err.Error(), p.token, "(secret)"))
	}
	return err
}

// requestedPause returns the pause that a response asks for, or 0.
func requestedPause(res *http.Response) time.Duration {
	switch header := res.Header.Get("Retry-After"); {
	case header != "" && res.StatusCode >= 400:
		return pace.RetryAfter(header, time.Now(), maxRetryAfter)
	case res.StatusCode == http.StatusTooManyRequests:
		return defaultRetryAfter
	}
	return 0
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
