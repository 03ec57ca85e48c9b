//go:build long

package agent

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"backhand/gossip/pace"
)

// trafficShape describes a day of a small site.
type trafficShape struct {
	name        string
	pages, urls int // half of the pages go to robots
	files       int // of a browser's page
	// Bursts of burstSize requests: for the feed or a script's POSTs, and by a scanner.
	scripts, scans, burstSize int
}

// The shapes follow the public logs of elastic/examples and of Rootly AI Labs' logs-dataset.
var (
	blogShape      = trafficShape{name: "blog", pages: 840, urls: 860, files: 4, scripts: 130, scans: 30, burstSize: 2}
	wordPressShape = trafficShape{name: "WordPress", pages: 450, urls: 80, files: 3, scripts: 150, scans: 100, burstSize: 20}
)

// siteFiles have many types, because no list of extensions is complete.
var siteFiles = []string{"a.css", "a.js", "a.png", "IMG.JPG", "a.otf", "a.woff2", "a.mp3", "thumbnail?image"}

const (
	// quietPages is what setup would write for a simApp.
	quietPages = "check_pages = ['/', '/blog/a', '/shop/a']\n"
	day        = 24 * time.Hour
)

// startQuietTraffic sends a shape's requests to the site, speed times as often. It returns the
// counts of the browsers' pages.
func (s *simSite) startQuietTraffic(shape trafficShape, seed uint64, speed float64) *readers {
	var clients []*simClient
	for i := range 200 {
		client := s.newClientOn(s.network.Boot(netip.AddrFrom4([4]byte{30, byte(i), 0, 1})))
		client.Timeout = 15 * time.Second
		clients = append(clients, client)
	}
	fronts, stream, r := s.entrances(), uint64(20), new(readers)
	arrive := func(perDay int, visit func(*rand.Rand, siteVisitor)) {
		stream++
		random := rand.New(rand.NewPCG(seed, stream))
		s.tasks.Go(func() {
			for perDay > 0 && pace.Sleep(s.ctx, time.Duration(random.ExpFloat64()*float64(day)/float64(perDay)/speed)) {
				i, own := random.IntN(len(clients)), rand.New(rand.NewPCG(random.Uint64(), 0))
				s.tasks.Go(func() { visit(own, siteVisitor{clients[i], fronts[i%len(fronts)], "www.example"}) })
			}
		})
	}
	arrive(shape.pages/2, func(random *rand.Rand, v siteVisitor) { v.request("GET "+shape.drawPage(random), "*/*") })
	arrive(shape.pages/2, func(random *rand.Rand, v siteVisitor) {
		r.count(v.load(shape.drawPage(random)))
		for range shape.files {
			v.request("GET /static/"+pickOne(random, siteFiles...), "*/*")
		}
	})
	burst := func(lines ...string) func(*rand.Rand, siteVisitor) {
		return func(random *rand.Rand, v siteVisitor) {
			line := pickOne(random, lines...)
			for i := 0; i < shape.burstSize && pace.Sleep(s.ctx, 500*time.Millisecond); i++ {
				v.request(strings.Replace(line, "#", drawSlug(random), 1), "*/*")
			}
		}
	}
	arrive(shape.scripts, burst("GET /feed/", "POST /cron.php", "POST /ajax.php?status=401"))
	arrive(shape.scans, burst("GET /missing/#.php", "GET /#.php?status=404"))
	return r
}

// drawPage returns a page. Its popularity falls with its rank, and the home page is first.
func (shape trafficShape) drawPage(random *rand.Rand) string {
	rank := int(math.Pow(float64(shape.urls), random.Float64()))
	if rank == 1 {
		return "/"
	}
	return fmt.Sprintf("/blog/%c%c%c?html&public", 'a'+rank%10, 'a'+rank/10%10, 'a'+rank/100)
}

// siteVisitor is a client of one site at one front.
type siteVisitor struct {
	client *simClient
	front  *simHost
	site   string
}

// load requests a page as a browser does.
func (v siteVisitor) load(path string) (status int, body string) {
	return v.request("GET "+path, browserAccept)
}

// request sends a request such as "GET /". The status is 0 without a response.
func (v siteVisitor) request(line, accept string) (status int, body string) {
	method, path, _ := strings.Cut(line, " ")
	req, _ := http.NewRequest(method, fmt.Sprint("http://", v.front.addr, path), nil)
	req.Host, req.Close, req.Header["Accept"] = v.site, true, []string{accept}
	res, err := v.client.Do(req)
	if err != nil {
		return 0, ""
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(text)
}
