package gossip

import "golang.org/x/sys/unix"

// announcerNiceness is the niceness of the announcer's thread, which uses about 10 µs per beat.
const announcerNiceness = -15

// raiseThreadPriority renices the calling thread if permitted: as root, or with LimitNICE=-15.
func raiseThreadPriority() {
	// On Linux, unlike in POSIX, niceness is per thread.
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), announcerNiceness)
}
