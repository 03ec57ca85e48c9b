package wire

// What a sealed beat has between header and body, and behind it.
const (
	nonceSize = 24
	tagSize   = 16
)

// encrypt encrypts the body of a beat in place, and returns the beat with its tag. The header says already which key it is;
// the nonce's room is there. Behind the tag it uses the rest of the buffer, if that is long enough, and nothing else.
func (k *Keyring) encrypt(b []byte) []byte {
	nonce := b[headerSize:][:nonceSize]
	k.fillNonce(nonce)
	end := len(b) + tagSize
	associated := k.appendAssociatedData(b[end:end:cap(b)], b[:headerSize])
	return k.primary.beatCipher.Seal(b[:headerSize+nonceSize], nonce, b[headerSize+nonceSize:], associated)
}

// appendAssociatedData appends what is authenticated with a body: the header as it stands there, and the name of the cluster.
func (k *Keyring) appendAssociatedData(b, header []byte) []byte {
	return append(append(b, header...), k.cluster...)
}

// decrypt returns the body of a sealed beat, whose header was checked. It is in memory of the parser, and holds until the next
// beat. The header says which key it is, and no other is tried: a beat costs at most one opening, however many keys there
// are.
func (p *Parser) decrypt(header, rest []byte, keys *Keyring) ([]byte, error) {
	key := keys.findKey(header[keyOffset])
	if key == nil {
		return nil, ErrSeal
	}
	if len(rest) < nonceSize+tagSize {
		return nil, ErrForged
	}
	p.associatedData = keys.appendAssociatedData(p.associatedData[:0], header)
	body, err := key.beatCipher.Open(p.plaintext[:0], rest[:nonceSize], rest[nonceSize:], p.associatedData)
	if err != nil {
		return nil, ErrForged
	}
	return body, nil
}
