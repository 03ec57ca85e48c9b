package reloadpage

import (
	"path"
	"strings"
)

// mayBeDownload reports whether a browser probably saves the response to a request target, or
// plays it. A wrong guess only costs a page its chance to pass a crawler.
func mayBeDownload(target string) bool {
	target = strings.ToLower(target)
	urlPath, query, _ := strings.Cut(target, "?")
	if strings.Contains(target, "download") || isDownloadName(urlPath) {
		return true
	}
	for parameter := range strings.SplitSeq(query, "&") { // as in get.php?file=a.zip or ?format=csv
		_, value, _ := strings.Cut(parameter, "=")
		if isDownloadName("." + value) {
			return true
		}
	}
	return false
}

func isDownloadName(name string) bool {
	switch path.Ext(name) {
	case ".zip", ".gz", ".tgz", ".bz2", ".xz", ".zst", ".tar", ".7z", ".rar",
		".exe", ".msi", ".dmg", ".pkg", ".deb", ".rpm", ".apk", ".appimage", ".jar", ".whl",
		".iso", ".img", ".bin", ".torrent",
		".pdf", ".doc", ".docx", ".xls", ".xlsx", ".ppt", ".pptx", ".odt", ".ods", ".odp", ".rtf",
		".csv", ".tsv", ".epub", ".mobi", ".ics", ".vcf", ".gpx", ".kml", ".kmz", ".psd", ".stl",
		".mp3", ".m4a", ".ogg", ".opus", ".flac", ".wav", ".mov", ".mkv", ".avi":
		return true
	}
	return false
}
