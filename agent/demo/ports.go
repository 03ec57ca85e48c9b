package demo

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"
)

const maxPortAttempts = 50

// ports holds the port for multicast beats, and the first port to try for the proxy.
type ports struct{ gossip, proxy int }

// pickPort finds a port that is free on every host's address, which keeps the URLs simple.
func (c *cluster) pickPort(first int) (string, error) {
	for p := first; p < first+maxPortAttempts; p++ {
		if err := c.checkPortFree(p); err != nil {
			if errors.Is(err, errAddress) {
				return "", err
			}
			continue
		}
		if p != first {
			c.printf("port %d is in use; using port %d instead", first, p)
		}
		return strconv.Itoa(p), nil
	}
	return "", fmt.Errorf("no free port between %d and %d on 127.0.0.1 to 127.0.0.%d",
		first, first+maxPortAttempts-1, len(c.hosts))
}

var errAddress = errors.New("127.0.0.2 is not available on this system; the demo requires Linux")

func (c *cluster) checkPortFree(port int) error {
	for i, h := range c.hosts {
		ln, err := net.Listen("tcp", net.JoinHostPort(h.ip, strconv.Itoa(port)))
		if err != nil {
			if i > 0 && !isInUse(err) {
				return fmt.Errorf("%w (%w)", errAddress, err)
			}
			return err
		}
		ln.Close()
	}
	return nil
}

func isInUse(err error) bool { return errors.Is(err, syscall.EADDRINUSE) }
