package upgrade

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// MessageTimeout limits sending or receiving one message.
const MessageTimeout = 10 * time.Second

// ErrPeerExited means that the other process has closed the connection.
var ErrPeerExited = errors.New("the other process exited")

// maxMessageBytes is far more than the largest cluster needs.
const maxMessageBytes = 1 << 30

// Conn is one end of the socket between the old and the new process. A message is a four-byte
// length, that many bytes of JSON, and one byte per file, which carries its descriptor.
type Conn struct{ conn *net.UnixConn }

type message struct {
	Values map[string]json.RawMessage `json:"Values"`
	Files  []string                   `json:"Files"`
}

// newConn takes ownership of fd if it is a Unix socket.
func newConn(fd int) (*Conn, error) {
	if domain, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN); err != nil || domain != unix.AF_UNIX {
		return nil, fmt.Errorf("file descriptor %d is not a Unix socket", fd)
	}
	f := os.NewFile(uintptr(fd), "line")
	defer f.Close()
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	return &Conn{conn.(*net.UnixConn)}, nil
}

// Close closes the connection, which interrupts Send and Receive at both ends.
func (c *Conn) Close() { _ = c.conn.Close() }

// Send sends e, unless it has recorded an error, and closes it.
func (c *Conn) Send(h *Handover) error {
	defer h.Close()
	m := message{h.values, slices.Sorted(maps.Keys(h.files))}
	text, err := json.Marshal(m)
	if err := cmp.Or(h.err, err); err != nil {
		return err
	}
	_ = c.conn.SetWriteDeadline(time.Now().Add(MessageTimeout)) // Write reports a closed socket
	_, err = c.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...))
	for _, name := range m.Files {
		if err == nil {
			_, _, err = c.conn.WriteMsgUnix([]byte{0}, unix.UnixRights(int(h.files[name].Fd())), nil)
		}
	}
	return translateConnError(err)
}

// Receive waits for the next message.
func (c *Conn) Receive() (*Handover, error) {
	_ = c.conn.SetReadDeadline(time.Now().Add(MessageTimeout)) // Read reports a closed socket
	m, err := readMessage(c.conn)
	if err != nil {
		return nil, translateConnError(err)
	}
	h := NewHandover()
	maps.Copy(h.values, m.Values)
	for _, name := range m.Files {
		f, err := c.receiveFile(name)
		if err != nil {
			h.Close()
			return nil, translateConnError(err)
		}
		h.files[name] = f
	}
	return h, nil
}

// readMessage reads exactly one length-prefixed message from r.
func readMessage(r io.Reader) (m message, err error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return m, err
	}
	if size > maxMessageBytes {
		return m, errors.New("the other process sent an invalid handover message")
	}
	var text bytes.Buffer
	if _, err := io.CopyN(&text, r, int64(size)); err != nil {
		return m, err
	}
	err = json.Unmarshal(text.Bytes(), &m)
	return m, err
}

func (c *Conn) receiveFile(name string) (*os.File, error) {
	oob := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := c.conn.ReadMsgUnix(make([]byte, 1), oob)
	if err != nil {
		return nil, err
	}
	if all, _ := unix.ParseSocketControlMessage(oob[:n]); len(all) == 1 {
		if fds, _ := unix.ParseUnixRights(&all[0]); len(fds) == 1 {
			return os.NewFile(uintptr(fds[0]), name), nil
		}
	}
	return nil, fmt.Errorf("did not receive the file descriptor for %s: check the open file limit",
		name)
}

// translateConnError turns timeouts and disconnects into errors about the other process.
func translateConnError(err error) error {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the other process did not respond within %v", MessageTimeout)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.EPIPE), errors.Is(err, syscall.ECONNRESET):
		return ErrPeerExited
	}
	return err
}
