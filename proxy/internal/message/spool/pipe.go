package spool

import (
	"fmt"
	"io"
	"sync"
	"time"

	"backhand/proxy/internal/codec/socket"
)

// blockSize is the unit in which a Pipe moves data between memory and its file.
const blockSize = 64 << 10

// Pipe carries bytes from a fast writer to a slow reader. The newest block is in memory and older
// ones are in a file. If the file cannot grow, the writer waits for the reader.
//
// A block of the file is reused as soon as it has been read. So the writer of a full pipe advances
// at the reader's speed, and does not pause until the whole file is drained, which could be longer
// than a server's write timeout.
type Pipe struct {
	mu      sync.Mutex
	changed sync.Cond
	file    *File
	unread  []int64        // offsets of the file's unread blocks, oldest first
	free    []int64        // offsets of its reusable blocks
	tail    *socket.Buffer // the data after the last unread block; nil if there is none

	writeClosed, readClosed bool
}

// NewPipe returns a pipe for one writer and one reader. The reader must call CloseRead.
func (s *Store) NewPipe(cfg Config) *Pipe {
	p := &Pipe{file: s.NewFile(cfg)}
	p.changed.L = &p.mu
	return p
}

// Write adds data to the pipe. It fails only after CloseRead.
func (p *Pipe) Write(data []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(data) > 0 {
		switch {
		case p.readClosed:
			return io.ErrClosedPipe
		case p.tail == nil:
			p.tail = socket.NewBuffer(min(len(data), blockSize))
		case p.tail.Len() < blockSize:
			n := min(len(data), blockSize-p.tail.Len())
			p.tail, data = p.tail.Append(data[:n]), data[n:]
			p.changed.Broadcast()
		case p.spillTail() != nil:
			p.changed.Wait()
		}
	}
	return nil
}

// spillTail moves the full tail to the file.
func (p *Pipe) spillTail() (err error) {
	offset := p.file.Size()
	if n := len(p.free); n > 0 {
		offset, p.free = p.free[n-1], p.free[:n-1]
		_, err = p.file.file.WriteAt(p.tail.Data(), offset)
	} else {
		err = p.file.Append(p.tail.Data())
	}
	if err == nil {
		p.unread = append(p.unread, offset)
		p.tail.Reset()
	}
	return err
}

// CloseWrite makes Next return io.EOF after the data written so far.
func (p *Pipe) CloseWrite() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writeClosed = true
	p.changed.Broadcast()
}

// Wait waits up to timeout until Next would not block, and reports whether that is the case.
func (p *Pipe) Wait(timeout time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	expired := false
	defer time.AfterFunc(timeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		expired = true
		p.changed.Broadcast()
	}).Stop()
	for p.tail == nil && !p.writeClosed {
		if expired {
			return false
		}
		p.changed.Wait()
	}
	return true
}

// Next waits for data and returns the oldest part, in a buffer that the caller must release.
func (p *Pipe) Next() (*socket.Buffer, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.changed.Broadcast()
	for p.tail == nil {
		if p.writeClosed {
			return nil, io.EOF
		}
		p.changed.Wait()
	}
	if len(p.unread) == 0 {
		b := p.tail
		p.tail = nil
		return b, nil
	}
	b := socket.NewBuffer(blockSize)
	if _, err := p.file.ReadAt(b.Space()[:blockSize], p.unread[0]); err != nil {
		b.Release()
		return nil, fmt.Errorf("reading a buffer file: %w", err)
	}
	b.Add(blockSize)
	p.free, p.unread = append(p.free, p.unread[0]), p.unread[1:]
	return b, nil
}

// CloseRead discards the unread data and frees the pipe's memory and file.
func (p *Pipe) CloseRead() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.file.Close()
	p.tail.Release()
	p.tail, p.readClosed = nil, true
	p.changed.Broadcast()
}
