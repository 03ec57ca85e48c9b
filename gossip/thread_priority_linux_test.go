package gossip_test

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"backhand/gossip/gossiptest"
	"backhand/gossip/gossiptest/lab"
)

// highPriorityThreads returns the IDs of this process's threads that have a negative nice value.
func highPriorityThreads(t *testing.T) map[int]bool {
	t.Helper()
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	all := map[int]bool{}
	for _, f := range threads {
		tid, err := strconv.Atoi(f.Name())
		if err != nil {
			t.Fatal(err)
		}
		// The system call returns 20 minus the nice value.
		if p, err := unix.Getpriority(unix.PRIO_PROCESS, tid); err == nil && 20-p < 0 {
			all[tid] = true
		}
	}
	return all
}

// The goroutine that sends beats must run on a high-priority thread. The Go runtime must not reuse
// that thread after the goroutine stops.
func TestAnnouncerHasAThreadOfItsOwn(t *testing.T) {
	lab.Need(t, "root")
	before := highPriorityThreads(t) // threads of earlier tests that have not exited yet
	a := &agent{}
	a.run(t, a.config(1, gossiptest.NewNetwork(1).Transport(address(1))))
	fresh := func() (n int) {
		for tid := range highPriorityThreads(t) {
			if !before[tid] {
				n++
			}
		}
		return n
	}
	lab.Eventually(t, 5*time.Second, func() error {
		if n := fresh(); n != 1 {
			return fmt.Errorf("got %d high-priority threads, want 1", n)
		}
		return nil
	})
	a.stop()
	lab.Eventually(t, 5*time.Second, func() error {
		delete(before, os.Getpid())
		n := fresh()
		if highPriorityThreads(t)[os.Getpid()] {
			n-- // Go never terminates the main thread, but parks it forever
		}
		if n != 0 {
			return fmt.Errorf("got %d high-priority threads, want 0", n)
		}
		return nil
	})
}
