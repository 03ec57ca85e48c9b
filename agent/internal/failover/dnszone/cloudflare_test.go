package dnszone

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

type apiRecord struct {
	ID      string `json:"id"`
	Type    string `json:"type"`
	Name    string `json:"name"`
	Content string `json:"content"`
	TTL     int    `json:"ttl"`
	Proxied bool   `json:"proxied"`
}

// isValid applies the documented rules for a new or changed record.
func (r apiRecord) isValid() bool {
	addr, _ := netip.ParseAddr(r.Content)
	hasContent := (r.Type == "A" && addr.Is4()) || (r.Type == "AAAA" && addr.Is6()) ||
		(r.Type == "TXT" && strings.HasPrefix(r.Content, `"`) && strings.HasSuffix(r.Content, `"`))
	return hasContent && strings.HasSuffix("."+r.Name, ".example.test") && (r.TTL == 1 || (r.TTL >= 60 && r.TTL <= 86400))
}

// mockCloudflare implements the documented requests for zones and DNS records.
type mockCloudflare struct {
	mu          sync.Mutex
	records     []apiRecord
	searchFails bool
	zones       []string // the status of each zone named example.test; only the last has records
}

func (c *mockCloudflare) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fail := func(status, code int, message string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"success": false, "errors": [{"code": %d, "message": %q}], "result": null}`, code, message)
	}
	const records = "/client/v4/zones/z1/dns_records"
	var result any
	switch route, q := r.Method+" "+r.URL.Path, r.URL.Query(); {
	case r.Host != "api.cloudflare.com" || r.Header.Get("Authorization") != "Bearer good-token":
		fail(403, 9109, "Invalid access token "+r.Header.Get("Authorization"))
		return
	case route == "GET /client/v4/zones":
		zones := []map[string]string{}
		for i, status := range c.zones {
			if q.Get("name") == "example.test" {
				zones = append(zones, map[string]string{"id": fmt.Sprint("z", len(c.zones)-i), "status": status})
			}
		}
		result = zones
	case route == "POST "+records:
		var added apiRecord
		if json.NewDecoder(r.Body).Decode(&added) != nil || !added.isValid() {
			fail(400, 1004, "DNS Validation Error")
			return
		}
		if slices.ContainsFunc(c.records, func(o apiRecord) bool { return o.Content == added.Content }) {
			fail(400, 81058, "An identical record already exists.")
			return
		}
		added.ID = rand.Text()
		c.records, result = append(c.records, added), added
	case route == "POST "+records+"/batch":
		if code := c.applyBatch(r.Body); code != 0 {
			fail(400, code, "The batch has failed.")
			return
		}
	case route == "GET "+records && c.searchFails:
		fail(429, 971, "Please wait and consider throttling your request speed")
		return
	case route == "GET "+records:
		result = slices.DeleteFunc(slices.Clone(c.records), func(o apiRecord) bool {
			return o.Name != q.Get("name") || !strings.Contains(o.Content, q.Get("content.contains"))
		})
	case strings.HasPrefix(route, "DELETE "+records+"/"):
		id := strings.TrimPrefix(r.URL.Path, records+"/")
		c.records = slices.DeleteFunc(c.records, func(o apiRecord) bool { return o.ID == id })
		result = map[string]string{"id": id}
	default:
		fail(404, 7003, "No route for that URI")
		return
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"success": true, "errors": []string{}, "result": result})
}

func (c *mockCloudflare) values() (values []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.records {
		values = append(values, strings.Trim(r.Content, `"`))
	}
	return values
}

func TestCloudflare(t *testing.T) {
	t.Parallel()
	api := &mockCloudflare{zones: []string{"pending"}}
	server := httptest.NewServer(api)
	defer server.Close()
	// Every connection goes to the mock, whatever the URL.
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
	}
	withToken := func(token string) *Solver {
		transport := &http.Transport{DialContext: dial, DialTLSContext: dial, DisableKeepAlives: true}
		return &Solver{Provider: &cloudflareAPI{token: token, transport: transport, zoneIDs: map[string]string{}}, Timeout: time.Minute}
	}
	s := withToken("good-token")
	checkSingleValues(t, s, api.values)

	wantError(t, s.Add(t.Context(), Record{"a.other.test.", "other.test.", "v"}), "no active zone named other.test", "Zone:Read")
	wantError(t, withToken("hunter2").Add(t.Context(), testRecord), "status 403: Invalid access token Bearer (secret) (9109)", "key_file")
	wantError(t, withToken("Bearergood-token").Add(t.Context(), testRecord), `begins with "Bearer"`, "only an API token")
	for _, key := range []string{strings.Repeat("c", 37), "cfk_" + strings.Repeat("K", 48)} {
		wantError(t, withToken(key).Add(t.Context(), testRecord), "Global API Key", "only an API token")
	}
	api.mu.Lock()
	api.searchFails = true
	api.mu.Unlock()
	wantError(t, s.Remove(t.Context(), testRecord), "status 429", "")
}

func FuzzCheckAPIResponse(f *testing.F) {
	f.Add(200, []byte(`{"success": true}`))
	f.Add(400, []byte(`{"errors": [{"code": 81058, "message": "exists"}]}`))
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		if checkAPIResponse(status, body) == nil && (status/100 != 2 || !json.Valid(body)) {
			t.Errorf("status %d with %q counts as a success", status, body)
		}
	})
}
