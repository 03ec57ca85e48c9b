package load

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	siteURLs = 5000

	// siteTimeout bounds the wait for the site's last responses. Abandoning them would charge a
	// proxy for work that is not counted, and a slow proxy more than a fast one.
	siteTimeout = 10 * time.Second
)

// target is a URL and the range of valid lengths of its response body.
type target struct {
	path                 string
	minLength, maxLength int64
}

// targets returns the URLs to request, which are the same in every run. A fifth of the site are
// pages of 30 kB, two fifths are API responses of 1 kB, and two fifths are images of 12 kB.
func (s Spec) targets() (all []target) {
	if !s.Site {
		return []target{{s.Path, s.Length, s.Length}}
	}
	rnd := rand.New(rand.NewPCG(1, 1))
	word := func() string {
		var w [7]byte
		for i := range w {
			w[i] = 'a' + byte(rnd.IntN(26))
		}
		return string(w[:])
	}
	text := func(path string, length int64) target {
		if s.Compressed {
			return target{path, 1, length}
		}
		return target{path, length, length}
	}
	image := func() target { return target{"/img/" + word() + ".jpg", 12_000, 12_000} }
	for len(all) < siteURLs {
		all = append(all, text("/"+word()+"-"+word()+"/", 30_000), image(), image(),
			text(fmt.Sprintf("/api/v1/orders/%d?page=2", len(all)), 1000),
			text(fmt.Sprintf("/api/v1/users/%d", len(all)), 1000))
	}
	// Shuffle in small groups, so that even a short run has nearly the same mix.
	for group := range slices.Chunk(all, 20) {
		rnd.Shuffle(len(group), func(i, j int) { group[i], group[j] = group[j], group[i] })
	}
	return all
}

// siteHeaders returns the headers of a browser that has a session.
func siteHeaders() [][2]string {
	return [][2]string{
		{"user-agent", browserAgent},
		{"accept", "text/html,application/xhtml+xml,*/*;q=0.8"},
		{"accept-encoding", "gzip, deflate, br, zstd"},
		{"accept-language", "en-US,en;q=0.9"},
		{"referer", "https://" + host + "/"},
		{"sec-fetch-site", "same-origin"},
		{"sec-fetch-mode", "navigate"},
		{"sec-fetch-dest", "document"},
		{"cookie", "s=" + strings.Repeat("0123456789", 20)},
	}
}
