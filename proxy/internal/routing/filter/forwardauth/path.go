package forwardauth

import (
	"strconv"
	"strings"

	"backhand/proxy/internal/message/urlpath"
)

// findAmbiguousPart returns a part of a raw path that servers interpret in different ways, or "".
//
// Routing rejects such a path only if the interpretations match different routes. The service has
// path rules of its own, which the agent does not know, so here every difference matters.
func findAmbiguousPart(path string) string {
	for _, part := range [...]string{"//", `\`, ";", "/./", "/../"} {
		if strings.Contains(path, part) {
			return part
		}
	}
	if strings.HasSuffix(path, "/.") || strings.HasSuffix(path, "/..") {
		return path[strings.LastIndexByte(path, '/'):]
	}
	for i := 0; i+2 < len(path); i++ {
		if path[i] != '%' {
			continue
		}
		c, err := strconv.ParseUint(path[i+1:i+3], 16, 8)
		if err != nil || c == '/' || c == '\\' || c == 0 || urlpath.IsUnreserved(byte(c)) {
			return path[i : i+3]
		}
	}
	return ""
}
