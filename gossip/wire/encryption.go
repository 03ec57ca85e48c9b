package wire

// Sizes of the nonce before an encrypted body and of the tag after it.
const (
	nonceSize = 24
	tagSize   = 16
)

// encrypt encrypts the body in place and appends the tag. b must already have the key number and
// space for the nonce. Capacity beyond the tag is used as scratch space if it suffices.
func (k *Keyring) encrypt(b []byte) []byte {
	nonce := b[headerSize:][:nonceSize]
	k.fillNonce(nonce)
	end := len(b) + tagSize
	associated := k.appendAssociatedData(b[end:end:cap(b)], b[:headerSize])
	return k.primary.beatCipher.Seal(b[:headerSize+nonceSize], nonce, b[headerSize+nonceSize:], associated)
}

// appendAssociatedData appends the AEAD's associated data: the raw header and the cluster name.
func (k *Keyring) appendAssociatedData(b, header []byte) []byte {
	return append(append(b, header...), k.cluster...)
}

// decrypt returns the body of a datagram whose header was validated. The result is valid until the
// next call. Only the key named in the header is tried, so a datagram costs at most one decryption.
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
