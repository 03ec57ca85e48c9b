package main

import (
	"bytes"
	"context"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"backhand/contrib/bench/load"
	"backhand/contrib/internal/wait"
)

// copyWithCPUClock copies a Go binary for amd64, and replaces its monotonic clock with the CPU time
// of the process pid.
//
// Under callgrind, a request takes a hundred times longer than usual, and longer still on a busy
// machine. Timers would add up to a fifth to the count. The origin's CPU time advances by some
// microseconds per request however slowly the agent runs, as real time does under full load.
func copyWithCPUClock(from, to string, pid int) error {
	program, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	f, err := elf.NewFile(bytes.NewReader(program))
	if err != nil {
		return fmt.Errorf("%s: %w", from, err)
	}
	symbols, err := f.Symbols()
	text := f.Section(".text")
	if err != nil || text == nil || f.Machine != elf.EM_X86_64 {
		return fmt.Errorf("%s: want a binary for amd64 that is not stripped", from)
	}
	// The clock is the first argument of clock_gettime, which the runtime sets with MOVL $id, DI.
	setClock := func(id int) []byte { return binary.LittleEndian.AppendUint32([]byte{0xbf}, uint32(id)) }
	monotonic, cpuTime := setClock(1), setClock(cpuClockID(pid))
	for _, name := range []string{"runtime.nanotime1.abi0", "time.now"} {
		var code []byte
		if i := slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == name }); i >= 0 {
			code = program[symbols[i].Value-text.Addr+text.Offset:][:symbols[i].Size]
		}
		if !bytes.Contains(code, monotonic) {
			return fmt.Errorf("%s: %s does not read CLOCK_MONOTONIC as expected: adapt clock.go to this Go release", from, name)
		}
		copy(code, bytes.ReplaceAll(code, monotonic, cpuTime))
	}
	return os.WriteFile(to, program, 0o755)
}

// startWithRunningClock starts agents whose clock is the origin's CPU time. It keeps the origin
// busy meanwhile, because an agent waits for timers while it discovers the cluster.
func (b *bench) startWithRunningClock(ctx context.Context, sub subject) (*server, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		for wait.Sleep(ctx, 100*time.Millisecond) == nil { // the wait begins when the port is open
			if c, err := net.Dial("tcp", sub.addr.String()); err == nil {
				c.Close()
				break
			}
		}
		for ctx.Err() == nil {
			_, _ = load.Run(load.Spec{Addr: b.origin.addr, Path: "/1k", Length: 1 << 10, Conns: 16, Duration: 100 * time.Millisecond})
		}
	})
	return b.startServer(ctx, sub, b.cores)
}
