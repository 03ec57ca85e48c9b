package socket

import (
	"bytes"
	"io"
	"testing"
	"time"
)

// After HoldUntilClose, the peer must receive the written data even if the socket is closed with
// unread input. Such a close causes a TCP reset, which drops any unsent data.
func TestHeldWriteSurvivesCloseWithUnreadInput(t *testing.T) {
	s, peer := newStreamPair(t)
	if _, err := io.WriteString(peer, "\r\n"); err != nil {
		t.Fatal(err)
	}
	waitReadable(t, s)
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

func TestTopUpAddsInputWithoutWaiting(t *testing.T) {
	s, peer := newStreamPair(t)
	s.Unread([]byte("head, "))
	s.Take(len("head"))
	s.TopUp(16 << 10)
	if string(s.Data()) != ", " {
		t.Fatalf("without input, Data = %q", s.Data())
	}
	_, _ = io.WriteString(peer, "body")
	waitReadable(t, s)
	s.TopUp(64 << 10)
	if string(s.Data()) != ", body" {
		t.Errorf("Data = %q, want the rest of the head and the body", s.Data())
	}
}

// Write must send several buffers completely and in order. They are larger than the socket buffer,
// so the first system call sends only a part.
func TestWriteSendsPiecesInOrder(t *testing.T) {
	s, peer := newStreamPair(t)
	pieces := [][]byte{nil, bytes.Repeat([]byte("0123456"), 1<<20), []byte("end")}
	received := make(chan []byte)
	go func() { b, _ := io.ReadAll(peer); received <- b }()
	err := s.Write(time.Minute, pieces...)
	_ = s.Close()
	if got := <-received; err != nil || !bytes.Equal(got, bytes.Join(pieces, nil)) {
		t.Errorf("received %d bytes, %v", len(got), err)
	}
}
