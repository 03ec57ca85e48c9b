package compression

import (
	"bytes"
	"fmt"
	"testing"

	"backhand/proxy/h1"
)

var zstdAndGzip = Settings{Codings: []string{Zstd, Gzip}, Types: DefaultTypes}

func negotiate(acceptEncoding string) string {
	var req h1.Request
	_, _ = h1.ParseRequest([]byte("GET / HTTP/1.1\r\nHost: a\r\nAccept-Encoding: "+acceptEncoding+"\r\n\r\n"), nil, &req)
	return zstdAndGzip.Negotiate(&req)
}

func TestNegotiate(t *testing.T) {
	for accept, want := range map[string]string{
		"gzip, deflate, br, zstd": Zstd, "GZIP": Gzip, "zstd;q=0.5, gzip ; Q=0.6": Gzip, "zstd;q=0, gzip": Gzip,
		"br\r\nAccept-Encoding: zstd": Zstd, "*": Gzip, "gzip;q=0.001, identity;q=0": Gzip,
		"": "", "br": "", "gzip;q=0": "", "gzip;q=0.000, *": "", "*;q=0": "", "identity, gzip;q=0.5": "",
		"gzip;q=NaN": "", "gzip;q=2": "", "gzip;": "", "gzipped": "", "gzip\r\nCache-Control: no-transform": "",
	} {
		if got := negotiate(accept); got != want {
			t.Errorf("%q: got %q, want %q", accept, got, want)
		}
	}
}

func FuzzNegotiate(f *testing.F) {
	f.Add("gzip;q=0.5, *;q=0")
	f.Fuzz(func(t *testing.T, accept string) {
		if negotiate(accept) == Zstd && !bytes.Contains(bytes.ToLower([]byte(accept)), []byte(Zstd)) {
			t.Errorf("%q does not ask for zstd", accept)
		}
	})
}

func TestUnmarkETags(t *testing.T) {
	for list, want := range map[string]string{
		`*`: `*`, `W/"a"`: `W/"a"`, `"a-gzip"`: `"a-gzip"`, `-bh-gzip"`: `-bh-gzip"`, `"a-bh-gzip"`: `"a"`,
		`W/"w", W/"a,b-bh-gzip",W/"c-bh-zstd", W/"-bh-gzip"`:                   `W/"w", "a,b",W/"c-bh-zstd", ""`,
		`</a-bh-gzip> (<urn:W/> [W/"a]-bh-gzip"]) (Not [W/"w"] ["b-bh-gzip"])`: `</a-bh-gzip> (<urn:W/> ["a]"]) (Not [W/"w"] ["b"])`,
	} {
		if got := unmarkETags([]byte(list), Gzip); string(got) != want {
			t.Errorf("%s: got %s, want %s", list, got, want)
		}
	}
}

func FuzzETags(f *testing.F) {
	f.Add([]byte("a-bh-gzip"))
	f.Fuzz(func(t *testing.T, text []byte) {
		unmarkETags(text, Gzip)
		tag := []byte(`"` + string(bytes.ReplaceAll(text, []byte(`"`), nil)) + `"`)
		if got := unmarkETags(markETag(tag, Gzip), Gzip); !bytes.Equal(got, tag) {
			t.Errorf("%s became %s", tag, got)
		}
		const ifHeader = `</a> (<urn:uuid:1> [%s]) (Not [W/"w"] [%[1]s])`
		got := unmarkETags(fmt.Appendf(nil, ifHeader, markETag(tag, Gzip)), Gzip)
		if want := fmt.Sprintf(ifHeader, tag); string(got) != want {
			t.Errorf("%s became %s", want, got)
		}
	})
}
