package node

import (
	"net/url"
	"time"
)

// Limits of the statistics that can be pushed over HTTP.
const (
	MaxStats     = 64 // statistics per physical
	MaxFarmStats = 16 // statistics per farm of a node; they are sent in its beats
	MaxStatName  = 32 // bytes in a statistic's name

	// MaxFarmStatsSize limits the total bytes of the statistic names of one farm of a node (16
	// names of 24 bytes), so that the farm and its statistics fit into one datagram.
	MaxFarmStatsSize = 384
)

// Standing is the administrative and health state of a physical or a farm. It has mod_athena's
// three states (on/off, up/down, in/out), plus drain. The zero value is on, up and in.
type Standing struct {
	Off   bool // disabled by an operator or a script
	Drain bool // serves only its existing sticky sessions; never set for a farm
	Down  bool // unhealthy according to an operator, a script or a health check
	Out   bool // expected statistics did not arrive in time; never set for a farm
	// NoAnswer means Down only because our health check cannot connect or times out. Never for a
	// farm.
	NoAnswer bool
	Why      string    // reason for Off, Drain or Down; untrusted; MaxWhy bytes plus a Replica.Addr
	Since    time.Time // last change by the local clock; zero if none was seen

	// CheckFailed means Down only because our health check fails. Never for a farm.
	CheckFailed bool
}

// Fit reports whether the physical or farm is eligible for requests.
func (s *Standing) Fit() bool { return !s.Drain && s.eligibleExceptDraining() }

func (s *Standing) eligibleExceptDraining() bool { return !s.Off && !s.Down && !s.Out }

// Reason returns why s is ineligible, for the status page and logs, or "" if it is eligible. The
// order of precedence is off, drain, down, out.
func (s *Standing) Reason() string {
	word := ""
	switch {
	case s.Off:
		word = "off"
	case s.Drain:
		word = "drain"
	case s.Down:
		word = "down"
	case s.Out:
		return "out"
	default:
		return ""
	}
	if s.Why == "" {
		return word
	}
	return word + ": " + s.Why
}

// Forward is a fallback for requests that a farm or physical cannot take: another farm or an
// absolute URL. The zero value means no fallback.
type Forward struct {
	Farm string
	URL  *url.URL
}

// IsZero reports whether no fallback is set.
func (f Forward) IsZero() bool { return f.Farm == "" && f.URL == nil }

// Forwards holds the fallbacks of a farm or physical, one per cause, as in mod_athena.
type Forwards struct {
	Off  Forward // used while it is off, or all of a farm's members are off or draining
	Down Forward // used while it is down or out, or all of a farm's members are ineligible
}

// FarmInfo is the configuration and administrative state of a farm as a whole.
type FarmInfo struct {
	Name     string
	Standing Standing
	Forwards Forwards
}

// Stat is a custom load metric pushed by an external program.
type Stat struct {
	Name  string    `json:"Name"`  // see ValidStatName
	Value float64   `json:"Value"` // finite and not negative
	At    time.Time `json:"At"`
}

// ValidStatName reports whether s is a valid statistic name: 1 to MaxStatName letters, digits,
// dots, hyphens and underscores, starting with a letter.
func ValidStatName(s string) bool {
	if s == "" || len(s) > MaxStatName || !isLetter(s[0]) {
		return false
	}
	for i := range len(s) { // hot path: runs for every statistic in every beat
		if c := s[i]; !isLetter(c) && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return false
		}
	}
	return true
}

func isLetter(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }

// Update changes the state or statistics of a physical, a farm or this node.
type Update struct {
	Farm  bool   // Name refers to a farm, not to a physical or this node
	Name  string // as configured
	Off   *bool  // if Off and Drain are nil, no change; otherwise nil is false, and Off wins
	Drain *bool  // may be true only for a physical
	Down  *bool  // nil means no change
	Why   string // reason for Off, Drain and Down
	Stats []Stat // not for farms; each replaces the one of the same name; At is local time
}

// OnOff returns the on/off/drain state that u sets, and whether it sets one.
func (u *Update) OnOff() (off, drain, isSet bool) {
	off = u.Off != nil && *u.Off
	drain = !off && u.Drain != nil && *u.Drain
	return off, drain, u.Off != nil || u.Drain != nil
}

// SaysState reports whether u sets the on/off or the up/down state.
func (u *Update) SaysState() bool { return u.Off != nil || u.Drain != nil || u.Down != nil }

// MirroredState is the state of a farm or physical as mirrored between the Athena APIs of two agents. All
// times are local: ages are transmitted, so wall clocks are never compared.
type MirroredState struct {
	Farm    bool // Name refers to a farm, not to a physical
	Name    string
	Members []string   // for a farm: its configured physicals, sorted
	OnOff   *SaidState // nil if never set
	UpDown  *SaidState // nil if never set
	Stats   []Stat     // for a physical: sorted by name, at most MaxStats; shared and read-only
	Updated time.Time  // for a physical: its last statistics or sign of life; zero if unknown
}

// SaidState is the latest on/off or up/down setting. In a conflict, the higher Counter wins, and
// then the higher Node.
type SaidState struct {
	State   string // "on", "off", "up" and so on, as in updates
	Why     string // reason; at most MaxWhy bytes; untrusted
	By      string // author of the change; untrusted
	Since   time.Time
	Counter uint64 // at least the Unix time in milliseconds
	Node    ID     // the node that received the update
}
