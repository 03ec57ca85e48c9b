package headers

import (
	"bytes"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/rfc7239"
)

// ForwardingEdits is a set of X-Forwarded-* headers that rules have given a value, or removed.
type ForwardingEdits uint8

// The members of ForwardingEdits.
const (
	EditsProtoOrHost ForwardingEdits = 1 << iota
	EditsPort
	EditsFor // also for a removal
	RemovesHost
	RemovesPort
)

// ForwardingEditOf returns the set for a header name in lower case. It is empty for other headers.
func ForwardingEditOf(name string) ForwardingEdits {
	switch name {
	case "x-forwarded-proto", "x-forwarded-host":
		return EditsProtoOrHost
	case "x-forwarded-port":
		return EditsPort
	case "x-forwarded-for":
		return EditsFor
	}
	return 0
}

// Align makes the X-Forwarded-Port and Forwarded in b[from:] agree with the edited headers. It
// leaves either alone if a rule has set or removed it. ownHost is the request's Host header.
func (f *Forwarding) Align(b []byte, from int, edits ForwardingEdits, ownHost string) []byte {
	firstEntry := func(name string) string {
		entry, _, _ := strings.Cut(findLine(b[from:], name), ",")
		return strings.TrimSpace(entry)
	}
	proto := knownProto(firstEntry("x-forwarded-proto"), f.Proto)
	if edits&RemovesHost == 0 {
		ownHost = f.Host
	}
	host := validHost(firstEntry("x-forwarded-host"), ownHost)
	switch port := firstEntry("x-forwarded-port"); {
	case port == "" || host == "":
	case edits&EditsPort != 0:
		host = withPort(StripPort(host), parseUnusualPort(port))
	case f.port != 0 && Port(host) == "":
		host = withPort(host, f.port)
	case edits&(EditsProtoOrHost|RemovesHost) != 0 && port != PortOrDefault(host, proto):
		// A rule that only strips the host's port, like nginx's $host, does not change the port.
		if host == StripPort(f.Host) && parseUnusualPort(port) != 0 && proto == f.Proto {
			host = withPort(host, parseUnusualPort(port))
			break
		}
		host = strings.Clone(host) // it may point into b
		b = h1.AppendField(RemoveLines(b, from, "x-forwarded-port"), "X-Forwarded-Port", PortOrDefault(host, proto))
	}
	return alignForwarded(b, from, host, proto, edits&EditsFor != 0)
}

// alignForwarded rewrites the Forwarded line that Append has written. It stays in its place, before
// any line that a rule has added. With copiesAddresses, it has only those of X-Forwarded-For.
func alignForwarded(b []byte, from int, host, proto string, copiesAddresses bool) []byte {
	old, offset := locateLine(b[from:], "forwarded")
	by := strings.LastIndex(old, ";by=_backhand-")
	if by < 0 {
		return b
	}
	var elements []rfc7239.Element
	last := rfc7239.Element{Host: host, Proto: proto}
	switch {
	case copiesAddresses:
		elements = elementsFor(splitList([]string{findLine(b[from:], "x-forwarded-for")}))
	case strings.Contains(old, ","):
		elements = rfc7239.ParseTail([]string{old})
	case strings.HasPrefix(old, "for="): // a single element needs no parser
		peer, _, _ := strings.Cut(old[len("for="):], ";")
		last.For = strings.Trim(peer, `"`)
	}
	if n := len(elements); n > 0 {
		elements, last.For = elements[:n-1], elements[n-1].For
	}
	var buf [256]byte
	value := last.Append(appendElements(buf[:0], elements, host, proto))
	return slices.Replace(b, from+offset, from+offset+by, value...)
}

// findLine returns the value of the first header line with a name, or "". It points into lines.
func findLine(lines []byte, name string) string {
	value, _ := locateLine(lines, name)
	return value
}

// locateLine is like findLine, and also returns the offset of the value.
func locateLine(lines []byte, name string) (value string, offset int) {
	for line := range bytes.Lines(lines) {
		if n := len(name); len(line) > n && line[n] == ':' && SameName(line[:n], name) {
			rest := bytes.TrimLeft(line[n+1:], " \t")
			return UnsafeString(bytes.TrimRight(rest, "\r\n")), offset + len(line) - len(rest)
		}
		offset += len(line)
	}
	return "", 0
}
