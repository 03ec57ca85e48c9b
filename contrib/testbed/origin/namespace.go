package origin

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
)

// runInNamespace runs f in the named network namespace, or directly if the name is empty. Sockets
// that f creates stay in that namespace.
func runInNamespace(namespace string, f func() error) error {
	if namespace == "" {
		return f()
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		err := enterNamespace(namespace)
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

func enterNamespace(namespace string) error {
	// Package syscall was frozen before setns was added.
	number, known := map[string]uintptr{"amd64": 308, "arm64": 268}[runtime.GOARCH]
	if !known {
		return fmt.Errorf("enter a network namespace: not supported on %s", runtime.GOARCH)
	}
	ns, err := os.Open("/run/netns/" + namespace)
	if err != nil {
		return err
	}
	defer ns.Close()
	if _, _, e := syscall.RawSyscall(number, ns.Fd(), syscall.CLONE_NEWNET, 0); e != 0 {
		return fmt.Errorf("enter the network namespace %s: %w", namespace, e)
	}
	return nil
}
