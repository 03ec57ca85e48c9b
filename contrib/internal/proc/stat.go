package proc

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
)

const ticksPerSecond = 100 // USER_HZ, the unit of /proc times on all Go architectures

// Stat holds the fields of /proc/PID/stat that the benchmarks use.
type Stat struct {
	State                  byte // 'Z' for a zombie
	Parent, Group, Session int
	User, System           float64 // seconds, including reaped children
	StartTicks             uint64  // start time in ticks since boot; detects PID reuse
}

// ReadStat returns the state of a process.
func ReadStat(pid int) (Stat, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Stat{}, err
	}
	return ParseStat(text)
}

// ReadAllStats returns the state of every process, by PID.
func ReadAllStats() (map[int]Stat, error) {
	dir, err := os.ReadDir("/proc")
	all := map[int]Stat{}
	for _, e := range dir {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if s, err := ReadStat(pid); err == nil { // otherwise it has just exited
				all[pid] = s
			}
		}
	}
	return all, err
}

// ParseStat parses the stat file of a process or thread.
func ParseStat(text []byte) (s Stat, err error) {
	// The command name in parentheses may contain any character.
	f := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(f) < 20 {
		return Stat{}, fmt.Errorf("/proc/PID/stat has only %d fields", len(f))
	}
	var n [20]uint64
	for _, i := range []int{1, 2, 3, 11, 12, 13, 14, 19} {
		n[i], err = strconv.ParseUint(f[i], 10, 64)
		if err != nil {
			return Stat{}, fmt.Errorf("field %d of /proc/PID/stat: %w", i+3, err)
		}
	}
	return Stat{
		State: f[0][0], Parent: int(n[1]), Group: int(n[2]), Session: int(n[3]), StartTicks: n[19],
		User: float64(n[11]+n[13]) / ticksPerSecond, System: float64(n[12]+n[14]) / ticksPerSecond,
	}, nil
}
