package history

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/klauspost/compress/snappy"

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

// addNumbers omits the zeros at the end, which every reader supplies.
func (e *encoder) addNumbers(all []*float64) {
	for len(all) > 0 && *all[len(all)-1] == 0 {
		all = all[:len(all)-1]
	}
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
	costs := r.Costs.Leading(maxStoredKinds, false)
	e.addCount(len(costs))
	for kind, c := range costs {
		e.addTexts(c.texts(&kind))
		e.addNumbers(c.numbers())
	}
	lists := slices.Concat(binary.AppendUvarint(nil, uint64(len(e.indexes))), e.texts, e.entries)
	body := appendHundredths(binary.AppendUvarint(nil, uint64(max(r.Start.Unix(), 0))), r.Seconds)
	body = append(body, snappy.Encode(nil, lists)...)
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
		n := d.number()
		if i < len(all) {
			*all[i] = float64(n) / 100
		}
	}
}

// readEntries sets the entries of r. names has the strings of earlier records.
func (d *decoder) readEntries(r *Record, names map[string]string) {
	d.texts = make([]string, d.count())
	for i := range d.texts {
		size := d.count()
		text, ok := names[string(d.b[:size])]
		if !ok {
			text = cleanLines(d.b[:size])
			names[string(d.b[:size])] = text
		}
		d.texts[i], d.b = text, d.b[size:]
	}
	// The lists of fields are made once, and each entry is read into the same variables.
	var (
		name string
		site Site
		t    node.PageTally
		f    Farm
		h    Host
		kind Kind
		c    Cost
	)
	n, texts, fields := d.count(), site.texts(), t.Fields()
	r.Sites = make(map[Site]node.PageTally, min(n, MaxSites))
	for range min(n, MaxSites) {
		site, t = Site{}, node.PageTally{}
		d.readTexts(texts)
		for i := range d.count() {
			n := d.number()
			if i < len(fields) {
				*fields[i] = n
			}
		}
		r.Sites[site] = t
	}
	n, texts, numbers := d.count(), []*string{&name}, f.numbers()
	r.Farms = make(map[string]Farm, min(n, MaxSites))
	for range min(n, MaxSites) {
		name, f = "", Farm{}
		d.readTexts(texts)
		d.readNumbers(numbers)
		r.Farms[name] = f
	}
	n, texts, numbers = d.count(), h.texts(&name), h.numbers()
	r.Hosts = make(map[string]Host, min(n, MaxHosts))
	for range min(n, MaxHosts) {
		name, h = "", Host{}
		d.readTexts(texts)
		d.readNumbers(numbers)
		r.Hosts[name] = h
	}
	n, texts, numbers = d.count(), c.texts(&kind), c.numbers()
	r.Costs = make(Costs, min(n, MaxKinds))
	for range min(n, MaxKinds) {
		kind, c = Kind{}, Cost{IsCommon: true}
		d.readTexts(texts)
		d.readNumbers(numbers)
		r.Costs[kind] = c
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

// frame is a record that has not been decoded yet.
type frame struct {
	start   time.Time
	seconds float64
	block   []byte
}

// listFrames returns the intact frames of a file that begin from one time and before another, oldest
// first.
func listFrames(file []byte, from, until time.Time) (frames []frame) {
	for {
		i := bytes.Index(file, []byte(magic))
		if i < 0 || len(file)-i < frameHeaderSize {
			break
		}
		header, rest := file[i+len(magic):], file[i+frameHeaderSize:]
		size := binary.BigEndian.Uint32(header)
		if size > maxRecordSize || int(size) > len(rest) || crc32.ChecksumIEEE(rest[:size]) != binary.BigEndian.Uint32(header[4:]) {
			file = header
			continue
		}
		file = rest[size:]
		d := decoder{b: rest[:size]}
		start, seconds := time.Unix(int64(d.number()), 0), float64(d.number())/100
		if n, _ := snappy.DecodedLen(d.b); !start.Before(from) && start.Before(until) && seconds > 0 && n <= maxRecordSize {
			frames = append(frames, frame{start, seconds, d.b})
		}
	}
	slices.SortStableFunc(frames, func(a, b frame) int { return a.start.Compare(b.start) })
	return frames
}

// parseFrames yields the records of those frames, one at a time.
func parseFrames(file []byte, from, until time.Time) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		names := map[string]string{}
		var buffer []byte
		for _, f := range listFrames(file, from, until) {
			lists, err := snappy.Decode(buffer, f.block)
			if err != nil {
				continue
			}
			r := &Record{Start: f.start, Seconds: f.seconds}
			(&decoder{b: lists}).readEntries(r, names)
			buffer = lists[:cap(lists)]
			if !yield(r) {
				return
			}
		}
	}
}
