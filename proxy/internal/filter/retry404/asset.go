package retry404

import (
	"bytes"
	"path"
	"strings"

	"backhand/proxy/h1"
)

// assetKind says which responses mean that a member lacks the requested file.
type assetKind uint8

const (
	notAnAsset assetKind = iota
	anyAsset             // 404
	scriptFile           // also HTML, which single-page applications return for any unknown path
)

// IsAsset reports whether a request is a GET or HEAD for a script, style, image or font.
func IsAsset(req *h1.Request, urlPath string) bool {
	return isRead(req) && classify(req, urlPath) != notAnAsset
}

func isRead(req *h1.Request) bool {
	return req.MethodID == h1.MethodGet || req.MethodID == h1.MethodHead
}

// classify uses both the extension and Sec-Fetch-Dest, which browsers send only over HTTPS.
func classify(req *h1.Request, urlPath string) assetKind {
	if bytes.HasPrefix(req.Value(h1.Accept), []byte("text/html")) { // a page may be named after a file
		return notAnAsset
	}
	switch strings.ToLower(path.Ext(urlPath)) {
	case ".js", ".mjs", ".css":
		return scriptFile
	case ".wasm", ".png", ".jpg", ".jpeg", ".gif", ".svg", ".webp", ".avif", ".ico",
		".woff", ".woff2", ".ttf", ".otf", ".eot":
		return anyAsset
	}
	// A script without the extension may come from a program that calls all its output HTML.
	switch destination, _ := req.Lookup("Sec-Fetch-Dest"); string(destination) {
	case "script", "worker", "sharedworker", "style", "image", "font":
		return anyAsset
	}
	return notAnAsset
}
