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

// pickPorts finds a proxy port that is free on every host's address, which keeps the URLs simple.
// The gossip port moves along with it, because only one demo could receive unicast on a shared one.
func (c *cluster) pickPorts(wanted ports) (ports, error) {
	first := wanted.proxy
	for p := first; p < first+maxPortAttempts; p++ {
		if err := c.checkPortFree(p); err != nil {
			if errors.Is(err, errAddress) {
				return ports{}, err
			}
			continue
		}
		if p != first {
			c.printf("port %d is in use; using port %d instead", first, p)
		}
		return ports{gossip: wanted.gossip + p - first, proxy: p}, nil
	}
	return ports{}, fmt.Errorf("no free port between %d and %d on 127.0.0.1 to 127.0.0.%d",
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
