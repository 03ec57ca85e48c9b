package routedrift

import "encoding/binary"

// An announcement is the value of a beat's extension 9; package wire describes its format.
const (
	headerSize = 1 + 1 + numBuckets/8
	entrySize  = keyBits/8 + 2
	pageSize   = 80 // entries per beat

	// version changes with the format, and with the way in which routes are described. Agents do
	// not compare announcements of another version.
	version    = 2
	flagMember = 1
)

func appendAnnouncement(b []byte, s *summary, page []entry) []byte {
	var flags byte
	if s.isMember {
		flags = flagMember
	}
	var used uint64
	for i, digest := range s.buckets {
		used |= uint64(min(digest, 1)) << i
	}
	b = binary.BigEndian.AppendUint64(append(b, version, flags), used)
	for _, digest := range s.buckets {
		if digest != 0 {
			b = binary.BigEndian.AppendUint16(b, digest)
		}
	}
	for _, e := range page {
		b = appendEntry(b, e)
	}
	return b
}

func appendEntry(b []byte, e entry) []byte {
	b = binary.BigEndian.AppendUint32(append(b, byte(e.key>>32)), uint32(e.key))
	return binary.BigEndian.AppendUint16(b, e.digest)
}

func parseAnnouncement(b []byte) (s summary, page []entry, ok bool) {
	be := binary.BigEndian
	if len(b) < headerSize || b[0] != version {
		return summary{}, nil, false
	}
	s.isMember = b[1]&flagMember != 0
	used, b := be.Uint64(b[2:]), b[headerSize:]
	for i := range s.buckets {
		if used>>i&1 == 0 {
			continue
		}
		if len(b) < 2 {
			return summary{}, nil, false
		}
		s.buckets[i], b = be.Uint16(b), b[2:]
	}
	for ; len(b) >= entrySize && len(page) < pageSize; b = b[entrySize:] {
		page = append(page, entry{uint64(b[0])<<32 | uint64(be.Uint32(b[1:])), be.Uint16(b[5:])})
	}
	return s, page, true
}
