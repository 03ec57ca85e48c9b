// Package sitemap reads the formats of sitemaps.org: XML sitemaps and their indexes, RSS and Atom
// feeds, and lists of URLs, each with or without gzip. It also reads the sitemaps that a robots.txt
// names. A [Walk] decides which files belong to a site; its caller requests them.
package sitemap

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/xml"
	"errors"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"
)

// The limits of sitemaps.org for one file.
const (
	maxEntries = 50_000
	maxBytes   = 50 << 20 // uncompressed
	maxURL     = 2048
)

// These limit the memory that a file can take.
const maxToken, maxDepth, maxModified = 1 << 20, 32, 64

// Entry is a page, or a sitemap that an index names.
type Entry struct {
	URL       *url.URL // with a host; its scheme is http, https or empty
	Modified  string   // as written; may be empty
	IsSitemap bool
}

var (
	errFormat   = errors.New("it is not a sitemap")
	errTooLarge = errors.New("it exceeds 50 MiB, or has an element above 1 MiB")
	errExpands  = errors.New("its gzip expands more than 250 times")
	errTooMany  = errors.New("it has more than 50,000 URLs")
)

// Read calls add for each entry of the file at base, up to the first error. It skips those without
// a valid URL.
func Read(base *url.URL, r io.Reader, add func(Entry)) error {
	file := &limitedReader{r: r, left: maxBytes}
	in, p := bufio.NewReader(file), &parser{base: base, add: add}
	if path.Base(base.Path) == "robots.txt" {
		return readLines(in, p.readRobotsLine)
	}
	if magic, _ := in.Peek(2); string(magic) == "\x1f\x8b" {
		plain, err := gzip.NewReader(in)
		if err != nil {
			return err
		}
		in = bufio.NewReader(&expandedReader{limitedReader{r: plain, left: maxBytes}, file})
	}
	start, err := in.Peek(in.Size())
	if len(start) == 0 && err != io.EOF {
		return err
	}
	rest := bytes.TrimLeft(start, "\ufeff \t\r\n")
	_, _ = in.Discard(len(start) - len(rest)) // they are buffered
	switch {
	case bytes.HasPrefix(rest, []byte("<")):
		return p.readXML(in)
	case startsURL(string(rest)):
		return readLines(in, p.readListLine)
	}
	return errFormat
}

type parser struct {
	base    *url.URL
	add     func(Entry)
	entries int
}

func (p *parser) emit(location, modified string, isSitemap bool) error {
	p.entries++
	if p.entries > maxEntries {
		return errTooMany
	}
	location, modified = strings.TrimSpace(location), strings.TrimSpace(modified)
	u, err := p.base.Parse(strings.Clone(location))
	if err != nil || location == "" || len(location) > maxURL {
		return nil
	}
	if u.Host != "" && slices.Contains([]string{"", "http", "https"}, u.Scheme) {
		p.add(Entry{URL: u, Modified: strings.Clone(modified[:min(len(modified), maxModified)]), IsSitemap: isSitemap})
	}
	return nil
}

func readLines(r io.Reader, read func(line string) error) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() && lines.Err() == nil { // otherwise the line may be cut off
		for line := range strings.SplitSeq(lines.Text(), "\r") { // RFC 9309 lets it end a line
			if err := read(strings.Trim(line, "\ufeff \t")); err != nil {
				return err
			}
		}
	}
	return lines.Err()
}

// startsURL tells a list from other text, all of which would pass as a relative URL.
func startsURL(text string) bool {
	return strings.HasPrefix(text, "http") || strings.HasPrefix(text, "/")
}

func (p *parser) readListLine(line string) error {
	if !startsURL(line) {
		return nil
	}
	return p.emit(line, "", false)
}

func (p *parser) readRobotsLine(line string) error {
	line, _, _ = strings.Cut(line, "#")
	name, location, _ := strings.Cut(line, ":")
	if !strings.EqualFold(strings.TrimSpace(name), "sitemap") {
		return nil
	}
	return p.emit(location, "", true)
}

// format names the elements of an entry.
type format struct {
	path               []string
	location, modified string
}

// formats is keyed by the root element.
var formats = map[string]format{
	"urlset":       {[]string{"urlset", "url"}, "loc", "lastmod"},
	"sitemapindex": {[]string{"sitemapindex", "sitemap"}, "loc", "lastmod"},
	"rss":          {[]string{"rss", "channel", "item"}, "link", "pubDate"},
	"feed":         {[]string{"feed", "entry"}, "link", "updated"},
}

func (p *parser) readXML(r io.Reader) error {
	limited := &limitedReader{r: r}
	d := xml.NewDecoder(limited)
	d.Strict = false                                                                   // many templates do not escape an ampersand
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // URLs are ASCII
	var f format
	var path []string
	var location, modified string
	isIn := func(name string) bool {
		return len(path) == len(f.path)+1 && path[len(f.path)] == name && slices.Equal(path[:len(f.path)], f.path)
	}
	for {
		limited.left = maxToken
		token, err := d.Token()
		if err != nil {
			return err
		}
		switch t := token.(type) {
		case xml.StartElement:
			path = append(path, t.Name.Local)
			f = formats[path[0]]
			if f.path == nil || len(path) > maxDepth {
				return errFormat
			}
			if isIn(f.location) && location == "" {
				location = findAlternate(t)
			}
		case xml.CharData:
			if isIn(f.location) && len(location) <= maxURL {
				location += string(bytes.TrimSpace(t))
			} else if isIn(f.modified) && modified == "" {
				modified = string(bytes.TrimSpace(t))
			}
		case xml.EndElement:
			if slices.Equal(path, f.path) {
				err = p.emit(location, modified, path[0] == "sitemapindex")
				location, modified = "", ""
			}
			path = path[:len(path)-1]
			if err != nil || len(path) == 0 {
				return err
			}
		}
	}
}

// findAlternate returns the page that an Atom link names, or "".
func findAlternate(link xml.StartElement) (href string) {
	for _, a := range link.Attr {
		if a.Name.Local == "rel" && a.Value != "alternate" {
			return ""
		}
		if a.Name.Local == "href" {
			href = a.Value
		}
	}
	return href
}

// limitedReader fails soon after it has passed its limit. [io.LimitedReader] would feign an end.
type limitedReader struct {
	r    io.Reader
	left int
}

func (l *limitedReader) Read(p []byte) (int, error) {
	if l.left < 0 {
		return 0, errTooLarge
	}
	n, err := l.r.Read(p)
	l.left -= n
	return n, err
}

// expandedReader reads what a compressed file expands to. It fails early if that is far more than the
// repetitions of a sitemap explain. Both limits must begin at maxBytes.
type expandedReader struct {
	limitedReader
	file *limitedReader
}

func (e *expandedReader) Read(p []byte) (int, error) {
	const maxRatio = 250
	if maxBytes-e.left > maxToken+maxRatio*(maxBytes-e.file.left) {
		return 0, errExpands
	}
	return e.limitedReader.Read(p)
}
