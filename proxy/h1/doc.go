// Package h1 parses and serializes HTTP/1.1 and HTTP/1.0 messages. It implements RFC 9112 and the
// parts of RFC 9110 that affect framing and routing. It does no I/O and owns no buffers.
//
// It is a leaf package that imports nothing else from this module. Besides package proxy,
// gossip/sampler also uses it, to parse responses to health checks by the same rules.
//
// In exported names, "field" means a header, "head" means the start line and header section, and
// "mended" means normalized.
//
// # Parsing
//
// ParseRequest and ParseResponse take a buffer that starts with a message and fill in a Request or
// Response whose slices point into that buffer. Nothing is copied, and nothing is allocated once
// the header slice has grown. Each header is validated and identified (see ID) in a single pass.
// Only those that affect framing, routing or the connection are interpreted.
//
// On ErrIncomplete, call again with more bytes appended. Parsing resumes where it stopped, so a
// sender of single bytes costs no more than a fast one. It restarts if the buffer has moved, so
// grow buffers by doubling, up to Limits.Head plus a few bytes for empty lines. After success or
// failure the next call starts a new message. After an abandoned parse, call Reset first.
//
// # Strictness
//
// Requests are untrusted: whatever RFC 9112 calls malformed or ambiguous is rejected, never
// repaired. Responses come from the operator's own servers: a malformed but unambiguous one is
// normalized in place, so that callers see only token names and single-line values without control
// characters. Mended reports the faults, and such a response is never Persistent. Ambiguous
// responses are rejected.
//
// The result does not depend on how the input was split. The tables in request_cases_test.go and
// response_cases_test.go list every result with its RFC section. A rejection is an *Error. After
// one, the start of the next message is unknown, so close the connection.
//
// Where the RFCs leave a choice, this package decides as follows:
//
//   - Lines of a request must end with CRLF. Section 2.2 allows accepting a bare LF, but proxies
//     and origins disagree about it, which enables request smuggling.
//   - Up to four empty lines before the start line are skipped.
//   - Minor versions above 1 are treated as 1.1 (RFC 9110, section 2.5); other majors get 505.
//   - A target consists of 0x21 to 0x7E except '#', because browsers send characters such as '|'
//     and '[' that RFC 3986 requires to be encoded. A '%' in a path must start a valid escape. A
//     query may also contain any byte from 0x80 up, and a path any valid UTF-8 except whitespace
//     and control characters.
//   - Host must not be empty, percent-encoded or longer than 255 bytes. Its optional port is from 1
//     to 65535. In absolute form the target's authority overrides Host (section 3.2.2), which must
//     still be present and valid.
//   - A request may have one Content-Length, and not together with Transfer-Encoding, as section
//     6.3 suggests. In a response, equal lengths are merged, chunked overrides any length, and an
//     empty or negative length means unknown.
//   - The only transfer coding is chunked. In a request, another coding before it gets 501. One
//     after it or instead of it gets 400, because the body's end is unknown. In a response all of
//     these get 502. Empty list elements are rejected in a request's Transfer-Encoding and skipped
//     in other lists.
//   - Header values may contain obs-text (0x80 to 0xFF) and tabs, but no other control characters.
//     In a response, each control character is replaced by a space.
//   - Connection must not list Host or Content-Length, because removing them would change the
//     request. In a response these options are ignored.
//   - A response header with an invalid name is dropped. If the name contains whitespace or the
//     colon is missing, the response is rejected: the line may be the start of the body.
//   - A status line without a reason phrase may omit the trailing space, which is common and
//     unambiguous. Status codes from 600 to 999 are accepted, although HTTP does not define them.
//
// # Caller's responsibilities
//
// The caller handles timeouts, body size limits, and which methods and protocols to serve.
// ID.HopByHop, Field.Named and ID.InTrailers identify headers that must not be forwarded. The
// caller regenerates the framing with AppendFraming and never copies Content-Length,
// Transfer-Encoding, Connection or Host.
package h1
