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

// Long skips a test that needs nothing but much time, unless all tests are wanted, see [Need].
func Long(t testing.TB) {
	t.Helper()
	if !allTestsEnabled() {
		t.Skip("takes long: set BACKHAND_TEST=all")
	}
}

// MostlyWaiting runs the tests of a package, more of the parallel ones at once than there are CPUs: they wait for beats and timers.
// TestMain calls it. The flag -parallel still counts.
func MostlyWaiting(m *testing.M) int {
	_ = flag.Set("test.parallel", strconv.Itoa(max(6, runtime.GOMAXPROCS(0)))) // a number, of a flag that is there
	return m.Run()
}

// Port returns a port that is free for TCP and UDP, and stays so while the test has it closed: Linux gives out none so low by itself,
// and other tests, in whatever process, see by a socket of that name that it is taken.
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

// isPortFree reports whether a port can be bound. No process is started meanwhile: it would hold the socket for a moment longer.
func isPortFree(port int) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for _, kind := range []int{syscall.SOCK_STREAM, syscall.SOCK_DGRAM} {
		fd, err := syscall.Socket(syscall.AF_INET, kind|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			return false
		}
		err = syscall.Bind(fd, &syscall.SockaddrInet4{Port: port})
		if syscall.Close(fd); err != nil {
			return false
		}
	}
	return true
}
