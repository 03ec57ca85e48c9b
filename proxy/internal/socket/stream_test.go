package socket

import (
	"io"
	"testing"
	"time"
)

// Closing a socket with unread input resets it and drops unsent data.
func TestHeldWriteSurvivesCloseWithUnreadInput(t *testing.T) {
	s, peer := pair(t)
	if _, err := io.WriteString(peer, "\r\n"); err != nil {
		t.Fatal(err)
	}
	arrives(t, s)
	const response = "the last response"
	s.HoldUntilClose()
	if err := s.Write(time.Minute, []byte(response)); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	_ = peer.SetReadDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(peer); string(got) != response {
		t.Errorf("read %q, %v; want %q", got, err, response)
	}
}
