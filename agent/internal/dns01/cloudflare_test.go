package dns01

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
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

// mockCloudflare implements the documented requests for zones and DNS records.
type mockCloudflare struct {
	mu          sync.Mutex
	records     []apiRecord
	searchFails bool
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
		if result = []string{}; q.Get("name") == "example.test" {
			result = []map[string]string{{"id": "z1", "name": "example.test"}}
		}
	case route == "POST "+records:
		var added apiRecord
		if json.NewDecoder(r.Body).Decode(&added) != nil || added.Type != "TXT" || added.TTL < 60 {
			fail(400, 1004, "DNS Validation Error")
			return
		}
		if slices.ContainsFunc(c.records, func(o apiRecord) bool { return o.Content == added.Content }) {
			fail(400, 81058, "An identical record already exists.")
			return
		}
		added.ID, added.Name = rand.Text(), added.Name+".example.test"
		c.records, result = append(c.records, added), added
	case route == "POST "+records+"/batch":
		if !c.applyBatch(r.Body) {
			fail(400, 81044, "Record does not exist.")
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
	api := &mockCloudflare{}
	server := httptest.NewServer(api)
	defer server.Close()
	// Every connection goes to the mock, whatever the URL.
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
	}
	withToken := func(token string) *Solver {
		transport := &http.Transport{DialContext: dial, DialTLSContext: dial, DisableKeepAlives: true}
		return &Solver{Provider: &cloudflareAPI{token: token, transport: transport}, Timeout: time.Minute}
	}
	s := withToken("good-token")
	checkSingleValues(t, s, api.values)

	wantError(t, s.Add(t.Context(), Record{"a.other.test.", "other.test.", "v"}), "got 0 for other.test", "Zone:Read")
	wantError(t, withToken("hunter2").Add(t.Context(), testRecord), "status 403: Invalid access token Bearer (secret) (9109)", "key_file")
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
