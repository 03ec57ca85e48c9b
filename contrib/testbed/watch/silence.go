package watch

import (
	"math"
	"time"
)

// These mirror byAge 6b in the agents: a node is considered gone after six beat intervals, each
// extended by 10% because beats are sent with that much jitter.
const (
	MissedBeatLimit = 6
	jitter          = .1
)

func maxAge(interval time.Duration) time.Duration {
	return time.Duration(MissedBeatLimit * (1 + jitter) * float64(interval))
}

// ExpectedAlarms returns the expected number of false alarms if each beat is lost independently
// with probability loss, and no agent asks for the missing beats by unicast.
//
// An alarm is a received beat (probability 1 - loss) followed by at least MissedBeatLimit lost ones
// (loss^MissedBeatLimit); further losses belong to the same alarm. After six losses the gap is 7 ±
// 0.15 intervals and byAge 6b allows 6.6, so only 3 in 1,000 such gaps raise no alarm. After five
// losses the gap is six intervals, which never exceeds the limit.
func ExpectedAlarms(beats int, loss float64) float64 {
	return float64(beats) * (1 - loss) * math.Pow(loss, MissedBeatLimit)
}

// silenceTracker detects gaps in the beats that one node receives from another.
type silenceTracker struct {
	lastBeat     time.Time
	lastPoll     time.Time
	alarmCounted bool // the current silence has already been counted
}

// observation is the new information from one poll.
type observation struct {
	newBeat   bool
	alarm     bool // the node was silent too long; set once per silence
	uncertain bool // possibly an alarm, but polling may have missed a beat
}

// observe records the age of the peer's last beat as reported at time now. It also infers alarms
// between two polls, because most excessive silences end within half a second of the limit.
func (s *silenceTracker) observe(now time.Time, age, interval time.Duration) (n observation) {
	beat, limit := now.Add(-age), maxAge(interval)
	first := s.lastBeat.IsZero()
	// The computed time of one beat varies slightly between polls, as it involves two clocks.
	if gap := beat.Sub(s.lastBeat); !first && gap > interval/10 {
		n.newBeat = true
		if gap > limit && !s.alarmCounted {
			// Regular beats are at least 0.9 intervals apart, and take up to 0.1 to appear in the
			// view. An extra beat can hide the one before it, which only adds an alarm.
			n.uncertain = beat.Sub(s.lastPoll) >= interval*8/10
			n.alarm = !n.uncertain
		}
		s.alarmCounted = false
	}
	if first || n.newBeat {
		s.lastBeat = beat
	}
	if age > limit && !s.alarmCounted {
		n.alarm, s.alarmCounted = true, true
	}
	s.lastPoll = now
	return n
}
