package main

import (
	"errors"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
)

// syslog is a datagram socket like /dev/log that counts and discards messages.
type syslog struct {
	path  string
	conn  *net.UnixConn
	lines atomic.Int64
	wg    sync.WaitGroup
}

func openSyslog(dir string) (*syslog, error) {
	l := &syslog{path: filepath.Join(dir, "log")}
	var err error
	l.conn, err = net.ListenUnixgram("unixgram", &net.UnixAddr{Name: l.path, Net: "unixgram"})
	if err != nil {
		return nil, err
	}
	l.wg.Go(l.drain)
	return l, nil
}

func (s *syslog) drain() {
	b := make([]byte, 64<<10)
	for {
		_, err := s.conn.Read(b)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			s.lines.Add(1)
		}
	}
}

func (s *syslog) close() {
	s.conn.Close()
	s.wg.Wait()
}
