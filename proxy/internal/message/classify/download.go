package classify

import (
	"strings"

	"backhand/gossip/node"
)

// MayBeDownload reports whether a browser that navigates to a request target probably saves the
// response, or plays it.
func MayBeDownload(target string) bool {
	urlPath, query, _ := strings.Cut(target, "?")
	if containsFold(target, "download") || isSaved(fileTypeOf(urlPath)) {
		return true
	}
	for parameter := range strings.SplitSeq(query, "&") { // as in get.php?file=a.zip or ?format=csv
		_, value, _ := strings.Cut(parameter, "=")
		if isSaved(node.FileTypeOf(value[strings.LastIndexByte(value, '.')+1:])) {
			return true
		}
	}
	return false
}

func isSaved(t node.FileType) bool { return t == node.FileDownload || t == node.FileMedia }

func containsFold(text, word string) bool {
	for ; len(text) >= len(word); text = text[1:] {
		if strings.EqualFold(text[:len(word)], word) {
			return true
		}
	}
	return false
}
