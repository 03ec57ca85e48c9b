package h1

// Default values of the fields of Limits.
const (
	DefaultHead            = 64 << 10
	DefaultFields          = 128
	DefaultLine            = 16 << 10
	DefaultChunkLine       = 4 << 10
	DefaultChunkExtensions = 8 << 10
)

// Limits bounds the memory and work per message. A zero field or nil *Limits selects the default.
type Limits struct {
	// Head is the maximum size of the start line and headers, including the final empty line, and
	// of a trailer section. A low value rejects clients with many cookies, but each connection may
	// buffer this much. Default: 64 KiB. Exceeding it yields 431.
	Head int

	// Fields is the maximum number of headers, of trailers, and of options in Connection. Default:
	// 128. Exceeding it yields 431.
	Fields int

	// Line is the maximum size of a start line including CRLF, capped at Head. Default: 16 KiB; RFC
	// 9112, section 3, recommends at least 8000. Exceeding it yields 414.
	Line int

	// ChunkLine is the maximum size of a chunk size line with extensions and CRLF. Default: 4 KiB.
	ChunkLine int

	// ChunkExtensions is the maximum total size of a request's (unused) chunk extensions. RFC
	// 9112, section 7.1.1, recommends such a limit. Default: 8 KiB.
	ChunkExtensions int
}

func (l *Limits) maxHeaderBytes() int {
	if l == nil || l.Head <= 0 {
		return DefaultHead
	}
	return l.Head
}

func (l *Limits) maxHeaders() int {
	if l == nil || l.Fields <= 0 {
		return DefaultFields
	}
	return l.Fields
}

// maxStartLine returns the size limit of a start line. It is capped at the header limit, so that an
// endless line gets the same result whether it arrives at once or byte by byte.
func (l *Limits) maxStartLine() int {
	if l == nil || l.Line <= 0 {
		return min(DefaultLine, l.maxHeaderBytes())
	}
	return min(l.Line, l.maxHeaderBytes())
}

func (l *Limits) maxChunkLine() int {
	if l == nil || l.ChunkLine <= 0 {
		return DefaultChunkLine
	}
	return l.ChunkLine
}

func (l *Limits) maxChunkExtensions() int {
	if l == nil || l.ChunkExtensions <= 0 {
		return DefaultChunkExtensions
	}
	return l.ChunkExtensions
}
