package acme

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"strings"
	"time"
)

// File is a certificate file of a listener. If it is removed from the configuration in favor of an
// automatic certificate, it stays in use until that is issued.
type File struct {
	Cert string           `json:"cert"`
	Key  string           `json:"key"`
	Pair *tls.Certificate `json:"-"`
}

// filePrefix and a path take the place of the CA's directory URL in a certificate from a File.
const filePrefix = "file:"

func (c *certificate) isFile() bool { return strings.HasPrefix(c.Directory, filePrefix) }

// source returns the file or the host of the CA that c came from.
func (c *certificate) source() string {
	if path, ok := strings.CutPrefix(c.Directory, filePrefix); ok {
		return path
	}
	return caHost(c.Directory)
}

func encodeFiles(files []File) []byte {
	text, _ := json.Marshal(files) // has only strings
	return text
}

// rememberFiles stores the paths of the configured files, because the next configuration may come
// with a restart instead of a reload. m.mu must be held.
func (m *Manager) rememberFiles(files []File) {
	old, err := m.read(filesFile)
	if text := encodeFiles(files); !bytes.Equal(old, text) && (err == nil || len(files) > 0) {
		m.unsaved[filesFile] = text
	}
}

// readRememberedFiles returns the files of the previous process that are still usable.
func (m *Manager) readRememberedFiles() (usable []File) {
	var files []File
	if text, err := m.read(filesFile); err != nil || json.Unmarshal(text, &files) != nil {
		return nil
	}
	for _, f := range files {
		f.Pair = m.cfg.ReadFile(f.Cert, f.Key)
		if f.Pair != nil {
			usable = append(usable, f)
		}
	}
	return usable
}

// copyFromFiles returns a copy of the valid certificate for name that expires last, or nil.
func copyFromFiles(files []File, name string) *certificate {
	var best *File
	now := time.Now()
	for i, f := range files {
		leaf := f.Pair.Leaf
		if now.After(leaf.NotBefore) && now.Before(leaf.NotAfter) && leaf.VerifyHostname(name) == nil &&
			(best == nil || leaf.NotAfter.After(best.Pair.Leaf.NotAfter)) {
			best = &files[i]
		}
	}
	if best == nil {
		return nil
	}
	key, err := x509.MarshalPKCS8PrivateKey(best.Pair.PrivateKey)
	if err != nil {
		return nil
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	for _, der := range best.Pair.Certificate {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	// Nil if too large.
	c, _ := pemBundle{PEM: string(text), Directory: filePrefix + best.Cert}.parse(name)
	return c
}
