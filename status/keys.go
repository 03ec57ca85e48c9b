package status

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// Keys describes this agent's cluster keys, without their secrets.
type Keys struct {
	Mode    string         `json:"Mode"`    // gossip.key_mode: receive-only, permissive or enforce
	Sealing uint8          `json:"Sealing"` // ID of the key that encrypts outgoing beats; 0 if unencrypted
	Held    []node.KeyMark `json:"Held"`    // sorted by ID
}

// Seal describes how a node encrypts its beats and how its keys compare with this agent's.
type Seal struct {
	Key     int   `json:"key"`     // ID of the key that encrypted its last beat; 0 if none
	Holds   []int `json:"holds"`   // IDs of its keys
	Lacks   []int `json:"lacks"`   // keys that only this agent has
	Extra   []int `json:"extra"`   // keys that only the node has
	Differs []int `json:"differs"` // IDs for which the two have different keys
}

// newSeal compares a node's announced keys with the local ones. Both lists are sorted by ID.
func newSeal(n *node.Node, self bool, localKeys *Keys) Seal {
	s := Seal{Key: int(n.Key), Holds: []int{}, Lacks: []int{}, Extra: []int{}, Differs: []int{}}
	switch {
	case self && localKeys == nil:
		s.Key = 0
		return s
	case self: // our own announcement may be one beat old
		s.Key, s.Holds = int(localKeys.Sealing), keyIDs(localKeys.Held)
		return s
	}
	s.Holds = keyIDs(n.Keys)
	var held []node.KeyMark
	if localKeys != nil {
		held = localKeys.Held
	}
	theirs := n.Keys
	for len(held) > 0 || len(theirs) > 0 {
		switch {
		case len(held) == 0 || (len(theirs) > 0 && theirs[0].ID < held[0].ID):
			s.Extra = append(s.Extra, int(theirs[0].ID))
			theirs = theirs[1:]
		case len(theirs) == 0 || held[0].ID < theirs[0].ID:
			s.Lacks = append(s.Lacks, int(held[0].ID))
			held = held[1:]
		default:
			if held[0].Mark != theirs[0].Mark {
				s.Differs = append(s.Differs, int(held[0].ID))
			}
			held, theirs = held[1:], theirs[1:]
		}
	}
	return s
}

func keyIDs(keys []node.KeyMark) []int {
	out := make([]int, 0, len(keys))
	for _, k := range keys {
		out = append(out, int(k.ID))
	}
	return out
}

// KeyView shows the progress of a key rollout or rotation. It counts live nodes, including this one
// but excluding untrusted ones (see node.Node.Untrusted), which cannot have keys.
type KeyView struct {
	Mode     string   `json:"mode"`              // this agent's mode; empty without keys
	Sealing  int      `json:"sealing"`           // ID of its encryption key; 0 if none
	Holds    []int    `json:"holds"`             // IDs of its keys
	Nodes    int      `json:"nodes"`             // live nodes
	Unsealed int      `json:"unsealed_nodes"`    // nodes that send unencrypted beats
	Other    int      `json:"other_key_nodes"`   // nodes not using the newest key in use
	Lacking  int      `json:"lacking_key_nodes"` // nodes missing a local key (lower bound)
	Summary  []string `json:"summary"`           // blockers or next steps, as sentences
}

// nodesByKey groups nodes by key ID.
type nodesByKey map[int]*nodeGroup

// nodeGroup is a set of nodes. Unlisted nodes are included in count but have no name.
type nodeGroup struct {
	count int
	names []string
}

func (b nodesByKey) add(name string, keys ...int) {
	for _, k := range keys {
		g := b.groupFor(k)
		g.count++
		g.names = append(g.names, name)
	}
}

func (b nodesByKey) addUnnamed(n, key int) {
	if n > 0 {
		b.groupFor(key).count += n
	}
}

func (b nodesByKey) groupFor(key int) *nodeGroup {
	g := b[key]
	if g == nil {
		g = &nodeGroup{}
		b[key] = g
	}
	return g
}

func (b nodesByKey) count(key int) int {
	if g := b[key]; g != nil {
		return g.count
	}
	return 0
}

func (b nodesByKey) sortedKeys() []int { return slices.Sorted(maps.Keys(b)) }

// keyUsage records which keys the nodes have and which they encrypt with.
type keyUsage struct {
	localKeys        *Keys // nil if this agent has no keys
	inUse            bool  // some node has keys
	nodeCount        int
	newestKey        int // highest key ID that any node encrypts with; 0 if none
	nodesLackingKeys int // nodes missing at least one local key

	byEncryptionKey, byMissingKey, byExtraKey, byMismatchedKey nodesByKey // see the fields of Seal
	silentNodes                                                nodeGroup
}

// newKeyUsage tallies all live nodes. Silent nodes are listed separately, since their keys are
// unknown. Nodes that have shut down are ignored.
func newKeyUsage(s *node.Snapshot, localKeys *Keys, now time.Time) *keyUsage {
	c := &keyUsage{localKeys: localKeys, inUse: localKeys != nil, byEncryptionKey: nodesByKey{}, byMissingKey: nodesByKey{}, byExtraKey: nodesByKey{}, byMismatchedKey: nodesByKey{}}
	for _, n := range s.Nodes {
		self := n.ID == s.Self
		switch {
		case n.Untrusted:
		case self || !n.IsSilent(now):
			c.addNode(n.Name, newSeal(n, self, localKeys))
		case n.State != node.Leaving:
			c.silentNodes.count++
			c.silentNodes.names = append(c.silentNodes.names, n.Name)
		}
	}
	if s.Others != nil {
		c.addUnlistedNodes(s.Others)
	}
	return c
}

func (c *keyUsage) addNode(name string, s Seal) {
	c.nodeCount++
	c.newestKey = max(c.newestKey, s.Key)
	c.inUse = c.inUse || s.Key > 0 || len(s.Holds) > 0
	c.byEncryptionKey.add(name, s.Key)
	c.byMissingKey.add(name, s.Lacks...)
	c.byExtraKey.add(name, s.Extra...)
	c.byMismatchedKey.add(name, s.Differs...)
	if len(s.Lacks)+len(s.Differs) > 0 {
		c.nodesLackingKeys++
	}
}

// addUnlistedNodes adds the live nodes that are known only as totals.
func (c *keyUsage) addUnlistedNodes(o *node.Others) {
	live := 0
	for k, n := range o.Keys {
		live += n
		c.newestKey = max(c.newestKey, int(k))
		c.byEncryptionKey.addUnnamed(n, int(k))
	}
	c.nodeCount += live
	c.inUse = c.inUse || c.newestKey > 0 || len(o.Held) > 0
	localKeys := map[uint8]node.KeyMark{}
	without := map[uint8]int{} // for each local key ID, the nodes without it
	if c.localKeys != nil {
		for _, k := range c.localKeys.Held {
			localKeys[k.ID], without[k.ID] = k, live
		}
	}
	for k, n := range o.Held {
		localKey, held := localKeys[k.ID]
		switch {
		case !held:
			c.byExtraKey.addUnnamed(n, int(k.ID))
		case localKey != k:
			c.byMismatchedKey.addUnnamed(n, int(k.ID))
		}
		if held {
			without[k.ID] -= n
		}
	}
	maxLacking := 0 // the most nodes missing any one key: a lower bound for those missing some key
	for k, n := range without {
		c.byMissingKey.addUnnamed(n, int(k))
		maxLacking = max(maxLacking, live-o.Held[localKeys[k]])
	}
	c.nodesLackingKeys += maxLacking
}

func (c *keyUsage) countUnencrypted() int { return c.byEncryptionKey.count(0) }

// countOtherKey returns how many nodes encrypt with a key other than the newest.
func (c *keyUsage) countOtherKey() int {
	return c.nodeCount - c.countUnencrypted() - c.countNewestKey()
}

func (c *keyUsage) countNewestKey() int {
	if c.newestKey == 0 {
		return 0
	}
	return c.byEncryptionKey.count(c.newestKey)
}

// view returns nil if no node has keys.
func (c *keyUsage) view() *KeyView {
	if !c.inUse {
		return nil
	}
	v := &KeyView{
		Holds: []int{}, Nodes: c.nodeCount, Unsealed: c.countUnencrypted(), Other: c.countOtherKey(), Lacking: c.nodesLackingKeys,
		Summary: sanitizeAll(c.summary()),
	}
	if c.localKeys != nil {
		v.Mode = human.Printable(c.localKeys.Mode)
		v.Sealing = int(c.localKeys.Sealing)
		v.Holds = keyIDs(c.localKeys.Held)
	}
	return v
}

// summary describes what blocks a rollout or rotation, or else the next steps.
func (c *keyUsage) summary() []string {
	var out []string
	switch {
	case c.localKeys == nil:
		out = append(out, c.describeGroup(c.nodesWithKeys(), "has keys", "have keys", ", but this agent has none"))
	case c.nodeCount < 2 && c.silentNodes.count == 0 && c.localKeys.isEnforcing():
		out = append(out, "no beats from other nodes: if any are running, check that they have "+
			"the key and encrypt with it")
	case c.nodeCount < 2:
		out = append(out, "no beats from other nodes, so their keys are unknown")
	default:
		out = c.rolloutBlockers()
		if out == nil {
			out = c.nextRolloutSteps()
		}
	}
	if c.silentNodes.count > 0 {
		out = append(out, fmt.Sprintf("%s not counted: %s", countWithVerb(c.silentNodes.count, "silent node is", "silent nodes are"), &c.silentNodes))
	}
	return out
}

// rolloutBlockers describes the problems that must be fixed before the rollout can continue.
func (c *keyUsage) rolloutBlockers() (out []string) {
	for _, k := range c.byMismatchedKey.sortedKeys() {
		out = append(out, c.describeGroup(c.byMismatchedKey[k], "has", "have",
			fmt.Sprintf(" a different key %d than this agent", k)))
	}
	for _, k := range c.byMissingKey.sortedKeys() {
		if k >= c.newestKey { // older keys are being retired
			out = append(out, c.describeGroup(c.byMissingKey[k], "lacks", "lack", " key "+strconv.Itoa(k)))
		}
	}
	for _, k := range c.byExtraKey.sortedKeys() {
		if k >= c.newestKey {
			out = append(out, c.describeGroup(c.byExtraKey[k], "has", "have",
				fmt.Sprintf(" key %d, which this agent lacks", k)))
		}
	}
	if c.newestKey == 0 {
		return out
	}
	if c.countUnencrypted() > 0 {
		out = append(out, c.describeGroup(c.byEncryptionKey[0], "still sends", "still send", " unencrypted beats"))
	}
	for _, k := range c.byEncryptionKey.sortedKeys() {
		g := c.byEncryptionKey[k]
		if k > 0 && k != c.newestKey {
			out = append(out, fmt.Sprintf("%s with key %d: %s",
				countWithVerb(g.count, "node still encrypts", "nodes still encrypt"), k, g))
		}
	}
	return out
}

// nextRolloutSteps describes what the operator can do once there are no blockers.
func (c *keyUsage) nextRolloutSteps() (out []string) {
	held := keyIDs(c.localKeys.Held)
	newest := 0 // newest local key
	if len(held) > 0 {
		newest = held[len(held)-1]
	}
	switch {
	case newest == 0:
		return []string{"the key file has no key"}
	case c.newestKey == 0:
		return []string{fmt.Sprintf(`all %d nodes have key %d: you can set key_mode = "permissive"`, c.nodeCount, newest)}
	case newest > c.newestKey:
		out = append(out, fmt.Sprintf("all %d nodes have key %d: you can remove its receive-only mark",
			c.nodeCount, newest))
	}
	if c.localKeys.Mode == "permissive" {
		out = append(out, fmt.Sprintf(`all %d nodes encrypt: you can set key_mode = "enforce"`, c.nodeCount))
	}
	for _, k := range held {
		if k < c.newestKey {
			out = append(out, fmt.Sprintf("all %d nodes encrypt with key %d: you can remove key %d",
				c.nodeCount, c.newestKey, k))
		}
	}
	for _, k := range c.byExtraKey.sortedKeys() { // only old keys; newer ones are blockers
		out = append(out, c.describeGroup(c.byExtraKey[k], "still has", "still have", " key "+strconv.Itoa(k)))
	}
	if out == nil {
		out = append(out, fmt.Sprintf("all %d nodes encrypt with key %d", c.nodeCount, c.newestKey))
	}
	return out
}

// describeGroup returns text such as "2 of 10 nodes lack key 2: www3, www4".
func (c *keyUsage) describeGroup(group *nodeGroup, singular, plural, suffix string) string {
	verb := plural
	if group.count == 1 {
		verb = singular
	}
	return fmt.Sprintf("%s of %s %s%s: %s", human.Count(uint64(group.count)), human.Plural(c.nodeCount, "node"), verb, suffix, group)
}

// nodesWithKeys returns the nodes that have any key. It assumes that this agent has none.
func (c *keyUsage) nodesWithKeys() *nodeGroup {
	out := &nodeGroup{}
	for _, k := range c.byExtraKey.sortedKeys() {
		g := c.byExtraKey[k]
		out.count = max(out.count, g.count-len(g.names)) // lower bound of unnamed nodes
		out.names = append(out.names, g.names...)
	}
	out.names = slices.Compact(slices.Sorted(slices.Values(out.names)))
	out.count += len(out.names)
	return out
}

// countWithVerb returns n followed by the singular or plural phrase.
func countWithVerb(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return human.Count(uint64(n)) + " " + many
}

// Limits on the node names listed in one sentence.
const (
	maxGroupNames   = 8
	maxGroupNameLen = 48
)

// String lists up to maxGroupNames names and counts the rest.
func (g *nodeGroup) String() string {
	shown := make([]string, 0, maxGroupNames)
	for _, n := range slices.Sorted(slices.Values(g.names))[:min(len(g.names), maxGroupNames)] {
		shown = append(shown, tabular.Truncate(human.Printable(n), maxGroupNameLen))
	}
	text := strings.Join(shown, ", ")
	switch more := human.Count(uint64(g.count - len(shown))); {
	case g.count == len(shown):
		return text
	case len(shown) == 0:
		return more + " not listed"
	default:
		return text + " and " + more + " more"
	}
}

// CutOff lists the live nodes that would lose contact with this agent, in either direction, if its
// keys changed from old to new. Nil means no keys. Nodes that are already cut off are not included.
// The result is "" if there are none.
func CutOff(s *node.Snapshot, old, new *Keys, now time.Time) string {
	var lost nodeGroup
	for _, n := range s.Nodes {
		if n.ID == s.Self || n.Untrusted || n.State == node.Leaving || n.IsSilent(now) {
			continue
		}
		if new.disconnectsNode(n, old) && !old.disconnectsNode(n, old) {
			lost.count++
			lost.names = append(lost.names, n.Name)
		}
	}
	if s.Others != nil {
		lost.count += max(0, new.countDisconnectedOthers(s.Others)-old.countDisconnectedOthers(s.Others))
	}
	if lost.count == 0 {
		return ""
	}
	return lost.String()
}

// disconnectsNode reports whether an agent that changed its keys from old to k would be unable to
// exchange beats with n.
func (k *Keys) disconnectsNode(n *node.Node, old *Keys) bool {
	switch {
	case n.Key == 0 && k.isEnforcing(), n.Key != 0 && !k.hasKey(n.Key):
		return true // we would reject its beats
	case k == nil || k.Sealing == 0:
		return n.Key != 0 && old.isEnforcing() // if we enforced keys, the node probably does too
	}
	return !slices.Contains(n.Keys, k.encryptionKey())
}

// countDisconnectedOthers returns a lower bound of the unlisted nodes that k would cut off.
func (k *Keys) countDisconnectedOthers(o *node.Others) int {
	live, disconnected := 0, 0
	for key, n := range o.Keys {
		live += n
		if (key == 0 && k.isEnforcing()) || (key != 0 && !k.hasKey(key)) {
			disconnected += n
		}
	}
	if k == nil || k.Sealing == 0 {
		return disconnected
	}
	return max(disconnected, live-o.Held[k.encryptionKey()])
}

func (k *Keys) isEnforcing() bool { return k != nil && k.Mode == "enforce" }

func (k *Keys) hasKey(id uint8) bool {
	return k != nil && slices.ContainsFunc(k.Held, func(m node.KeyMark) bool { return m.ID == id })
}

func (k *Keys) encryptionKey() node.KeyMark {
	i := slices.IndexFunc(k.Held, func(m node.KeyMark) bool { return m.ID == k.Sealing })
	if i < 0 {
		return node.KeyMark{}
	}
	return k.Held[i]
}
