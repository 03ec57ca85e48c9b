package copies

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/flate"

	"backhand/proxy/errorpage"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/compression"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/memory"
)

// MaxBody limits the uncompressed body of a copy.
const MaxBody = 1 << 20

// Copy is a complete response with the status 200. It is immutable.
type Copy struct {
	header []h1.Field
	// gzipped lacks the last block and the trailer, so that a notice can follow without an encoder.
	gzipped []byte
	length  int
	crc     uint32
	digest  [sha256.Size]byte

	embeds    []urlHash // see findEmbeds
	mediaType string
	vary      []string // in lower case
	// whyPersonal says why only an outage justifies showing it to others. It is "" for a public one.
	whyPersonal string

	at   time.Time     // when it was requested
	took time.Duration // until its headers arrived
}

func (c *Copy) isHTML() bool { return isHTML(c.mediaType) }

func isHTML(mediaType string) bool {
	return mediaType == "text/html" || mediaType == "application/xhtml+xml"
}

// isCode reports whether the copy is a style sheet or a script, without which a page may be
// unreadable.
func (c *Copy) isCode() bool { return isCode(c.mediaType) }

func isCode(mediaType string) bool {
	return mediaType == "text/css" || strings.HasSuffix(mediaType, "javascript")
}

func mediaTypeOf(contentType []byte) string {
	mediaType, _, _ := strings.Cut(string(contentType), ";")
	return strings.ToLower(strings.TrimSpace(mediaType))
}

// size returns the bytes that the copy occupies. c may be nil.
func (c *Copy) size() int {
	if c == nil {
		return 0
	}
	const structSize, fieldSize, embedSize = 256, 64, 32
	size := structSize + cap(c.gzipped) + embedSize*len(c.embeds)
	for _, f := range c.header {
		size += fieldSize + len(f.Name) + len(f.Value)
	}
	return size
}

// findVariant returns a header of req that selects another variant than the anonymous one, or "".
func (c *Copy) findVariant(req *h1.Request, isIgnored func(string) bool) string {
	for _, name := range c.vary {
		_, isPresent := req.Lookup(name)
		if isPresent && name != "accept-encoding" && !isIgnored(name) {
			return name
		}
	}
	return ""
}

// refusal is the reason why a response cannot become a copy.
type refusal string

func (r refusal) Error() string { return string(r) }

// flaw is a reason against a copy that a client's response shows too.
type flaw uint8

const (
	noFlaw flaw = iota
	noStore
	attachment
	tooLarge
)

var flawRefusals = [...]refusal{
	noStore:    "it is marked no-store",
	attachment: "it is an attachment",
	tooLarge:   "its body is larger than 1 MiB",
}

var cachingHeaders = []string{"cache-control", "cdn-cache-control", "surrogate-control"}

// findFlaw returns the flaw in the headers of res. noStore precedes the others.
func findFlaw(res *h1.Response) (found flaw) {
	if res.Length > MaxBody {
		found = tooLarge
	}
	for i := range res.Fields {
		f := &res.Fields[i]
		if !headers.PassesInResponse(f) {
			continue
		}
		value := headers.UnsafeString(f.Value)
		if isListed(cachingHeaders, f.Name) && strings.Contains(strings.ToLower(value), "no-store") {
			return noStore
		}
		if headers.EqualFold(f.Name, "content-disposition") && strings.HasPrefix(strings.ToLower(value), "attachment") {
			found = attachment
		}
	}
	return found
}

// recorder turns a response into a Copy.
type recorder struct {
	copy    Copy
	hash    hash.Hash
	encoder *compression.Writer // nil if the body is only compared
	hasText bool                // the body has more than white space
}

// droppedHeaders describe one transfer, or would be wrong for a compressed or extended body.
var droppedHeaders = []string{
	"accept-ranges", "age", "alt-svc", "clear-site-data", "date", "etag", "trailer", "x-request-id",
}

// readHeader returns a refusal unless the response may be stored.
func (r *recorder) readHeader(res *h1.Response) error {
	c := &r.copy
	if res.Status != http.StatusOK {
		return refusal("an anonymous request gets the status " + strconv.Itoa(res.Status))
	}
	if flaw := findFlaw(res); flaw != noFlaw {
		return flawRefusals[flaw]
	}
	for i := range res.Fields {
		f := &res.Fields[i]
		name, value := strings.ToLower(string(f.Name)), strings.ToLower(string(f.Value))
		if !headers.PassesInResponse(f) || slices.Contains(droppedHeaders, name) || compression.ProtectsBody(name) {
			continue
		}
		if slices.Contains(cachingHeaders, name) && (strings.Contains(value, "private") || strings.Contains(value, "no-cache")) {
			c.whyPersonal = "it is marked private or no-cache"
		}
		switch name {
		case "set-cookie":
			c.whyPersonal = "it sets a cookie"
			continue
		case "content-encoding":
			return refusal("it is encoded although that was not requested")
		case "content-type":
			c.mediaType = mediaTypeOf(f.Value)
		case "vary":
			c.vary = append(c.vary, strings.Fields(strings.ReplaceAll(value, ",", " "))...)
		}
		c.header = append(c.header, h1.Field{Name: bytes.Clone(f.Name), Value: bytes.Clone(f.Value), ID: f.ID})
	}
	switch {
	case slices.Contains(c.vary, "*"):
		return refusal("it has Vary: *")
	case c.mediaType == "text/event-stream":
		return refusal("it is a stream")
	}
	r.hash = sha256.New()
	return nil
}

// keepBody makes the recorder store the body. It reports whether an encoder is available.
func (r *recorder) keepBody(encoders *memory.Share, length int64) bool {
	r.encoder = compression.NewWriter(compression.Gzip, length, encoders, func(p []byte) error {
		r.copy.gzipped = append(r.copy.gzipped, p...)
		return nil
	})
	return r.encoder != nil
}

func (r *recorder) write(p []byte) error {
	r.copy.length += len(p)
	if r.copy.length > MaxBody {
		return flawRefusals[tooLarge]
	}
	r.copy.crc = crc32.Update(r.copy.crc, crc32.IEEETable, p)
	r.hasText = r.hasText || len(bytes.TrimSpace(p)) > 0
	r.hash.Write(p)
	if r.encoder == nil {
		return nil
	}
	return r.encoder.Write(p)
}

// finish returns the copy of a complete response.
func (r *recorder) finish() (*Copy, error) {
	if r.encoder != nil {
		if err := r.encoder.Flush(); err != nil {
			return nil, err
		}
	}
	c := r.copy
	c.gzipped = bytes.Clone(c.gzipped) // without spare capacity
	r.hash.Sum(c.digest[:0])
	return &c, nil
}

func (r *recorder) release() {
	if r.encoder != nil {
		r.encoder.Release()
	}
}

// Use is the reason for sending a copy.
type Use string

// The uses of a copy.
const (
	InOutage Use = "outage"
	InCrowd  Use = "crowd"
)

// noticeFormat puts the notice above the page, where it covers nothing. Its padding leaves room for
// a fixed header, and the body takes its positioned parts along. The element is for screen readers,
// and for pages that forbid styles.
const noticeFormat = `<p role="status" style="all:initial;position:fixed;top:0;width:1px;height:1px;overflow:hidden">` +
	noticeText + `</p><style>html::before{all:initial;content:"` + noticeText + `";display:block;` +
	`padding:4.5em .5em .5em;background:#fe9;color:#000;font:16px/1.4 system-ui,sans-serif;text-align:center}` +
	`:where(body){position:relative;min-height:100vh}</style>`

const noticeText = "This site is having trouble. You are reading a copy from %[1]s ago, on which forms do not work."

func describeAge(age time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case age < 2*time.Minute:
		return "a moment"
	case age < 2*time.Hour:
		return fmt.Sprint(int(age/time.Minute), " minutes")
	case age < 2*day:
		return fmt.Sprint(int(age/time.Hour), " hours")
	}
	return fmt.Sprint(int(age/day), " days")
}

const gzipHeaderSize = 10

// partSize is the most that is written to a client at once, because each write has a timeout.
const partSize = 32 << 10

// build makes res the response to req, and returns its body. In an outage, a page keeps an error
// status, so that monitors and search engines notice.
func (c *Copy) build(res *h1.Response, req *h1.Request, use Use, now time.Time) iter.Seq[[]byte] {
	res.Reset()
	res.Status = http.StatusOK
	res.Minor = 1
	res.Framing = h1.FramingLength
	res.Fields = append(res.Fields, c.header...)
	age := now.Sub(c.at)
	var notice []byte
	if use == InOutage {
		errorpage.ForbidCaching(res)
	}
	if use == InOutage && c.isHTML() {
		res.Status = http.StatusServiceUnavailable
		headers.Add(res, "Retry-After", "30")
	}
	if use == InOutage && c.mediaType == "text/html" { // XHTML allows nothing after its end
		notice = fmt.Appendf(nil, noticeFormat, describeAge(age))
	}
	headers.Add(res, "Age", strconv.Itoa(int(age.Seconds())))
	headers.Add(res, "Cache-Status", "backhand; hit; detail="+string(use))

	end := c.endGzip(notice)
	isSmaller := len(c.gzipped)+len(end) < c.length
	if isSmaller && !slices.Contains(c.vary, "accept-encoding") {
		headers.Add(res, "Vary", "Accept-Encoding")
	}
	settings := compression.Settings{Codings: []string{compression.Gzip}}
	if !isSmaller || settings.Negotiate(req) == "" {
		res.Length = int64(c.length + len(notice))
		return readParts(flate.NewReader(io.MultiReader(bytes.NewReader(c.gzipped[gzipHeaderSize:]), bytes.NewReader(end))))
	}
	headers.Add(res, "Content-Encoding", compression.Gzip)
	res.Length = int64(len(c.gzipped) + len(end))
	return func(yield func([]byte) bool) {
		for part := range slices.Chunk(c.gzipped, partSize) {
			if !yield(part) {
				return
			}
		}
		yield(end)
	}
}

// endGzip returns a last, uncompressed block with the notice (RFC 1951, section 3.2.4), and the
// trailer (RFC 1952, section 2.3).
func (c *Copy) endGzip(notice []byte) []byte {
	const lastStoredBlock = 1
	b := binary.LittleEndian.AppendUint16([]byte{lastStoredBlock}, uint16(len(notice)))
	b = append(binary.LittleEndian.AppendUint16(b, ^uint16(len(notice))), notice...)
	b = binary.LittleEndian.AppendUint32(b, crc32.Update(c.crc, crc32.IEEETable, notice))
	return binary.LittleEndian.AppendUint32(b, uint32(c.length+len(notice)))
}

func readParts(r io.Reader) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		buf := make([]byte, partSize)
		for {
			n, err := r.Read(buf)
			if (n > 0 && !yield(buf[:n])) || err != nil {
				return
			}
		}
	}
}
