package gossip

import "golang.org/x/sys/unix"

// announcerNiceness is the niceness of the thread that announces, which needs some ten microseconds of CPU time a beat.
const announcerNiceness = -15

// raiseThreadPriority has the kernel prefer the thread of the caller, if it may: root may, and so may who has LimitNICE=-15 in the unit.
func raiseThreadPriority() {
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), announcerNiceness) // on Linux it is a thread's, whatever POSIX says
}
