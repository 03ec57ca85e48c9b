package h1

import "errors"

// ErrIncomplete means that more bytes are needed to parse the message.
var ErrIncomplete = errors.New("incomplete message")

// Error describes a rejected message. Values are shared and immutable, to avoid allocation.
type Error struct {
	Status int    // status to send: 400, 414, 431, 501 or 505; 502 for a bad response
	Reason string // label for metrics and logs; stable across releases
	Text   string // human-readable description
}

// Error formats the error for logging.
func (e *Error) Error() string { return e.Reason + ": " + e.Text }

// parseResult is the outcome of a parsing step. Exported functions convert it to an error.
type parseResult uint8

const (
	parseOK parseResult = iota
	incomplete

	lineTooLong
	headersTooLarge
	tooManyHeaders
	tooManyEmptyLines
	bareLF
	badStartLine
	badMethod
	methodTooLong
	badVersion
	unsupportedVersion
	badTarget
	badTargetForm
	badScheme
	hasUserinfo
	badAuthority

	obsoleteFolding
	noColon
	spaceBeforeColon
	badHeaderName
	badHeaderValue

	hostMissing
	hostRepeated
	badHost

	badContentLength
	contentLengthRepeated
	lengthWithEncoding
	encodingInHTTP10
	badTransferEncoding
	unsupportedEncoding
	chunkedRepeated
	chunkedNotLast

	badConnectionHeader
	badConnectionOption
	tooManyConnOptions
	badMaxForwards
	traceWithBody
	badStatus

	badChunkSize
	chunkTooLarge
	badChunkExtension
	chunkLineTooLong
	tooManyExtensions
	badChunkEnd

	whitespaceOnlyLine
	unexpectedBody
	missingFinalCRLF

	numParseResults
)

// requestErrors maps each parseResult to its error. Most texts also apply to responses.
var requestErrors = [numParseResults]Error{
	lineTooLong:       {414, "line_size", "The first line is too long (proxy.max_line)."},
	headersTooLarge:   {431, "head_size", "The headers are too large (proxy.max_head)."},
	tooManyHeaders:    {431, "field_count", "There are too many headers (proxy.max_fields)."},
	tooManyEmptyLines: {400, "empty_lines", "There are too many empty lines before the request."},
	bareLF:            {400, "bare_lf", "A line does not end with CRLF."},
	badStartLine: {400, "start_line", "The first line does not have three parts separated " +
		"by single spaces."},
	badMethod:          {400, "method", "The method contains an invalid character."},
	methodTooLong:      {501, "method_size", "The method is too long."},
	badVersion:         {400, "version", "The first line has no valid HTTP version."},
	unsupportedVersion: {505, "version_major", "The HTTP version is not 1.0 or 1.1."},
	badTarget: {400, "target", "The request target contains an unencoded character or invalid " +
		"percent-encoding."},
	badTargetForm: {400, "target_form", "The form of the request target does not match the method."},
	badScheme:     {400, "scheme", "The scheme of the request target is not http or https."},
	hasUserinfo:   {400, "userinfo", "The request target contains a user name or password."},
	badAuthority:  {400, "authority", "The request target has an invalid host or port."},

	obsoleteFolding: {400, "folding", "A header uses obsolete line folding."},
	noColon:         {400, "no_colon", "A header has no colon."},
	spaceBeforeColon: {400, "space_before_colon", "There is whitespace between a header name and " +
		"its colon."},
	badHeaderName:  {400, "field_name", "A header name is empty or contains an invalid character."},
	badHeaderValue: {400, "field_value", "A header value contains a control character."},

	hostMissing:  {400, "host_missing", "The Host header is missing."},
	hostRepeated: {400, "host_repeated", "There is more than one Host header."},
	badHost:      {400, "host", "The Host header is not a valid host or host:port."},

	badContentLength:      {400, "content_length", "The Content-Length header is not a single number."},
	contentLengthRepeated: {400, "content_length_repeated", "There is more than one Content-Length header."},
	lengthWithEncoding: {400, "length_and_coding", "The message has both Content-Length and " +
		"Transfer-Encoding."},
	encodingInHTTP10:    {400, "coding_version", "Transfer-Encoding is not allowed in HTTP/1.0."},
	badTransferEncoding: {400, "coding_syntax", "The Transfer-Encoding header is malformed."},
	unsupportedEncoding: {501, "coding_unknown", "Only the chunked transfer coding is supported."},
	chunkedRepeated:     {400, "coding_repeated", "The chunked transfer coding is applied more than once."},
	chunkedNotLast:      {400, "chunked_not_last", "The last transfer coding is not chunked."},

	badConnectionHeader: {400, "connection", "The Connection header is malformed."},
	badConnectionOption: {400, "connection_option", "The Connection header lists an end-to-end header."},
	tooManyConnOptions: {431, "connection_size", "The Connection header lists too many options " +
		"(proxy.max_fields)."},
	badMaxForwards: {400, "max_forwards", "The Max-Forwards header is not a single number."},
	traceWithBody:  {400, "trace_body", "A TRACE request must not have a body."},
	badStatus:      {502, "status", "The status is not a number from 100 to 599."},

	badChunkSize:      {400, "chunk_size", "A chunk size is not a hexadecimal number."},
	chunkTooLarge:     {400, "chunk_overflow", "A chunk size is too large."},
	badChunkExtension: {400, "chunk_extension", "A chunk extension is malformed."},
	chunkLineTooLong:  {400, "chunk_line_size", "A chunk size line is too long."},
	tooManyExtensions: {400, "chunk_extensions_size", "There are too many chunk extensions."},
	badChunkEnd:       {400, "chunk_end", "A chunk does not end with CRLF."},

	whitespaceOnlyLine: {400, "blank_line", "A header line contains only whitespace."},
	unexpectedBody: {400, "needless_body", "The message has Content-Length or Transfer-Encoding " +
		"but must not have a body."},
	missingFinalCRLF: {400, "last_line", "The empty line after the last chunk is missing."},
}

// responseErrors is like requestErrors, but every status is 502.
var responseErrors = toResponseErrors(requestErrors)

func toResponseErrors(errs [numParseResults]Error) [numParseResults]Error {
	for i := range errs {
		errs[i].Status = 502
	}
	for v, text := range map[parseResult]string{
		tooManyEmptyLines:     "There are empty lines or spaces before the response.",
		contentLengthRepeated: "Content-Length has more than one value.",
		badChunkExtension:     "A chunk size is followed by whitespace or an invalid extension.",
		badChunkSize:          "A chunk size is not a hexadecimal number, or has leading whitespace.",
	} {
		errs[v].Text = text
	}
	return errs
}

// Faults is the set of violations that were tolerated in a malformed but unambiguous response.
type Faults uint64

const _ = uint8(64 - numParseResults)

// All yields each fault as the error with which a strict parser would have rejected the message.
func (f Faults) All(yield func(*Error) bool) {
	for v := incomplete + 1; v < numParseResults; v++ {
		if f>>v&1 != 0 && !yield(InResponse.errorFor(v)) {
			return
		}
	}
}

// Direction says whether a message is a request or a response.
type Direction uint8

const (
	InRequest Direction = iota
	InResponse
)

// errorFor returns the error for a result other than parseOK and incomplete.
func (d Direction) errorFor(v parseResult) *Error {
	if d == InResponse {
		return &responseErrors[v]
	}
	return &requestErrors[v]
}

// Reasons yields every possible error for the direction, so that metrics can be registered early.
func (d Direction) Reasons(yield func(*Error) bool) {
	for v := incomplete + 1; v < numParseResults; v++ {
		if !yield(d.errorFor(v)) {
			return
		}
	}
}
