package h1

import "strconv"

// The Append functions neither validate nor escape: check unparsed input once, on entry, with
// ValidToken, ValidValue or ValidHost. They allocate only if dst lacks capacity.

// Text is a string or a byte slice.
type Text interface{ ~string | ~[]byte }

// AppendRequestLine appends an HTTP/1.1 request line whose target is path followed by query.
// Passing a Request's Path and Query yields origin form, even if the request used absolute form.
// For other forms, pass the whole target as path.
func AppendRequestLine[M, P, Q Text](dst []byte, method M, path P, query Q) []byte {
	dst = append(dst, method...)
	dst = append(dst, ' ')
	dst = append(dst, path...)
	dst = append(dst, query...)
	return append(dst, " HTTP/1.1\r\n"...)
}

// AppendStatusLine appends an HTTP/1.1 status line. status must be from 100 to 999. A nil reason,
// but not an empty one, is replaced by the standard reason phrase.
func AppendStatusLine(dst []byte, status int, reason []byte) []byte {
	dst = append(dst, "HTTP/1.1 "...)
	dst = append(dst, '0'+byte(status/100), '0'+byte(status/10%10), '0'+byte(status%10), ' ')
	if reason == nil {
		dst = AppendStatusText(dst, status)
	} else {
		dst = append(dst, reason...)
	}
	return append(dst, "\r\n"...)
}

// AppendField appends a header line. name must be a token and value must satisfy ValidValue.
func AppendField[N, V Text](dst []byte, name N, value V) []byte {
	dst = append(dst, name...)
	dst = append(dst, ": "...)
	dst = append(dst, value...)
	return append(dst, "\r\n"...)
}

// Append appends the header line.
func (f *Field) Append(dst []byte) []byte { return AppendField(dst, f.Name, f.Value) }

// AppendContentLength appends a Content-Length header. n must not be negative.
func AppendContentLength(dst []byte, n int64) []byte {
	dst = append(dst, "Content-Length: "...)
	dst = strconv.AppendInt(dst, n, 10)
	return append(dst, "\r\n"...)
}

// AppendEnd appends the CRLF that ends a header section, a trailer section or a chunk.
func AppendEnd(dst []byte) []byte { return append(dst, "\r\n"...) }

// AppendChunkHeader appends the size line of a chunk of n bytes. n must be positive, because size 0
// marks the last chunk. The caller then appends the data and calls AppendEnd.
func AppendChunkHeader(dst []byte, n int64) []byte {
	dst = strconv.AppendInt(dst, n, 16)
	return append(dst, "\r\n"...)
}

// AppendLastChunk appends the last chunk. The caller then appends any trailers and calls AppendEnd.
func AppendLastChunk(dst []byte) []byte { return append(dst, "0\r\n"...) }

// AppendStatusText appends the standard reason phrase of a status code, if it has one.
func AppendStatusText(dst []byte, status int) []byte {
	if i := status - 100; 0 <= i && i < len(statusText) {
		dst = append(dst, statusText[i]...)
	}
	return dst
}

// statusText[code-100] is the reason phrase from RFC 9110, section 15, or the IANA registry.
var statusText = [...]string{
	0: "Continue",
	1: "Switching Protocols",
	2: "Processing",
	3: "Early Hints",

	100: "OK",
	101: "Created",
	102: "Accepted",
	103: "Non-Authoritative Information",
	104: "No Content",
	105: "Reset Content",
	106: "Partial Content",
	107: "Multi-Status",
	108: "Already Reported",
	126: "IM Used",

	200: "Multiple Choices",
	201: "Moved Permanently",
	202: "Found",
	203: "See Other",
	204: "Not Modified",
	205: "Use Proxy",
	207: "Temporary Redirect",
	208: "Permanent Redirect",

	300: "Bad Request",
	301: "Unauthorized",
	302: "Payment Required",
	303: "Forbidden",
	304: "Not Found",
	305: "Method Not Allowed",
	306: "Not Acceptable",
	307: "Proxy Authentication Required",
	308: "Request Timeout",
	309: "Conflict",
	310: "Gone",
	311: "Length Required",
	312: "Precondition Failed",
	313: "Content Too Large",
	314: "URI Too Long",
	315: "Unsupported Media Type",
	316: "Range Not Satisfiable",
	317: "Expectation Failed",
	318: "I'm a teapot",
	321: "Misdirected Request",
	322: "Unprocessable Content",
	323: "Locked",
	324: "Failed Dependency",
	325: "Too Early",
	326: "Upgrade Required",
	328: "Precondition Required",
	329: "Too Many Requests",
	331: "Request Header Fields Too Large",
	351: "Unavailable For Legal Reasons",

	400: "Internal Server Error",
	401: "Not Implemented",
	402: "Bad Gateway",
	403: "Service Unavailable",
	404: "Gateway Timeout",
	405: "HTTP Version Not Supported",
	406: "Variant Also Negotiates",
	407: "Insufficient Storage",
	408: "Loop Detected",
	410: "Not Extended",
	411: "Network Authentication Required",
}
