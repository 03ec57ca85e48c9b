package history

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

const (
	magic           = "BKH1"
	frameHeaderSize = len(magic) + 4 + 4
	// maxRecordSize is above the largest record, and limits the work of checking a false frame.
	maxRecordSize = 1 << 20
	// maxNumber keeps the sums of damaged or forged values finite.
	maxNumber = 1 << 52
)

func (s *Site) texts() []*string { return []*string{&s.Farm, &s.Name} }

func (f *Farm) numbers() []*float64 {
	demand := f.Demand.numbers()
	return append([]*float64{&f.Requests, &f.PeakEnd}, demand[:]...)
}

func (h *Host) texts(name *string) []*string {
	return []*string{name, (*string)(&h.Role), &h.Farms, &h.Work.Kind, &h.Work.Unit, &h.DiskPath}
}

func (h *Host) numbers() []*float64 {
	sums := h.sums()
	return append(sums[:], &h.Disk)
}

// encoder writes the entries of a record, and collects their strings.
type encoder struct {
	entries, texts []byte
	indexes        map[string]int
}

func (e *encoder) addCount(n int) { e.entries = binary.AppendUvarint(e.entries, uint64(n)) }

func (e *encoder) addTexts(all []*string) {
	e.addCount(len(all))
	for _, s := range all {
		if _, ok := e.indexes[*s]; !ok {
			e.indexes[*s] = len(e.indexes)
			e.texts = append(binary.AppendUvarint(e.texts, uint64(len(*s))), *s...)
		}
		e.addCount(e.indexes[*s])
	}
}

func (e *encoder) addNumbers(all []*float64) {
	e.addCount(len(all))
	for _, n := range all {
		e.entries = appendHundredths(e.entries, *n)
	}
}

func appendHundredths(b []byte, n float64) []byte {
	if !(n > 0) { // also true for NaN
		n = 0
	}
	return binary.AppendUvarint(b, uint64(min(math.Round(100*n), maxNumber)))
}

// appendFrame appends the frame of r.
func appendFrame(dst []byte, r *Record) []byte {
	e := encoder{indexes: map[string]int{}}
	e.addCount(len(r.Sites))
	for site, t := range r.Sites {
		e.addTexts(site.texts())
		e.addCount(len(t.Fields()))
		for _, n := range t.Fields() {
			e.entries = binary.AppendUvarint(e.entries, *n)
		}
	}
	e.addCount(len(r.Farms))
	for name, f := range r.Farms {
		e.addTexts([]*string{&name})
		e.addNumbers(f.numbers())
	}
	e.addCount(len(r.Hosts))
	for name, h := range r.Hosts {
		e.addTexts(h.texts(&name))
		e.addNumbers(h.numbers())
	}
	body := appendHundredths(binary.AppendUvarint(nil, uint64(max(r.Start.Unix(), 0))), r.Seconds)
	body = append(append(binary.AppendUvarint(body, uint64(len(e.indexes))), e.texts...), e.entries...)
	dst = binary.BigEndian.AppendUint32(append(dst, magic...), uint32(len(body)))
	return append(binary.BigEndian.AppendUint32(dst, crc32.ChecksumIEEE(body)), body...)
}

// decoder reads a record. After the end of its bytes, it returns zeros.
type decoder struct {
	b     []byte
	texts []string
}

func (d *decoder) number() uint64 {
	n, size := binary.Uvarint(d.b)
	if size <= 0 {
		d.b = nil
		return 0
	}
	d.b = d.b[size:]
	return min(n, maxNumber)
}

// count returns the length of a list or string, each element of which takes at least a byte.
func (d *decoder) count() int { return int(min(d.number(), uint64(len(d.b)))) }

func (d *decoder) readTexts(all []*string) {
	for i := range d.count() {
		if index := d.number(); i < len(all) && index < uint64(len(d.texts)) {
			*all[i] = d.texts[index]
		}
	}
}

func (d *decoder) readNumbers(all []*float64) {
	for i := range d.count() {
		if n := d.number(); i < len(all) {
			*all[i] = float64(n) / 100
		}
	}
}

// readEntries adds the entries of a record to r. names has the strings of earlier records.
func (d *decoder) readEntries(r *Record, names map[string]string) {
	for range d.count() {
		size := d.count()
		text, ok := names[string(d.b[:size])]
		if !ok {
			text = cleanLines(d.b[:size])
			names[string(d.b[:size])] = text
		}
		d.texts, d.b = append(d.texts, text), d.b[size:]
	}
	for range d.count() {
		var site Site
		var t node.PageTally
		d.readTexts(site.texts())
		for i := range d.count() {
			if n, fields := d.number(), t.Fields(); i < len(fields) {
				*fields[i] = n
			}
		}
		r.AddSite(site, t)
	}
	for range d.count() {
		var name string
		var f Farm
		d.readTexts([]*string{&name})
		d.readNumbers(f.numbers())
		if _, ok := find(&r.Farms, name, MaxSites); ok {
			r.Farms[name] = f
		}
	}
	for range d.count() {
		var name string
		var h Host
		d.readTexts(h.texts(&name))
		d.readNumbers(h.numbers())
		r.AddHost(name, h)
	}
}

// cleanLines makes stored text safe to print.
func cleanLines(text []byte) string {
	lines := bytes.Split(text, []byte("\n"))
	for i, line := range lines {
		lines[i] = []byte(human.Printable(string(line)))
	}
	return string(bytes.Join(lines, []byte("\n")))
}

// parseFrames returns the records in a file that begin from one time and before another, in the
// order of the file.
func parseFrames(file []byte, from, until time.Time) (records []*Record) {
	names := map[string]string{}
	for {
		i := bytes.Index(file, []byte(magic))
		if i < 0 || len(file)-i < frameHeaderSize {
			return records
		}
		header, rest := file[i+len(magic):], file[i+frameHeaderSize:]
		size := binary.BigEndian.Uint32(header)
		if size > maxRecordSize || int(size) > len(rest) || crc32.ChecksumIEEE(rest[:size]) != binary.BigEndian.Uint32(header[4:]) {
			file = header
			continue
		}
		file = rest[size:]
		d := decoder{b: rest[:size]}
		r := &Record{Start: time.Unix(int64(d.number()), 0), Seconds: float64(d.number()) / 100}
		if !r.Start.Before(from) && r.Start.Before(until) && r.Seconds > 0 {
			d.readEntries(r, names)
			records = append(records, r)
		}
	}
}
