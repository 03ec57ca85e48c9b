package node

// FileType says what the extension of a path stands for.
type FileType uint8

// The types of files. A web server usually sends those from FileScript on without the application.
const (
	FileNone     FileType = iota
	FileDownload          // an archive or a document, which the application may generate
	FileScript            // or a style sheet
	FileAsset             // another part of a page, such as an image or a font
	FileMedia             // a browser plays or saves it
	FileText
)

// FileTypeOf returns the type for an extension without its dot, ignoring case.
func FileTypeOf(extension string) FileType {
	var lower [len("webmanifest")]byte
	if extension == "" || len(extension) > len(lower) {
		return FileNone
	}
	for i := range len(extension) {
		lower[i] = extension[i]
		if 'A' <= lower[i] && lower[i] <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}
	switch string(lower[:len(extension)]) {
	case "js", "mjs", "css":
		return FileScript
	case "png", "jpg", "jpeg", "gif", "svg", "webp", "avif", "ico", "bmp", "heic", "jxl",
		"woff", "woff2", "ttf", "otf", "eot", "wasm":
		return FileAsset
	case "pdf", "mp3", "m4a", "ogg", "opus", "flac", "wav", "mp4", "webm", "mov", "mkv", "avi":
		return FileMedia
	case "txt", "map", "webmanifest":
		return FileText
	case "zip", "gz", "tgz", "bz2", "xz", "zst", "tar", "7z", "rar", "iso", "img", "bin", "torrent",
		"exe", "msi", "dmg", "pkg", "deb", "rpm", "apk", "appimage", "jar", "whl",
		"doc", "docx", "xls", "xlsx", "ppt", "pptx", "odt", "ods", "odp", "rtf",
		"csv", "tsv", "epub", "mobi", "ics", "vcf", "gpx", "kml", "kmz", "psd", "stl":
		return FileDownload
	}
	return FileNone
}
