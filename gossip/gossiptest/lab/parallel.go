package lab

import (
	"flag"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"syscall"
	"testing"
)

// Long skips a slow test unless BACKHAND_TEST=all is set; see [Need].
func Long(t testing.TB) {
	t.Helper()
	if !allTestsEnabled() {
		t.Skip("slow test: set BACKHAND_TEST=all")
	}
}

// MostlyWaiting runs a package's tests with at least six in parallel, for tests that mostly wait
// for beats and timers. Call it from TestMain. An explicit -parallel flag takes precedence.
func MostlyWaiting(m *testing.M) int {
	parallel := 16
	if allTestsEnabled() { // these tests also start servers and browsers
		parallel = 6
	}
	_ = flag.Set("test.parallel", strconv.Itoa(max(parallel, runtime.GOMAXPROCS(0)))) // cannot fail
	return m.Run()
}

// Port reserves a free TCP and UDP port until the test ends, even while it is unbound. The port is
// below Linux's ephemeral range, and an abstract Unix socket marks it as taken for other tests.
func Port(t testing.TB) uint16 {
	t.Helper()
	for range 1000 {
		port := 10100 + rand.IntN(9900) // browsers refuse 10080
		name := strconv.Itoa(port)
		claim, err := net.Listen("unix", "@backhand-test-port-"+name)
		if err != nil {
			continue
		}
		t.Cleanup(func() { claim.Close() })
		if isPortFree(port) {
			return uint16(port)
		}
	}
	t.Fatal("no free port")
	return 0
}

// isPortFree reports whether port can be bound. It blocks forks, as a child would hold the socket.
func isPortFree(port int) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for _, kind := range []int{syscall.SOCK_STREAM, syscall.SOCK_DGRAM} {
		fd, err := syscall.Socket(syscall.AF_INET, kind|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			return false
		}
		err = syscall.Bind(fd, &syscall.SockaddrInet4{Port: port})
		syscall.Close(fd)
		if err != nil {
			return false
		}
	}
	return true
}
