// Package h1 is the codec for HTTP/1.1 and HTTP/1.0 messages as bytes: RFC 9112, and of RFC 9110 what decides where a
// message ends and where it goes. It touches no socket, keeps no buffer of its own and imports nothing of ours.
//
// # Contract
//
// Bytes are read in place. ParseRequest and ParseResponse take a buffer that begins with a message and fill a Request or
// a Response whose slices point into it; they hold as long as the buffer does, and nothing is copied. Once the slice of
// fields has grown, nothing is allocated either. The head is looked at once: fields are validated and recognised (ID) as
// their lines come, and only those that decide framing, routing and the connection are read further.
//
// ErrIncomplete asks for more bytes: call again with the same message and what was added. Work that was done is not
// done again, so a sender of single bytes costs no more than a fast one. If the buffer moved meanwhile, reading starts
// over, so let buffers grow by doubling, up to Limits.Head and a few bytes for empty lines. A value whose parse came to
// an end, good or bad, starts afresh with the next call; one that is given up half way must be Reset before it sees
// another message.
//
// # Strictness
//
// Requests come from strangers: what RFC 9112 calls malformed or ambiguous is refused and never repaired. Responses come from
// one's own servers: what can be read in one way only is taken, whatever its form, and mended in place, so that names are tokens
// and values one line without control characters before any rule reads them. Mended tells what was odd; such a response is never
// Persistent. What could be read in two ways is refused there, too.
//
// The verdict does not depend on how the bytes were cut. Every verdict, with the section that asks for it, is a row of the tables
// in cases_test.go and responses_test.go, which are the documentation and the test. A refusal is an *Error: the status to answer, a
// word for metrics that does not change, and a sentence for people. After a refusal it is not known where the next message begins: close the connection.
//
// Where the RFCs leave a choice, ours is:
//
//   - In a request, a line ends with CR LF. A bare LF, which section 2.2 lets a recipient take, is refused: proxies and
//     origins differ in it, and that is what request smuggling lives on.
//   - Up to four empty lines before a first line are skipped.
//   - Minor versions above 1 are read as 1.1 (RFC 9110, section 2.5); other majors are 505.
//   - A target is made of 0x21 to 0x7E without '#'. Browsers send some of these that RFC 3986 wants encoded, such as
//     '|' and '['. A '%' in a path must begin a valid encoding. A query may also contain any
//     octet from 0x80 up, and a path any valid UTF-8 except white space and control characters.
//   - Host must not be empty, nor percent-encoded, nor longer than 255 bytes, with a port from 1 to 65535 or none. In
//     absolute form the target's authority stands and Host is ignored (section 3.2.2), but must be there and valid.
//   - Content-Length may come once in a request, and not with Transfer-Encoding, as section 6.3 suggests. In a response equal
//     lengths are one, chunked goes before any, and an empty or negative one says that the length is not known.
//   - The only transfer coding is chunked. In a request another one before it is 501, another one after it or
//     instead of it is 400, as the body's end is then unknown; in a response each is 502. Empty elements of that list are refused
//     in a request; of other lists they are skipped.
//   - Field values may hold obs-text (0x80 to 0xFF) and tabs, and no other control characters than these. In a response a space
//     takes the place of each.
//   - Connection must not name Host or Content-Length: a request without them would be another one. In a response that is ignored.
//   - A field of a response whose name is none is left out. If there is white space in the name, or no colon, the line may be text
//     of a body before which the empty line is missing, and is refused.
//   - A status line may lack the space before an absent reason phrase: too many origins leave it out, and it has one
//     meaning. Status codes from 600 to 999 have none in HTTP, and pass.
//
// # What is left to the caller
//
// Time-outs, the size of bodies, which methods and protocols are served, and what becomes of the fields: ID.HopByHop,
// Field.Named and ID.InTrailers say what must not be passed on. The caller writes framing anew (AppendFraming) and never
// copies Content-Length, Transfer-Encoding, Connection or Host.
package h1
