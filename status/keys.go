package status

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
)

// Keys are the keys of this agent. Their secrets are nobody's business here.
type Keys struct {
	Mode    string         // receive-only, permissive or enforce, as gossip.key_mode has it
	Sealing uint8          // number of the key that beats leave sealed with; 0: they leave unsealed
	Held    []node.KeyMark // in the order of their numbers
}

// Seal says how a node's beats are proved, beside the keys of this agent.
type Seal struct {
	Key     int   `json:"key"`     // number of the key that its last beat was sealed with; 0: it was not sealed
	Holds   []int `json:"holds"`   // numbers of the keys that it holds
	Lacks   []int `json:"lacks"`   // this agent holds these, and it does not
	Extra   []int `json:"extra"`   // it holds these, and this agent does not
	Differs []int `json:"differs"` // both hold a key of these numbers, and not the same one
}

// newSeal compares what a node announced with our own keys. Both lists are in the order of their numbers.
func newSeal(n *node.Node, self bool, localKeys *Keys) Seal {
	s := Seal{Key: int(n.Key), Holds: []int{}, Lacks: []int{}, Extra: []int{}, Differs: []int{}}
	switch {
	case self && localKeys == nil:
		s.Key = 0
		return s
	case self: // what we have said of ourselves may be a beat old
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
		case len(held) == 0 || len(theirs) > 0 && theirs[0].ID < held[0].ID:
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

// keyCell is the cell of a row: "2", "unencrypted; lacks 1, 2".
func (r Row) keyCell() string {
	if r.Seal == nil {
		return missingValue
	}
	text := "unencrypted"
	if r.Seal.Key > 0 {
		text = strconv.Itoa(r.Seal.Key)
	}
	if note := r.Seal.describeDifferences(); note != "" {
		text += "; " + note
	}
	return text
}

// describeDifferences says how its keys differ from ours; "" if they do not.
func (s *Seal) describeDifferences() string {
	var words []string
	for _, w := range []struct {
		label string
		keys  []int
	}{{"lacks", s.Lacks}, {"also has", s.Extra}, {"has a different", s.Differs}} {
		if len(w.keys) > 0 {
			words = append(words, w.label+" "+formatKeyIDs(w.keys))
		}
	}
	return strings.Join(words, ", ")
}

func formatKeyIDs(keys []int) string {
	words := make([]string, len(keys))
	for i, k := range keys {
		words[i] = strconv.Itoa(k)
	}
	return strings.Join(words, ", ")
}

// KeyView says how far the cluster has come with its keys. The figures are of the nodes that are heard, this one among
// them, but for those that nobody vouches for (see node.Node.Untrusted), which cannot have a key.
type KeyView struct {
	Mode     string   `json:"mode"`              // of this agent; "" if it has no keys
	Sealing  int      `json:"sealing"`           // number of the key that it seals with; 0: none
	Holds    []int    `json:"holds"`             // numbers of the keys that it holds
	Nodes    int      `json:"nodes"`             // that are heard
	Unsealed int      `json:"unsealed_nodes"`    // of them, those whose beats are not sealed
	Other    int      `json:"other_key_nodes"`   // that seal with another key than the newest one that anybody seals with
	Lacking  int      `json:"lacking_key_nodes"` // that have not got all our keys; of nodes that are not listed, at least so many
	Summary  []string `json:"summary"`           // sentences: what is still to be done, or what may be done now
}

// modeSummary says in a few words how this agent uses its keys.
func (k *KeyView) modeSummary() string {
	switch {
	case k.Mode == "":
		return "none"
	case k.Sealing == 0:
		return fmt.Sprintf("%s, has keys %s, sends unencrypted beats", k.Mode, orMissing(formatKeyIDs(k.Holds)))
	}
	return fmt.Sprintf("%s, has keys %s, encrypts with key %d", k.Mode, formatKeyIDs(k.Holds), k.Sealing)
}

// nodesByKey has nodes by the number of a key.
type nodesByKey map[int]*nodeGroup

// nodeGroup is some nodes, of which those that are not listed one by one have no name here.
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

// addUnnamed adds nodes without names.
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

// count returns how many nodes there are of a key.
func (b nodesByKey) count(key int) int {
	if g := b[key]; g != nil {
		return g.count
	}
	return 0
}

// sortedKeys returns those of which there are nodes, in order.
func (b nodesByKey) sortedKeys() []int { return slices.Sorted(maps.Keys(b)) }

// keyUsage is who seals with what, and who holds which keys.
type keyUsage struct {
	localKeys        *Keys // nil: none
	inUse            bool  // somebody has keys
	nodeCount        int
	newestKey        int // highest number that anybody seals with; 0: nobody seals
	nodesLackingKeys int // nodes that have not got all of our keys

	byEncryptionKey, byMissingKey, byExtraKey, byMismatchedKey nodesByKey // by Seal.Key, Lacks, Extra and Differs
	silentNodes                                                nodeGroup
}

// newKeyUsage asks every node. How one is that is silent, nobody knows; one that has left does not matter.
func newKeyUsage(s *node.Snapshot, localKeys *Keys, now time.Time) *keyUsage {
	c := &keyUsage{localKeys: localKeys, inUse: localKeys != nil, byEncryptionKey: nodesByKey{}, byMissingKey: nodesByKey{}, byExtraKey: nodesByKey{}, byMismatchedKey: nodesByKey{}}
	for _, n := range s.Nodes {
		self := n.ID == s.Self
		switch {
		case n.Untrusted:
		case self || n.Age(now) <= n.Beats(staleAfterBeats):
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

// addUnlistedNodes adds those that are heard of the nodes that are known as sums only.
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
	without := map[uint8]int{} // our keys, by how many hold none of that number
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
	maxLacking := 0 // lack the same key: of all that lack any, those are known to be different nodes
	for k, n := range without {
		c.byMissingKey.addUnnamed(n, int(k))
		maxLacking = max(maxLacking, live-o.Held[localKeys[k]])
	}
	c.nodesLackingKeys += maxLacking
}

// countUnencrypted returns how many nodes send beats that are not sealed.
func (c *keyUsage) countUnencrypted() int { return c.byEncryptionKey.count(0) }

// countOtherKey returns how many seal with another key than the newest one.
func (c *keyUsage) countOtherKey() int {
	return c.nodeCount - c.countUnencrypted() - c.countNewestKey()
}

func (c *keyUsage) countNewestKey() int {
	if c.newestKey == 0 {
		return 0
	}
	return c.byEncryptionKey.count(c.newestKey)
}

// view returns nil if nobody has keys.
func (c *keyUsage) view() *KeyView {
	if !c.inUse {
		return nil
	}
	v := &KeyView{
		Holds: []int{}, Nodes: c.nodeCount, Unsealed: c.countUnencrypted(), Other: c.countOtherKey(), Lacking: c.nodesLackingKeys,
		Summary: sanitizeAll(c.summary()),
	}
	if c.localKeys != nil {
		v.Mode, v.Sealing, v.Holds = sanitize(c.localKeys.Mode), int(c.localKeys.Sealing), keyIDs(c.localKeys.Held)
	}
	return v
}

// summary says in sentences what keeps a roll-out or a rotation from going on, or else how it may.
func (c *keyUsage) summary() []string {
	var out []string
	switch {
	case c.localKeys == nil:
		out = append(out, c.describeGroup(c.nodesWithKeys(), "has keys", "have keys", ", but this agent has none"))
	case c.nodeCount < 2 && c.localKeys.isEnforcing():
		out = append(out, "no beats from other nodes: if there are any, they lack the key or do not "+
			`encrypt yet; set key_mode = "receive-only" to exchange beats with them`)
	case c.nodeCount < 2:
		out = append(out, "no beats from other nodes, so their keys are unknown")
	default:
		if out = c.rolloutBlockers(); out == nil {
			out = c.nextRolloutSteps()
		}
	}
	if c.silentNodes.count > 0 {
		out = append(out, fmt.Sprintf("%s not counted: %s", countWithVerb(c.silentNodes.count, "silent node is", "silent nodes are"), &c.silentNodes))
	}
	return out
}

// rolloutBlockers are what must be put right before anything else.
func (c *keyUsage) rolloutBlockers() (out []string) {
	for _, k := range c.byMismatchedKey.sortedKeys() {
		out = append(out, c.describeGroup(c.byMismatchedKey[k], "has", "have",
			fmt.Sprintf(" a different key %d than this agent", k)))
	}
	for _, k := range c.byMissingKey.sortedKeys() {
		if k >= c.newestKey { // older ones are on their way out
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
		if g := c.byEncryptionKey[k]; k > 0 && k != c.newestKey {
			out = append(out, fmt.Sprintf("%s with key %d: %s",
				countWithVerb(g.count, "node still encrypts", "nodes still encrypt"), k, g))
		}
	}
	return out
}

// nextRolloutSteps are what may be done where nothing is in the way.
func (c *keyUsage) nextRolloutSteps() (out []string) {
	held := keyIDs(c.localKeys.Held)
	newest := 0 // of ours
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
	for _, k := range c.byExtraKey.sortedKeys() { // older ones: the others are obstacles
		out = append(out, c.describeGroup(c.byExtraKey[k], "still has", "still have", " key "+strconv.Itoa(k)))
	}
	if out == nil {
		out = append(out, fmt.Sprintf("all %d nodes encrypt with key %d", c.nodeCount, c.newestKey))
	}
	return out
}

// describeGroup says which of the nodes do something: "2 of 10 nodes lack key 2: www3, www4".
func (c *keyUsage) describeGroup(group *nodeGroup, singular, plural, suffix string) string {
	verb := plural
	if group.count == 1 {
		verb = singular
	}
	return fmt.Sprintf("%s of %s %s%s: %s", formatCount(uint64(group.count)), pluralize(c.nodeCount, "node"), verb, suffix, group)
}

// nodesWithKeys are the nodes that hold a key where we hold none.
func (c *keyUsage) nodesWithKeys() *nodeGroup {
	out := &nodeGroup{}
	for _, k := range c.byExtraKey.sortedKeys() {
		g := c.byExtraKey[k]
		out.count = max(out.count, g.count-len(g.names)) // of those without names, at least
		out.names = append(out.names, g.names...)
	}
	out.names = slices.Compact(slices.Sorted(slices.Values(out.names)))
	out.count += len(out.names)
	return out
}

// countWithVerb puts a number before the words that go with it.
func countWithVerb(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return formatCount(uint64(n)) + " " + many
}

// maxGroupNames is how many nodes a sentence names, and maxGroupNameLen how many characters of each.
const (
	maxGroupNames   = 8
	maxGroupNameLen = 48
)

// String lists the names, as many as a sentence bears.
func (g *nodeGroup) String() string {
	shown := make([]string, 0, maxGroupNames)
	for _, n := range slices.Sorted(slices.Values(g.names))[:min(len(g.names), maxGroupNames)] {
		shown = append(shown, truncate(sanitize(n), maxGroupNameLen))
	}
	text := strings.Join(shown, ", ")
	switch more := formatCount(uint64(g.count - len(shown))); {
	case g.count == len(shown):
		return text
	case len(shown) == 0:
		return more + " not listed"
	default:
		return text + " and " + more + " more"
	}
}

// CutOff names the nodes that are heard, and that would not be any more or would not hear this agent if its keys changed so; nil:
// it has none. It is empty if there are none of them. Those that are cut off already do not count.
func CutOff(s *node.Snapshot, old, new *Keys, now time.Time) string {
	var lost nodeGroup
	for _, n := range s.Nodes {
		if n.ID == s.Self || n.Untrusted || n.State == node.Leaving || n.Age(now) > n.Beats(node.SilentBeats) {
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

// disconnectsNode reports whether an agent with these keys, which had the old ones until now, and the node do not hear one another.
func (k *Keys) disconnectsNode(n *node.Node, old *Keys) bool {
	switch {
	case n.Key == 0 && k.isEnforcing(), n.Key != 0 && !k.hasKey(n.Key):
		return true // we do not take its beats
	case k == nil || k.Sealing == 0:
		return n.Key != 0 && old.isEnforcing() // it most likely enforces, too: nothing says so but that we did
	}
	return !slices.Contains(n.Keys, k.encryptionKey())
}

// countDisconnectedOthers returns how many of the nodes that are known as sums only do not hear us, or we them: at least.
func (k *Keys) countDisconnectedOthers(o *node.Others) int {
	live, disconnected := 0, 0
	for key, n := range o.Keys {
		live += n
		if key == 0 && k.isEnforcing() || key != 0 && !k.hasKey(key) {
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

// encryptionKey returns the key that seals, with its mark.
func (k *Keys) encryptionKey() node.KeyMark {
	i := slices.IndexFunc(k.Held, func(m node.KeyMark) bool { return m.ID == k.Sealing })
	if i < 0 {
		return node.KeyMark{}
	}
	return k.Held[i]
}
