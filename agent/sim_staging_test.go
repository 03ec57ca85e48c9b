//go:build long

package agent

import (
	"fmt"
	"net/http"
	"time"
)

// The staging cluster of a lanSite has its name and key, but another multicast group. Its hosts
// count as down, so that the site's own events do not choose them.

const stagingPage = "staging"

var stagingGroup = []string{"239.255.221.20", "239.255.221.21"}

// startStaging starts a copy of a front as the staging cluster, with a visitor of its own.
func (s *lanSite) startStaging() {
	time.Sleep(3 * time.Second) // so that the original has stored its peers
	front := s.copyDisk(s.fronts[0])
	front.settings, front.edits = s.fronts[0].settings, stagingGroup
	s.setDown(front, true)
	front.start()
	visitor := s.newVisitor(2)
	s.repeat(400*time.Millisecond, func() {
		code, body := visitor.send(http.MethodPost, fmt.Sprintf("http://%v/", front.addr))
		if code == http.StatusOK && body != stagingPage {
			s.errorf("a visitor of staging got %q", body)
		}
	})
}

func (s *lanSite) startStagingMember(h *simHost) {
	s.setDown(h, true)
	h.app, h.edits = nil, stagingGroup
	h.settings = h.serve(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, stagingPage) })
	h.start()
}

func (s *lanSite) drawStagingCopy() {
	s.startStagingMember(s.copyDisk(pickOne(s.random, s.running(s.members)...)))
}

// drawReusedAddress switches a member off, and gives its address to staging, with or without its disk.
func (s *lanSite) drawReusedAddress() {
	members := s.running(s.members)
	if len(members) < 2 {
		return
	}
	h := pickOne(s.random, members...)
	s.excuseFor(8 * time.Second)
	s.excuseWithoutUDP()
	s.setDown(h, true)
	h.crash()
	time.Sleep(pickOne(s.random, time.Second, 20*time.Second))
	h.boot(h.machine().stateDir + pickOne(s.random, "+", "-new"))
	s.startStagingMember(h)
	time.Sleep(8 * time.Second)
}
