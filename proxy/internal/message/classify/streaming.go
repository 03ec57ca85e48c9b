package classify

import (
	"bytes"
	"regexp"
	"strconv"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// Streaming says how a protocol that needs streaming gets it. The values matter for a request of
// unknown length, because one with a length is streamed for all but NoStreaming.
//
// A protocol's headers describe the client, and do not prove that the server reads a chunked body.
// Django, uWSGI and PHP behind Apache take it for an empty one, whichever protocol they serve. So
// each protocol has the lowest value that meets its need.
type Streaming uint8

const (
	// NoStreaming is for all other messages.
	NoStreaming Streaming = iota
	// StreamInParts is for resumable uploads, whose server must have what arrived before a
	// connection broke. They can be sent as several requests, each with a length.
	StreamInParts
	// StreamWhenFull is for bodies that may exceed any buffer. They are buffered while there is
	// space. Their clients verify what the server has received.
	StreamWhenFull
	// StreamByDefault is for a message that may wait for a reply. A route that buffers requests
	// still buffers one of unknown length.
	StreamByDefault
	// StreamAlways is for a message that may never end, or that asks not to be buffered.
	StreamAlways
)

// streamingProtocols lists the protocols that need streaming, other than gRPC and upgrades. The
// first match applies.
var streamingProtocols = []struct {
	header, value string         // an empty value matches any; parameters are ignored
	path          *regexp.Regexp // in place of a header
	streaming     Streaming
}{
	{header: "X-Accel-Buffering", value: "no", streaming: StreamAlways},
	{header: "Content-Type", value: "text/event-stream", streaming: StreamAlways},
	{header: "Content-Type", value: "multipart/x-mixed-replace", streaming: StreamAlways},
	{header: "Content-Type", value: "application/x-git-receive-pack-request", streaming: StreamWhenFull},
	{path: regexp.MustCompile(`/v2/.+/blobs/uploads/`), streaming: StreamWhenFull}, // container registries
	{header: "Tus-Resumable", streaming: StreamInParts},
	{header: "Upload-Complete", streaming: StreamInParts}, // draft-ietf-httpbis-resumable-upload
	// An upload waits for no reply, even if it is marked as incremental.
	{header: "Content-Type", value: "multipart/form-data", streaming: NoStreaming},
	{header: "Content-Type", value: "application/x-www-form-urlencoded", streaming: NoStreaming},
	{header: "Incremental", value: "?1", streaming: StreamByDefault}, // RFC 10036
}

// StreamingOf looks up the protocol of a request, or of a response, for which urlPath is "".
func StreamingOf(s *h1.Section, urlPath string) Streaming {
	for i := range streamingProtocols {
		p := &streamingProtocols[i]
		if (p.path == nil && hasHeader(s, p.header, p.value)) || (p.path != nil && p.path.MatchString(urlPath)) {
			return p.streaming
		}
	}
	return NoStreaming
}

func hasHeader(s *h1.Section, name, want string) bool {
	value, ok := s.Lookup(name)
	value, _, _ = bytes.Cut(value, []byte(";"))
	return ok && (want == "" || headers.EqualFold(bytes.TrimSpace(value), want))
}

// CanSendInParts reports whether a request of a resumable upload appends to it, and has no header
// that holds only for the whole body, or only once.
func CanSendInParts(req *h1.Request) bool {
	for _, name := range []string{
		"Content-Encoding", "Content-Digest", "Content-MD5", "Upload-Checksum", "Signature-Input", "Trailer",
		"DPoP", "Idempotency-Key",
	} {
		if _, has := req.Lookup(name); has {
			return false
		}
	}
	// The other schemes, such as Digest and OAuth 1, have a nonce or sign the request.
	credentials, _ := req.Lookup("Authorization")
	scheme, _, hasScheme := bytes.Cut(credentials, []byte(" "))
	if hasScheme && !headers.EqualFold(scheme, "basic") && !headers.EqualFold(scheme, "bearer") && !headers.EqualFold(scheme, "token") {
		return false
	}
	override, _ := req.Lookup("X-HTTP-Method-Override") // Java's HttpURLConnection lacks PATCH
	_, hasOffset := UploadOffset(req)
	return hasOffset && (req.MethodID == h1.MethodPatch || string(override) == "PATCH")
}

// UploadOffset returns the position at which a request of a resumable upload appends.
func UploadOffset(req *h1.Request) (offset uint64, ok bool) {
	value, _ := req.Lookup("Upload-Offset")
	offset, err := strconv.ParseUint(headers.UnsafeString(value), 10, 62)
	return offset, err == nil
}
