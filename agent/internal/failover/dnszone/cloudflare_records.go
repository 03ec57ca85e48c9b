package dnszone

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// cloudflareTTL is the lowest that Cloudflare accepts.
const cloudflareTTL = time.Minute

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

// add sends the value in quotes, as the API expects for TXT records.
func (p *cloudflareAPI) add(ctx context.Context, r Record) error {
	path, err := p.findRecordsPath(ctx, r.Zone)
	if err != nil {
		return err
	}
	record := cloudflareRecord{Type: "TXT", Name: trimDot(r.Name), Content: strconv.Quote(r.Value), TTL: int(cloudflareTTL.Seconds())}
	body, _ := json.Marshal(record) // this type cannot fail
	_, err = p.request(ctx, http.MethodPost, path, body)
	if errors.Is(err, errRecordExists) {
		return nil
	}
	return err
}

func (p *cloudflareAPI) remove(ctx context.Context, r Record) error {
	path, records, err := p.listRecords(ctx, r.Zone, r.Name)
	for _, record := range records {
		if record.Type != "TXT" || strings.Trim(record.Content, `"`) != r.Value {
			continue
		}
		_, err := p.request(ctx, http.MethodDelete, path+"/"+url.PathEscape(record.ID), nil)
		if err != nil && !errors.Is(err, errRecordMissing) {
			return err
		}
	}
	return err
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

// ErrProxied says that a name has no addresses of its own to change.
var ErrProxied = &Error{
	"the name is proxied by Cloudflare or is a CNAME",
	"give it unproxied records of its own, or remove it from dns_failover.names",
}

// listAddresses returns the API path of the zone's records, and the id of each address in the set.
func (p *cloudflareAPI) listAddresses(ctx context.Context, c Change) (path string, ids map[netip.Addr]string, _ error) {
	path, records, err := p.listRecords(ctx, c.zone, c.name)
	ids = map[netip.Addr]string{}
	for _, r := range records {
		if r.Proxied || r.Type == "CNAME" {
			return "", nil, ErrProxied
		}
		if addr, err := netip.ParseAddr(r.Content); err == nil && r.Type == dns.TypeToString[c.kind] {
			ids[addr] = r.ID
		}
	}
	return path, ids, err
}

// listRecords returns the API path of the zone's records, and the records of one name.
func (p *cloudflareAPI) listRecords(ctx context.Context, zone, name string) (string, []cloudflareRecord, error) {
	path, err := p.findRecordsPath(ctx, zone)
	if err != nil {
		return "", nil, err
	}
	records, err := listItems[cloudflareRecord](ctx, p, path+"?per_page=1000&name="+url.QueryEscape(trimDot(name)))
	return path, records, err
}
