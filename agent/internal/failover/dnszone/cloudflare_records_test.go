package dnszone

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// applyBatch executes deletes, patches and posts in that order, as one transaction. It returns the
// code of an error, or 0.
func (c *mockCloudflare) applyBatch(body io.Reader) (code int) {
	var batch struct{ Deletes, Patches, Posts []apiRecord }
	err := json.NewDecoder(body).Decode(&batch)
	if err != nil || slices.ContainsFunc(slices.Concat(batch.Patches, batch.Posts), func(r apiRecord) bool { return !r.isValid() }) {
		return 1004
	}
	records := slices.Clone(c.records)
	for n, r := range slices.Concat(batch.Deletes, batch.Patches) {
		i := slices.IndexFunc(records, func(o apiRecord) bool { return o.ID == r.ID })
		if i < 0 {
			return 81044
		}
		records[i] = r
		if n < len(batch.Deletes) {
			records = slices.Delete(records, i, i+1)
		}
	}
	for _, r := range batch.Posts {
		if slices.ContainsFunc(records, func(o apiRecord) bool { return o.Name == r.Name && o.Content == r.Content }) {
			return 81058
		}
		r.ID = rand.Text()
		records = append(records, r)
	}
	c.records = records
	return 0
}

// handlerTransport sends requests to a function instead of the network.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return w.Result(), nil
}

func newCloudflareSet(token string, h handlerTransport) *AddressSet {
	s := &Solver{Provider: &cloudflareAPI{token: token, transport: h, zoneIDs: map[string]string{}}, Timeout: time.Minute}
	set := NewAddressSet(s, "example.test", testAddrs("1")[0])
	set.zone = "example.test."
	return set
}

func TestReplaceAddressesAtCloudflare(t *testing.T) {
	others := []apiRecord{
		{ID: "v6", Type: "AAAA", Name: "example.test", Content: "2001:db8::1", TTL: 1},
		{ID: "mail", Type: "A", Name: "mail.example.test", Content: "192.0.2.2", TTL: 1},
	}
	api := &mockCloudflare{records: slices.Clone(others), zones: []string{"moved", "pending", "active"}}
	for _, a := range testAddrs("12") {
		api.records = append(api.records, apiRecord{ID: a.String(), Type: "A", Name: "example.test", Content: a.String()})
	}
	read := func() (addrs []netip.Addr) {
		for _, value := range api.values()[len(others):] {
			addrs = append(addrs, netip.MustParseAddr(value))
		}
		return addrs
	}
	ctx, set, before := t.Context(), newCloudflareSet("good-token", api.ServeHTTP), slices.Clone(api.records)
	if err := set.CheckCredentials(ctx, Answer{}); err != nil || !slices.Equal(api.records, before) {
		t.Fatalf("the check gives %v and leaves %v", err, api.records)
	}
	checkRacingChanges(t, set, read)
	for _, r := range api.records[len(others):] {
		if r.TTL != 60 {
			t.Errorf("%s has the TTL %d, want 60 seconds", r.Content, r.TTL)
		}
	}

	overtaken := newCloudflareSet("good-token", func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost { // after the records were listed
			_ = set.Replace(ctx, testChange("13", "3"))
		}
		api.ServeHTTP(w, r)
	})
	if err := overtaken.Replace(ctx, testChange("13", "1")); !errors.Is(err, ErrConflict) || !slices.Equal(read(), testAddrs("3")) {
		t.Errorf("two hosts that remove each other leave %v, %v", read(), err)
	}
	if !slices.Equal(api.records[:len(others)], others) {
		t.Errorf("other records have changed: %v", api.records)
	}
	api.records[0].Proxied = true
	wantError(t, set.Replace(ctx, testChange("3", "13")), "proxied", "")
	wantError(t, newCloudflareSet("hunter2", api.ServeHTTP).Replace(ctx, testChange("3", "13")), "Bearer (secret)", "dns_failover.key_file")
}

func TestCloudflareRetryAfter(t *testing.T) {
	for header, want := range map[string]int{"120": 30, "": 12, "999999": 1} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			set := newCloudflareSet("good-token", func(w http.ResponseWriter, _ *http.Request) {
				calls++
				w.Header().Set("Retry-After", header)
				w.WriteHeader(http.StatusTooManyRequests)
			})
			for range 60 {
				wantError(t, set.Replace(t.Context(), testChange("12", "1")), "Cloudflare API", "")
				time.Sleep(time.Minute)
			}
			if calls != want {
				t.Errorf("Retry-After %q: %d calls in an hour, want %d", header, calls, want)
			}
		})
	}
}
