//go:build long

package conformance

import (
	"fmt"
	"slices"
	"strings"
)

// repairableResponses lists malformed but unambiguous responses. The client must receive a
// normalized response, and the origin connection must not be reused.
var repairableResponses = []struct {
	name   string
	text   string
	status int
	want   []messageCheck
}{
	{"9110-15 a status above 599", "HTTP/1.1 600 Odd↵Content-Length: 3↵↵odd", 600, []messageCheck{hasBody("odd"), hasStartLine("HTTP/1.1 600 Odd")}},
	{"9110-15 the status of LinkedIn", "HTTP/1.1 999 Request denied↵Content-Length: 0↵↵", 999, nil},
	{"9110-15 a status with decimals", "HTTP/1.1 403.14 Forbidden↵Content-Length: 0↵↵", 403, []messageCheck{hasStartLine("HTTP/1.1 403 Forbidden")}},
	{"9112-2.2 a response with LF alone", "HTTP/1.1 200 OK\nX: 1\nContent-Length: 5\n\nhello", 200, []messageCheck{hasBody("hello"), hasHeaders("X: 1")}},
	{"9112-2.2 a response with CR CR LF", "HTTP/1.1 200 OK\r↵X: 1\r↵Content-Length: 5\r↵\r↵hello", 200, []messageCheck{hasBody("hello"), hasHeaders("X: 1")}},
	{"9112-2.2 a CR in a header of a response", "HTTP/1.1 200 OK↵X: 1\rSet-Cookie: a=b↵Content-Length: 0↵↵", 200, []messageCheck{hasHeaders("X: 1 Set-Cookie: a=b"), lacksHeaders("Set-Cookie")}},
	{"9112-2.2 an empty line before a response", "↵HTTP/1.1 200 OK↵Content-Length: 0↵↵", 200, nil},
	{"9112-2.3 a response of SHOUTcast", "ICY 200 OK↵Content-Length: 0↵↵", 200, []messageCheck{hasStartLine("HTTP/1.1 200 OK")}},
	{"9112-2.3 a response that says HTTP/2.0", "HTTP/2.0 200 OK↵Content-Length: 0↵↵", 200, []messageCheck{hasStartLine("HTTP/1.1 200 OK")}},
	{"9112-2.3 a response that says http/1.1", "http/1.1 200 OK↵Content-Length: 0↵↵", 200, []messageCheck{hasStartLine("HTTP/1.1 200 OK")}},
	{"9112-4 two spaces before a status", "HTTP/1.1  200 OK↵Content-Length: 0↵↵", 200, []messageCheck{hasStartLine("HTTP/1.1 200 OK")}},
	{"9112-4 a control character in a reason", "HTTP/1.1 200 O\x01K↵Content-Length: 0↵↵", 200, []messageCheck{hasStartLine("HTTP/1.1 200 O K")}},
	{"9112-5 a second status line", "HTTP/1.1 200 OK↵HTTP/1.1 200 OK↵Content-Length: 5↵↵hello", 200, []messageCheck{hasBody("hello")}},
	{"9112-5 an invalid header name", "HTTP/1.1 200 OK↵X(Y): 1↵Z: 1↵Content-Length: 0↵↵", 200, []messageCheck{lacksHeaders("X(Y)"), hasHeaders("Z: 1")}},
	{"9110-5.5 control characters in a value", "HTTP/1.1 200 OK↵X: a\x00b\x7fc\x01↵Content-Length: 0↵↵", 200, []messageCheck{hasHeaders("X: a b c")}},
	{"9112-5.1 a space before a colon", "HTTP/1.1 200 OK↵Transfer-Encoding : chunked↵↵5↵hello↵0↵↵", 200, []messageCheck{hasBody("hello")}},
	{"9112-5.1 whitespace around the colon of an internal header", "HTTP/1.1 503 No↵Backhand-Refused : busy↵backhand_load\t: 1↵BACKHAND-Proof:↵ x↵Content-Length: 0↵↵", 503, []messageCheck{lacksHeaders("Backhand-Refused", "backhand_load", "Backhand-Proof")}},
	{"9112-5.2 a folded line", "HTTP/1.1 200 OK↵Connection: X,↵\tY↵X: 1↵Y: 1↵Z: 1↵ 2↵Content-Length: 0↵↵", 200, []messageCheck{lacksHeaders("X", "Y"), hasHeaders("Z: 1 2")}},
	{"9112-6.1 chunked in HTTP/1.0", "HTTP/1.0 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵0↵↵", 200, []messageCheck{hasBody("hello")}},
	{"9112-6.1 chunked twice", "HTTP/1.1 200 OK↵Transfer-Encoding: chunked, chunked↵↵5↵hello↵0↵↵", 200, []messageCheck{hasBody("hello")}},
	{"9112-6.3 a length together with chunked", "HTTP/1.1 200 OK↵Content-Length: 3↵Transfer-Encoding: chunked↵↵5↵hello↵0↵↵", 200, []messageCheck{hasBody("hello"), lacksHeaders("Content-Length")}},
	{"9112-6.3 a list of equal lengths", "HTTP/1.1 200 OK↵Content-Length: 5, 5↵↵hello", 200, []messageCheck{hasBody("hello"), hasHeaders("Content-Length: 5")}},
	{"9112-6.3 a length with a plus sign", "HTTP/1.1 200 OK↵Content-Length: +5↵↵hello", 200, []messageCheck{hasBody("hello"), hasHeaders("Content-Length: 5")}},
	{"9112-7.1 spaces after a chunk size", "HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5   ↵hello↵0  ↵↵", 200, []messageCheck{hasBody("hello")}},
	{"9112-7.1 chunks with LF alone", "HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5\nhello\n0\n\n", 200, []messageCheck{hasBody("hello")}},
	{"9112-7.1.2 trailers with LF alone", "HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵0↵X : 1\nBackhand-Refused : x\n\n", 200, []messageCheck{hasBody("hello"), hasTrailers("X: 1"), lacksHeaders("Backhand-Refused")}},
	{"9110-15.2 an interim response with LF alone", "HTTP/1.1 100 Continue\n\nHTTP/1.1 200 OK↵Content-Length: 5↵↵hello", 200, []messageCheck{hasBody("hello")}},
	{"9110-7.6.1 Connection names Content-Length", "HTTP/1.1 200 OK↵Connection: content-length↵Content-Length: 5↵↵hello", 200, []messageCheck{hasBody("hello"), hasHeaders("Content-Length: 5")}},
	{"9110-7.6.1 Connection with parameters", "HTTP/1.1 200 OK↵Connection: Keep-Alive; timeout=5↵Content-Length: 5↵↵hello", 200, []messageCheck{hasBody("hello")}},
}

func repairCases() (rows []scriptCase) {
	for _, m := range repairableResponses {
		interim := steps{}
		if strings.HasPrefix(m.text, "HTTP/1.1 100") {
			interim = steps{clientReads(100)}
		}
		rows = append(rows, scriptCase{m.name + ", in a response that is normalized", slices.Concat(
			steps{forwardsGET, originSends(m.text)}, interim, steps{clientReads(m.status, m.want...), originReadsEOF, wantKeepAlive},
		)})
	}
	for _, lengths := range []string{"Content-Length:", "Content-Length: -1"} {
		rows = append(rows, scriptCase{"9112-6.3 " + lengths + " says that the length is not known", steps{
			forwardsGET, originSendsAndCloses("HTTP/1.1 200 OK↵" + lengths + "↵↵hello"), clientReads(200, hasBody("hello"), lacksHeaders("Content-Length")), wantKeepAlive,
		}})
	}
	for _, end := range []string{"0↵", "0↵\r", "0\n"} {
		rows = append(rows, scriptCase{fmt.Sprintf("9112-8 a response whose last chunk is %q is whole", end), steps{
			forwardsGET, originSendsAndCloses("HTTP/1.1 200 OK↵Transfer-Encoding: chunked↵↵5↵hello↵" + end), clientReads(200, hasBody("hello")), wantKeepAlive,
		}})
	}
	return rows
}
