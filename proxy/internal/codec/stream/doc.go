// Package stream has the rules that HTTP/2 and HTTP/3 streams share: their [Limits], their memory
// [Budget], and the translation of their headers to HTTP/1.1 (RFC 9113, section 8, and RFC 9114,
// section 4). It does no I/O and starts no goroutine. Framing, header compression, flow control and
// the queues of waiting streams belong to packages h2 and h3.
//
// # Invariants
//
//   - A translated request is at most one HTTP/1.1 request, with the framing of its stream. A
//     rejected one is never complete. Package h1 must still validate the result.
//   - Translating an ordinary request allocates nothing if the caller's buffer is large enough.
//   - The budget only counts. Callers ask before they start a stream, and release all that they
//     have charged. Budgets and accounts are safe for concurrent use.
package stream
