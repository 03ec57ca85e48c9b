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

// Patience is how long either waits for a message of the other.
const Patience = 10 * time.Second

// ErrEnded says that the other process has closed the line.
var ErrEnded = errors.New("the other process exited")

// maxMessage is many times what the largest cluster needs.
const maxMessage = 1 << 30

// Line is one end of the socket between the two. A message is its length in four bytes, that much JSON, and one byte for each file,
// with which that comes.
type Line struct{ conn *net.UnixConn }

type message struct {
	Values map[string]json.RawMessage
	Files  []string
}

// newLine takes the descriptor, if it is a Unix socket.
func newLine(fd int) (*Line, error) {
	if domain, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN); err != nil || domain != unix.AF_UNIX {
		return nil, fmt.Errorf("file descriptor %d is not a Unix socket", fd)
	}
	f := os.NewFile(uintptr(fd), "line")
	defer f.Close()
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	return &Line{conn.(*net.UnixConn)}, nil
}

// Close closes it, which ends Send and Receive at both ends.
func (l *Line) Close() { _ = l.conn.Close() }

// Send sends an estate, unless something went wrong with it, and closes that.
func (l *Line) Send(e *Estate) error {
	defer e.Close()
	m := message{e.values, slices.Sorted(maps.Keys(e.files))}
	text, err := json.Marshal(m)
	if err := cmp.Or(e.err, err); err != nil {
		return err
	}
	_ = l.conn.SetWriteDeadline(time.Now().Add(Patience)) // if it is closed, Write says so
	_, err = l.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...))
	for _, name := range m.Files {
		if err == nil {
			_, _, err = l.conn.WriteMsgUnix([]byte{0}, unix.UnixRights(int(e.files[name].Fd())), nil)
		}
	}
	return plainly(err)
}

// Receive waits for the next estate.
func (l *Line) Receive() (*Estate, error) {
	_ = l.conn.SetReadDeadline(time.Now().Add(Patience)) // if it is closed, Read says so
	m, err := readMessage(l.conn)
	if err != nil {
		return nil, plainly(err)
	}
	e := NewEstate()
	maps.Copy(e.values, m.Values)
	for _, name := range m.Files {
		f, err := l.receiveFile(name)
		if err != nil {
			e.Close()
			return nil, plainly(err)
		}
		e.files[name] = f
	}
	return e, nil
}

// readMessage reads no byte behind it.
func readMessage(r io.Reader) (m message, err error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return m, err
	}
	if size > maxMessage {
		return m, errors.New("the other process sent an invalid handover message")
	}
	var text bytes.Buffer
	if _, err := io.CopyN(&text, r, int64(size)); err != nil {
		return m, err
	}
	err = json.Unmarshal(text.Bytes(), &m)
	return m, err
}

func (l *Line) receiveFile(name string) (*os.File, error) {
	oob := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := l.conn.ReadMsgUnix(make([]byte, 1), oob)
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

// plainly says what an error of the line means of the other process.
func plainly(err error) error {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the other process did not respond within %v", Patience)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.EPIPE), errors.Is(err, syscall.ECONNRESET):
		return ErrEnded
	}
	return err
}
