package copies

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/memory"
)

func FuzzTarget(f *testing.F) {
	f.Add("a=1&utm_source=x&&fbclid&b")
	f.Add("?utm_=1")
	f.Fuzz(func(t *testing.T, query string) {
		_, kept, _ := strings.Cut(Target("/", "?"+query), "?")
		for parameter := range strings.SplitSeq(kept, "&") {
			if (kept != "" && !slices.Contains(strings.Split(query, "&"), parameter)) || strings.HasPrefix(parameter, "utm_") {
				t.Errorf("%q becomes %q", query, kept)
			}
		}
	})
}

// FuzzMayHaveSession requires that no other cookies hide a session, and that analytics add none.
func FuzzMayHaveSession(f *testing.F) {
	f.Add("_ga_X1=2; _pk_id.1=3")
	f.Add("_gallery_session=1;;")
	mayHaveSession := func(cookies string) bool {
		var req h1.Request
		req.Fields = []h1.Field{{Name: []byte("Cookie"), Value: []byte(cookies), ID: h1.Cookie}}
		return MayHaveSession(&req)
	}
	f.Fuzz(func(t *testing.T, cookies string) {
		if !mayHaveSession(cookies+"; _gallery_session=1") || mayHaveSession(cookies+"; _ga=1") != mayHaveSession(cookies) {
			t.Errorf("wrong result after %q", cookies)
		}
	})
}

// FuzzCopy stores a response, and requires that each client decodes its body and the notice.
func FuzzCopy(f *testing.F) {
	f.Add("Vary", "Cookie, accept-encoding", bytes.Repeat([]byte("text "), 20_000), true)
	f.Add("Set-Cookie", "a=b", []byte{}, false)
	f.Fuzz(func(t *testing.T, name, value string, body []byte, acceptsGzip bool) {
		member, r := h1.Response{Status: 200}, recorder{}
		headers.Add(&member, name, value)
		headers.Add(&member, "Content-Type", "text/html")
		defer r.release()
		if r.readHeader(&member) != nil || !r.keepBody(&memory.NewBudget(0).Encoders, -1) || r.write(body) != nil {
			return
		}
		c, err := r.finish()
		if err != nil {
			t.Fatal(err)
		}
		var res h1.Response
		var req h1.Request
		req.Minor = 1
		if acceptsGzip {
			req.Fields = []h1.Field{{Name: []byte("Accept-Encoding"), Value: []byte("gzip")}}
		}
		var got []byte
		for part := range c.build(&res, &req, InOutage, time.Time{}) {
			got = append(got, part...)
		}
		if _, setsCookie := res.Lookup("Set-Cookie"); setsCookie || int64(len(got)) != res.Length {
			t.Fatalf("got %d bytes of %d, and a cookie: %v", len(got), res.Length, setsCookie)
		}
		if _, isEncoded := res.Lookup("Content-Encoding"); isEncoded {
			decoder, _ := gzip.NewReader(bytes.NewReader(got))
			got, err = io.ReadAll(decoder)
		}
		if notice, isWhole := bytes.CutPrefix(got, body); err != nil || !isWhole || !bytes.HasSuffix(notice, []byte("</style>")) {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

func FuzzRestore(f *testing.F) {
	now := time.Unix(1e9, 0)
	text, _ := json.Marshal(savedCopy{Keep: time.Hour, At: now, Digest: make([]byte, sha256.Size), Header: [][2][]byte{{[]byte("A"), nil}}})
	f.Add(append(text, "\n0123456789"...), []byte("x"))
	f.Fuzz(func(t *testing.T, record, rest []byte) {
		restore := func(file []byte) (*Store, error) {
			s := NewStore(Options{
				IsNamed: func(Key) (bool, bool) { return true, true },
				Memory:  memory.NewBudget(0), Now: func() time.Time { return now },
				Keep: func(_ Key, before time.Duration) time.Duration { return before },
			})
			return s, s.Restore(bytes.NewReader(file), nil)
		}
		file := binary.LittleEndian.AppendUint32([]byte(fileHeader), uint32(len(record)))
		first, _ := restore(slices.Concat(binary.LittleEndian.AppendUint32(file, crc32.ChecksumIEEE(record)), record, rest))
		var saved bytes.Buffer
		if err := first.Save(&saved); err != nil {
			t.Fatal(err)
		}
		if second, err := restore(saved.Bytes()); err != nil || len(second.entries) != len(first.entries) {
			t.Errorf("%d entries become %d: %v", len(first.entries), len(second.entries), err)
		}
	})
}
