package acme

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
)

// derivedKeys holds the keys for one CA: HKDF-SHA256 of the secret, salted with the directory URL.
type derivedKeys struct {
	account       *ecdsa.PrivateKey
	thumbprint    string // of the account key (RFC 7638)
	encryptionKey []byte
}

func deriveKeys(secret []byte, directory string) (_ *derivedKeys, err error) {
	var k derivedKeys
	k.encryptionKey, err = hkdf.Key(sha256.New, secret, []byte(directory), "backhand v1 acme seal", 32)
	if err != nil {
		return nil, err
	}
	for i := 0; k.account == nil; i++ {
		raw, err := hkdf.Key(sha256.New, secret, []byte(directory), fmt.Sprint("backhand v1 acme account ", i), 32)
		if err != nil {
			return nil, err
		}
		k.account, _ = ecdsa.ParseRawPrivateKey(elliptic.P256(), raw) // invalid once in 2^32
	}
	point, err := k.account.PublicKey.Bytes()
	if err != nil {
		return nil, err
	}
	text := base64.RawURLEncoding.EncodeToString
	sum := sha256.Sum256(fmt.Appendf(nil, `{"crv":"P-256","kty":"EC","x":"%s","y":"%s"}`, text(point[1:33]), text(point[33:])))
	k.thumbprint = text(sum[:])
	return &k, nil
}
