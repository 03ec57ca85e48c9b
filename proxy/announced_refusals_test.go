package proxy

import (
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestMemberAnnouncesOnlyRealRefusals(t *testing.T) {
	for _, isListening := range []bool{false, true} {
		inLab(t, func(t *testing.T, l *lab) {
			if isListening {
				l.serveRaw(localOriginAddr, "")
			}
			l.startHop("http://" + localOriginAddr)
			l.get("/")
			time.Sleep(time.Second)
			var s node.Service
			l.handler["www"].site.Load().origin("web").Meter.Read(&s, time.Now())
			if (s.Refusals == 0) != isListening {
				t.Errorf("listening %v: %v refusals per second", isListening, s.Refusals)
			}
		})
	}
}
