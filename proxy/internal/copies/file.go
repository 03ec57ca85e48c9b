package copies

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"net/netip"
	"slices"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/route"
)

// A file of copies has fileHeader, and then records. Each has its length and its CRC-32 in four
// bytes, little-endian, and consists of a savedCopy in JSON, a line feed and the compressed body.
// The most useful copies come first, so the start of a file is useful too.
const (
	fileHeader = "backhand copies 1\n"
	recordHead = 8
	maxRecord  = 4 * MaxBody
)

// savedCopy describes a record. The JSON keys of savedCopy and Key are part of the format.
type savedCopy struct {
	Key       Key            `json:"Key"`
	Local     netip.AddrPort `json:"Local"`
	Keep      time.Duration  `json:"Keep"`
	ForwardTo *Key           `json:"ForwardTo,omitempty"`

	Sitemap   string `json:"Sitemap"`
	Modified  string `json:"Modified"`
	IsChanged bool   `json:"IsChanged"`
	IsNamed   bool   `json:"IsNamed,omitempty"`

	Header      [][2][]byte   `json:"Header"`
	Length      int           `json:"Length"`
	CRC         uint32        `json:"CRC"`
	Digest      []byte        `json:"Digest"`
	MediaType   string        `json:"MediaType"`
	Vary        []string      `json:"Vary"`
	WhyPersonal string        `json:"WhyPersonal"`
	At          time.Time     `json:"At"`
	Took        time.Duration `json:"Took"`

	copy *Copy
}

// Save writes the copies that are not withheld.
func (s *Store) Save(w io.Writer) error {
	b := bufio.NewWriter(w)
	_, _ = b.WriteString(fileHeader) // later writes return the error
	for _, saved := range s.listSaved() {
		c := saved.copy
		for _, f := range c.header {
			saved.Header = append(saved.Header, [2][]byte{f.Name, f.Value})
		}
		record, err := json.Marshal(saved)
		if err != nil {
			return err
		}
		record = append(append(record, '\n'), c.gzipped...)
		head := binary.LittleEndian.AppendUint32(nil, uint32(len(record)))
		_, _ = b.Write(binary.LittleEndian.AppendUint32(head, crc32.ChecksumIEEE(record)))
		if _, err := b.Write(record); err != nil {
			return err
		}
	}
	return b.Flush()
}

func (s *Store) listSaved() (all []savedCopy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := range s.byUse {
		c := e.copy
		var forwardTo *Key
		if e.forward != nil {
			c, forwardTo = e.forward.page, &e.forward.to
		}
		if c == nil || e.isWithheld || !s.isPublished(e.key, e) {
			continue
		}
		saved := savedCopy{
			Key: e.key.spelled(e.spelling), Local: e.local, Keep: e.keep, ForwardTo: forwardTo, Modified: e.modified, IsChanged: e.isChanged || e.waiting != nil,
			Length: c.length, CRC: c.crc, Digest: c.digest[:], MediaType: c.mediaType, Vary: c.vary, WhyPersonal: c.whyPersonal,
			At: c.at, Took: c.took, IsNamed: e.wasNamed, copy: c,
		}
		if e.source != nil {
			saved.Sitemap = e.source.Name()
		}
		all = append(all, saved)
	}
	return all
}

var errDamaged = errors.New("the file is damaged, incomplete or from a later release")

// Restore adds the copies that Save has written, as far as their ages, the current routes and the
// memory allow. It stops at the first damaged record.
func (s *Store) Restore(r io.Reader, sitemaps []route.Sitemap) error {
	s.mu.Lock()
	s.setSources(sitemaps)
	s.mu.Unlock()
	b := bufio.NewReader(r)
	if header, _ := b.ReadSlice('\n'); string(header) != fileHeader {
		return errDamaged
	}
	for {
		var head [recordHead]byte
		_, err := io.ReadFull(b, head[:])
		size := binary.LittleEndian.Uint32(head[:])
		if err == io.EOF {
			return nil
		}
		if err != nil || size > maxRecord {
			return errDamaged
		}
		record := make([]byte, size)
		_, err = io.ReadFull(b, record)
		if err != nil || crc32.ChecksumIEEE(record) != binary.LittleEndian.Uint32(head[4:]) {
			return errDamaged
		}
		saved, err := parseRecord(record)
		if err != nil {
			return err
		}
		saved.copy.findEmbeds(saved.Key)
		s.restore(saved)
	}
}

func parseRecord(record []byte) (saved savedCopy, _ error) {
	text, body, _ := bytes.Cut(record, []byte("\n"))
	if json.Unmarshal(text, &saved) != nil || len(body) < gzipHeaderSize || len(saved.Digest) != sha256.Size {
		return saved, errDamaged
	}
	saved.copy = &Copy{
		gzipped: bytes.Clone(body), length: saved.Length, crc: saved.CRC, digest: [sha256.Size]byte(saved.Digest),
		mediaType: saved.MediaType, vary: saved.Vary, whyPersonal: saved.WhyPersonal, at: saved.At, took: saved.Took,
	}
	for _, f := range saved.Header {
		if !h1.ValidToken(f[0]) || !h1.ValidValue(f[1]) {
			return saved, errDamaged
		}
		saved.copy.header = append(saved.copy.header, h1.Field{Name: f[0], Value: f[1], ID: h1.IDOf(f[0])})
	}
	return saved, nil
}

func (s *Store) restore(saved savedCopy) {
	const clockError = time.Minute
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweptAt = s.opt.Now() // the page that embeds this file may follow
	c, share, spelling := saved.copy, &s.opt.Memory.Copies, ""
	saved.Key, spelling = saved.Key.Normalize()
	keep, age := s.opt.Keep(saved.Key, saved.Keep), s.opt.Now().Sub(c.at)
	isCurrent := keep > 0 && age <= keep && age > -clockError
	fits := share.Used()+int64(c.size()) <= share.Limit()
	isOutdated := s.entries[saved.Key] != nil || s.farmOf(saved.Key).Rejection != 0
	if !isCurrent || !fits || isOutdated {
		return
	}
	e := s.ensureEntry(Destination{saved.Key, saved.Local, keep, spelling}, c.isHTML() || c.isCode(), c.at)
	if e == nil {
		return
	}
	s.listOf(e).MoveToBack(e.element)
	if i := slices.IndexFunc(s.sources, func(src *source) bool { return src.Name() == saved.Sitemap }); i >= 0 {
		e.setSource(s.sources[i])
	}
	e.modified, e.isChanged = saved.Modified, saved.IsChanged
	e.wasNamed = saved.IsNamed
	e.isCheap = c.took < maxCheapWait
	if saved.ForwardTo != nil {
		to, _ := saved.ForwardTo.Normalize()
		e.forward, e.whyMissing = &forward{to, c}, "it redirects"
		s.updateEmbedded(e)
	} else {
		s.setCopy(e, c)
	}
	s.resize(e)
}
