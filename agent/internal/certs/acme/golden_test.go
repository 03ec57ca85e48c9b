package acme

import (
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The handover contains every file of the store. Release 1.10 wrote it during an order with a DNS
// challenge; see agent/testdata/record.py.
func TestFormatsOfPreviousRelease(t *testing.T) {
	text, err := os.ReadFile("../../../testdata/release-1.10/upgrade/state.json")
	var message struct{ Values map[string]json.RawMessage }
	if err := errors.Join(err, json.Unmarshal(text, &message)); err != nil {
		t.Fatal(err)
	}
	// The order's own file has these values too.
	h := decodeLosslessly[Handover](t, regexp.MustCompile(`,"placed":{[^}]*}`).ReplaceAll(message.Values["acme"], nil))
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
