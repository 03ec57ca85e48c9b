package dns01

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// The library for TXT records has no batches, so address records use the API directly.

const (
	cloudflareZonesURL = "https://api.cloudflare.com/client/v4/zones"
	// The pause after status 429 without Retry-After, and the longest pause.
	defaultRetryAfter, maxRetryAfter = 5 * time.Minute, time.Hour
)

// cloudflareSession is the state that all address sets share to stay within the API's rate limit.
type cloudflareSession struct {
	mu      sync.Mutex
	zoneIDs map[string]string
	retryAt time.Time
}

type cloudflareRecord struct {
	ID      string `json:"id,omitempty"`
	Type    string `json:"type,omitempty"`
	Name    string `json:"name,omitempty"`
	Content string `json:"content,omitempty"`
	TTL     int    `json:"ttl,omitempty"`
	Proxied bool   `json:"proxied,omitempty"`
}

// cloudflareBatch is one transaction. It fails as a whole if a record that it patches is gone.
type cloudflareBatch struct {
	Deletes []cloudflareRecord `json:"deletes,omitempty"`
	Patches []cloudflareRecord `json:"patches,omitempty"`
	Posts   []cloudflareRecord `json:"posts,omitempty"`
}

func (p *cloudflareAPI) replaceAddresses(ctx context.Context, c Change) error {
	path, ids, err := p.listAddresses(ctx, c)
	if err != nil {
		return err
	}
	if len(ids) != len(c.Old) || slices.ContainsFunc(c.Old, func(a netip.Addr) bool { return ids[a] == "" }) {
		return ErrConflict
	}
	var batch cloudflareBatch
	for _, addr := range c.Old {
		if !slices.Contains(c.New, addr) {
			batch.Deletes = append(batch.Deletes, cloudflareRecord{ID: ids[addr]})
		}
	}
	for _, addr := range c.Own {
		r := cloudflareRecord{
			ID: ids[addr], Type: dns.TypeToString[c.kind], Name: trimDot(c.name), Content: addr.String(),
			TTL: int(c.TTL.Seconds()),
		}
		if r.ID == "" {
			batch.Posts = append(batch.Posts, r)
		} else {
			batch.Patches = append(batch.Patches, r)
		}
	}
	body, _ := json.Marshal(batch) // these types cannot fail
	_, err = p.request(ctx, http.MethodPost, path+"/batch", body)
	if errors.Is(err, errRecordExists) || errors.Is(err, errRecordMissing) {
		return ErrConflict
	}
	return err
}

// checkCredentials adds and removes a TXT record at another name. Tokens apply to whole zones.
func (p *cloudflareAPI) checkCredentials(ctx context.Context, c Change) error {
	if _, _, err := p.listAddresses(ctx, c); err != nil {
		return err
	}
	r := Record{Name: "_backhand-check." + c.zone, Zone: c.zone, Value: rand.Text()}
	if err := p.add(ctx, r); err != nil {
		return err
	}
	return p.remove(ctx, r)
}

// listAddresses returns the API path of the zone's records, and the id of each address in the set.
func (p *cloudflareAPI) listAddresses(ctx context.Context, c Change) (path string, ids map[netip.Addr]string, _ error) {
	zoneID, err := p.findZoneID(ctx, trimDot(c.zone))
	if err != nil {
		return "", nil, err
	}
	path = "/" + url.PathEscape(zoneID) + "/dns_records"
	records, err := p.request(ctx, http.MethodGet, path+"?per_page=1000&name="+url.QueryEscape(trimDot(c.name)), nil)
	ids = map[netip.Addr]string{}
	for _, r := range records {
		if r.Proxied || r.Type == "CNAME" {
			return "", nil, errors.New("the name is proxied by Cloudflare or is a CNAME")
		}
		if addr, err := netip.ParseAddr(r.Content); err == nil && r.Type == dns.TypeToString[c.kind] {
			ids[addr] = r.ID
		}
	}
	return path, ids, err
}

func (p *cloudflareAPI) findZoneID(ctx context.Context, zone string) (string, error) {
	s := &p.session
	s.mu.Lock()
	id := s.zoneIDs[zone]
	s.mu.Unlock()
	if id != "" {
		return id, nil
	}
	zones, err := p.request(ctx, http.MethodGet, "?name="+url.QueryEscape(zone), nil)
	if err != nil {
		return "", err
	}
	if len(zones) != 1 {
		return "", fmt.Errorf("the API token gives access to %d zones named %s, want 1", len(zones), zone)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.zoneIDs == nil {
		s.zoneIDs = map[string]string{}
	}
	s.zoneIDs[zone] = zones[0].ID
	return zones[0].ID, nil
}

// request calls the API unless it has asked for a pause. For GET, it returns the listed items.
func (p *cloudflareAPI) request(ctx context.Context, method, path string, body []byte) ([]cloudflareRecord, error) {
	s := &p.session
	s.mu.Lock()
	wait := time.Until(s.retryAt)
	s.mu.Unlock()
	if wait > 0 {
		return nil, fmt.Errorf("the rate limit of the Cloudflare API lasts for another %v", wait.Round(time.Second))
	}
	req, err := http.NewRequestWithContext(ctx, method, cloudflareZonesURL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+p.token)
	req.Header.Set("Content-Type", "application/json")
	client := &cloudflareClient{transport: p.transport}
	res, err := client.Do(req)
	if client.retryAfter > 0 {
		s.mu.Lock()
		s.retryAt = time.Now().Add(client.retryAfter)
		s.mu.Unlock()
	}
	if err != nil || method != http.MethodGet {
		return nil, p.hideToken(err)
	}
	var list struct{ Result []cloudflareRecord }
	err = json.NewDecoder(res.Body).Decode(&list)
	return list.Result, err
}

// parseRetryAfter returns the pause that a response asks for, or 0.
func parseRetryAfter(res *http.Response) time.Duration {
	seconds, err := strconv.ParseUint(res.Header.Get("Retry-After"), 10, 32)
	switch {
	case err == nil && res.StatusCode >= 400:
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	case res.StatusCode == http.StatusTooManyRequests:
		return defaultRetryAfter
	}
	return 0
}
