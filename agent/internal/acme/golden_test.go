package acme

import (
	"encoding/json"
	"errors"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The handover contains every file of the store. Release 1.3 wrote it during an order with a DNS
// challenge; see record.py in its directory.
func TestFormatsOfRelease13(t *testing.T) {
	text, err := os.ReadFile("../../testdata/release-1.3/upgrade/state.json")
	var message struct{ Values map[string]json.RawMessage }
	if err := errors.Join(err, json.Unmarshal(text, &message)); err != nil {
		t.Fatal(err)
	}
	h := decodeLosslessly[Handover](t, message.Values["acme"])
	decodeLosslessly[[]File](t, h.Files[filesFile])
	decodeLosslessly[[]txtRecord](t, h.Files[txtFile])
	for _, file := range []string{recordFile(h.Order.Name), recordFile(site), caFile(h.Order.Directory, site)} {
		decodeLosslessly[storedRecord](t, h.Files[file])
	}
}

// decodeLosslessly decodes text, and checks that encoding the result gives the same JSON.
func decodeLosslessly[T any](t *testing.T, text []byte) (v T) {
	t.Helper()
	decodeErr := json.Unmarshal(text, &v)
	again, err := json.Marshal(v)
	var want, got any
	if err := errors.Join(decodeErr, err, json.Unmarshal(text, &want), json.Unmarshal(again, &got)); err != nil {
		t.Fatalf("%T: %v", v, err)
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("%T (-release +now):\n%s", v, d)
	}
	return v
}
