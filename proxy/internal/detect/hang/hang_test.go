package hang

import (
	"testing"
	"time"
)

func TestRecord(t *testing.T) {
	const quick = 100 * time.Millisecond
	call := Departure{Directory: 1, Wait: 5 * time.Second, ClassUsual: quick, RouteUsual: quick}
	with := func(change func(*Departure)) Departure {
		d := call
		change(&d)
		return d
	}
	page := with(func(d *Departure) { d.IsPage = true })
	stalled := with(func(d *Departure) { d.FarmStalled = true })
	unknown := with(func(d *Departure) { d.ClassUsual, d.FarmStalled = 0, true })
	respond := func(c *Class, _ int32) { c.RecordResponse() }
	newPath := func(c *Class, _ int32) { c.Reset() }
	respondSlowlyAt := func(at int32) func(*Class, int32) {
		return func(c *Class, now int32) {
			if now == at {
				c.RecordSlowResponse(now, 25*time.Second)
			}
		}
	}
	// In each case, 30 requests are abandoned.
	for _, tt := range []struct {
		name              string
		departure         Departure
		clients, interval int32
		before            func(c *Class, now int32) // each departure
		want              int
	}{
		{"from the third client on", stalled, 30, 1, nil, 28},
		{"one path of a working farm takes longer", call, 30, 1, nil, 19},
		{"two clients", call, 2, 1, nil, 0},
		{"rare departures", page, 30, 40, nil, 0},
		{"the only caller of a stalled farm", stalled, 1, 1, nil, 23},
		{"one client's long polls on an idle farm", stalled, 1, 20, nil, 0},
		{"long polls with a handshake", call, 30, 1, respond, 0},
		{"long polls that have returned", stalled, 30, 1, respondSlowlyAt(0), 0},
		{"a slow response is forgotten", call, 30, 30, respondSlowlyAt(0), 8},
		{"a slow response during a hang", stalled, 30, 1, respondSlowlyAt(5), 28},
		{"long polls that never return", unknown, 30, 1, nil, 0},
		{"long polls with their own paths", with(func(d *Departure) { d.ClassUsual = 0 }), 30, 1, newPath, 0},
		{"new paths on a stalled farm", unknown, 30, 1, newPath, 28},
		{"half of the pages", page, 30, 1, respond, 20},
		{"a search that is sometimes slow", page, 30, 1, func(c *Class, now int32) { respond(c, now); respondSlowlyAt(3)(c, now) }, 0},
		{"all clients of a page that was once slow", page, 30, 1, respondSlowlyAt(0), 19},
		{"a slow page", with(func(d *Departure) { d.IsPage, d.ClassUsual = true, 3*time.Second }), 30, 1, respond, 0},
		{"pages hang since the start", Departure{Directory: 1, Wait: MinWait, IsPage: true, FarmStalled: true}, 30, 1, nil, 28},
		{"long polls since the start", Departure{Directory: 1, Wait: MinWait, FarmStalled: true}, 30, 1, newPath, 0},
	} {
		var detector Detector
		var class Class
		got := 0
		for i := range int32(30) {
			if tt.before != nil {
				tt.before(&class, i*tt.interval)
			}
			tt.departure.Client.UserAgent = uint32(i % tt.clients)
			if detector.Record(i*tt.interval, &class, tt.departure) {
				got++
			}
		}
		if got != tt.want {
			t.Errorf("%s: %d departures count, want %d", tt.name, got, tt.want)
		}
	}
}

func TestRarePathsShareTheHistoryOfTheirDirectory(t *testing.T) {
	for _, tt := range []struct {
		name            string
		usual           time.Duration
		isPage, onePath bool
		want            int
	}{
		{"an API with names in its paths", time.Millisecond, false, false, 19},
		{"long polls with names in their paths", 25 * time.Second, false, false, 0},
		{"one long poll among quick paths", time.Millisecond, false, true, 0},
		{"quick pages", time.Millisecond, true, false, 28},
		{"slow pages, until nearly all are abandoned", 25 * time.Second, true, false, 19},
	} {
		var detector Detector
		detector.RecordInDirectory(0, 1, tt.usual)
		class, got := new(Class), 0
		for i := range int32(30) {
			if !tt.onePath {
				class.Reset()
			}
			d := Departure{Directory: 1, Wait: 5 * time.Second, IsPage: tt.isPage, Client: Client{UserAgent: uint32(i)}}
			if detector.Record(i, class, d) {
				got++
			}
		}
		if got != tt.want {
			t.Errorf("%s: %d departures count, want %d", tt.name, got, tt.want)
		}
	}
}
