package filter

import (
	"slices"

	"backhand/proxy/h1"
)

// HasName reports whether names, which are in lower case, include name. All punctuation is equal,
// because CGI and PHP can turn any of it into an underscore.
func HasName(names []string, name []byte) bool {
	return slices.ContainsFunc(names, func(n string) bool {
		if len(n) != len(name) {
			return false
		}
		for i, c := range name {
			if foldNameByte(c) != foldNameByte(n[i]) {
				return false
			}
		}
		return true
	})
}

func foldNameByte(c byte) byte {
	switch {
	case 'A' <= c && c <= 'Z':
		return c + 'a' - 'A'
	case 'a' <= c && c <= 'z', '0' <= c && c <= '9':
		return c
	}
	return '-'
}

// HeaderEditor changes a request's headers before admission ends. It keeps the client's headers, so
// that the request can be admitted again. The zero value is ready to use.
type HeaderEditor struct {
	original []h1.Field // nil until the first change
}

func (e *HeaderEditor) saveOriginal(req *h1.Request) {
	if e.original == nil {
		e.original = append([]h1.Field{}, req.Fields...)
	}
}

// Remove hides headers from conditions, placeholders, chains and members.
func (e *HeaderEditor) Remove(req *h1.Request, names []string) {
	for i := 0; len(names) > 0 && i < len(req.Fields); i++ {
		if f := &req.Fields[i]; HasName(names, f.Name) {
			e.saveOriginal(req)
			f.Name = nil
			f.Value = nil
			f.Named = true // Named: not forwarded
		}
	}
}

// Withhold hides a header from members and services, but not from other rules.
func (e *HeaderEditor) Withhold(req *h1.Request, id h1.ID) {
	e.saveOriginal(req)
	for i := range req.Fields {
		if f := &req.Fields[i]; f.ID == id {
			f.Named = true
		}
	}
}

// Add adds a header that placeholders, chains and members see like one from the client. It has no
// ID, so that it is not mistaken for a forged X-Forwarded-* header or for the client's credentials.
func (e *HeaderEditor) Add(req *h1.Request, name, value []byte) {
	e.saveOriginal(req)
	req.Fields = append(req.Fields, h1.Field{Name: name, Value: value})
}

// Restore undoes all changes.
func (e *HeaderEditor) Restore(req *h1.Request) {
	if e.original != nil {
		req.Fields = append(req.Fields[:0], e.original...)
	}
}
