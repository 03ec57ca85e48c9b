package replicated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

// cluster connects tables in a synctest bubble.
type cluster struct {
	t     *testing.T
	hosts []*host

	mu           sync.Mutex
	lossPercent  int // of the notes
	notes, calls int
	callBytes    int
}

type host struct {
	*Table
	isOffline, isUncallable bool   // guarded by cluster.mu
	saved                   string // likewise
}

func standaloneConfig(maxEntries int) Config {
	return Config{
		ID: 1, Self: node.ID{1}, MaxEntries: maxEntries, Changed: func([]Entry) {}, Save: func(string) {},
		BeginChange: func() (func(), error) { return func() {}, nil },
	}
}

func inCluster(t *testing.T, size int, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t}
		for i := range size {
			h, cfg := &host{}, standaloneConfig(10_000)
			cfg.Self = node.ID{byte(i + 1)}
			cfg.Save = func(text string) { c.locked(func() { h.saved = text }) }
			cfg.SendNote = func(note []byte) { c.broadcast(h, note) }
			cfg.Call = func(_ context.Context, to node.ID, m Message) (Message, error) { return c.call(h, c.hosts[to[0]-1], m) }
			h.Table, c.hosts = New(cfg), append(c.hosts, h)
		}
		for _, h := range c.hosts {
			go h.Run(t.Context(), func(node.ID, error) {})
		}
		test(t, c)
	})
}

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) broadcast(from *host, note []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.notes++
	for _, to := range c.hosts {
		if to != from && !to.isOffline && !from.isOffline && rand.N(100) >= c.lossPercent {
			if err := to.Receive(from.cfg.Self, note); err != nil || !IsNote(note) {
				c.t.Errorf("note %x: %v", note, err)
			}
		}
	}
}

func (c *cluster) call(from, to *host, m Message) (_ Message, err error) {
	c.locked(func() {
		c.calls++
		if from.isOffline || to.isOffline || to.isUncallable {
			err = errors.New("unreachable")
		}
	})
	if err != nil {
		return Message{}, err
	}
	m, err = to.Serve(c.transmit(m))
	return c.transmit(m), err
}

func (c *cluster) transmit(m Message) (received Message) {
	text, err := json.Marshal(m)
	err = errors.Join(err, json.Unmarshal(text, &received))
	if err != nil {
		c.t.Error(err)
	}
	c.locked(func() { c.callBytes += len(text) })
	return received
}

func (c *cluster) setOffline(i int, isAway bool) { c.locked(func() { c.hosts[i].isOffline = isAway }) }

func (c *cluster) set(i int, value string, lifetime time.Duration) {
	c.t.Helper()
	if _, err := c.hosts[i].Set("key", value, "ann", lifetime); err != nil {
		c.t.Fatal(err)
	}
}

// wantAfter advances the time by d, and then checks that every connected host has the wanted value
// for the test's key.
func (c *cluster) wantAfter(d time.Duration, want string) {
	c.t.Helper()
	synctest.Sleep(d)
	for i, h := range c.hosts {
		got := ""
		if e, _ := h.Get("key"); e.IsSet(time.Now()) {
			got = e.Value
		}
		if !h.isOffline && got != want {
			c.t.Fatalf("host %d has %q, want %q", i, got, want)
		}
	}
}

func TestChangeSpreadsDespiteLostNotes(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, c *cluster) {
		time.Sleep(10 * time.Second)
		c.locked(func() {
			c.lossPercent = 30
			if c.notes+c.calls > 0 {
				t.Errorf("empty tables sent %d notes and made %d calls", c.notes, c.calls)
			}
		})
		c.set(0, "a", 0)
		c.wantAfter(30*time.Second, "a")
	})
}

func TestAgreeingClusterIsQuiet(t *testing.T) {
	inCluster(t, 40, func(t *testing.T, c *cluster) {
		c.set(0, "a", 0)
		c.wantAfter(2*time.Second, "a")
		c.locked(func() { c.notes, c.calls = 0, 0 })
		c.wantAfter(10*time.Second, "a")
		if c.notes > 60 || c.calls > 0 {
			t.Errorf("%d notes and %d calls in 10 s", c.notes, c.calls)
		}
	})
}

func TestAbsentHostDoesNotUndoDeletion(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.set(2, "a", 0)
		c.wantAfter(2*time.Second, "a")
		c.setOffline(2, true)
		c.set(0, "", time.Second)
		c.wantAfter(time.Minute, "")
		c.setOffline(2, false)
		c.wantAfter(5*time.Second, "")
	})
}

func TestShortenedEntryOutlivesItsPredecessor(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.set(0, "long", time.Minute)
		c.wantAfter(2*time.Second, "long")
		c.setOffline(2, true)
		c.set(1, "short", 5*time.Second)
		c.wantAfter(2*time.Second, "short")
		c.wantAfter(10*time.Second, "")
		c.setOffline(2, false)
		c.wantAfter(5*time.Second, "")
		c.wantAfter(time.Minute, "")
		for _, h := range c.hosts {
			if e, isKept := h.Get("key"); isKept {
				t.Errorf("the entry is still kept: %+v", e)
			}
		}
	})
}

func TestUncallableHostSendsItsChanges(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.set(0, "a", 0)
		c.wantAfter(2*time.Second, "a")
		c.locked(func() { c.hosts[1].isUncallable = true })
		c.set(1, "b", 0)
		c.wantAfter(5*time.Second, "b")
	})
}

func TestChangeSupersedesEntryFromFastClock(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		future := Version{uint64(time.Now().AddDate(10, 0, 0).UnixMilli()), node.ID{9}}
		if err := c.hosts[0].Merge(Entry{Key: "key", Value: "a", Version: future}.Record(time.Now())); err != nil {
			t.Fatal(err)
		}
		c.wantAfter(2*time.Second, "a")
		c.set(1, "b", 0)
		c.wantAfter(2*time.Second, "b")
	})
}

func TestLargeTable(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		now := time.Now()
		var records []Record
		for i := range 9_999 {
			records = append(records, Record{
				Key: fmt.Sprint("2001:db8::", i), Value: "too many logins", By: "root@www1", Counter: 1,
				Node: node.ID{1}.String(), Expires: 3_600_000, Keep: 3_600_000,
			})
		}
		if err := c.hosts[0].Merge(records...); err != nil {
			t.Fatal(err)
		}
		c.wantAfter(5*time.Second, "")
		if n := len(c.hosts[1].List(now)); n != len(records) {
			t.Errorf("%d entries arrived", n)
		}
		c.locked(func() { c.callBytes = 0 })
		c.set(0, "a", 0)
		c.wantAfter(2*time.Second, "a")
		if c.callBytes > 100_000 {
			t.Errorf("one change took %d bytes", c.callBytes)
		}
		if _, err := c.hosts[0].Set("another", "a", "", 0); !errors.Is(err, ErrFull) {
			t.Errorf("a full table returned %v", err)
		}
	})
}

func TestLargeDifferenceIsSentInParts(t *testing.T) {
	cfg := standaloneConfig(100)
	cfg.SaveInterval = time.Hour
	table := New(cfg)
	for i := range 70 { // JSON needs six bytes for each <
		if _, err := table.Set(fmt.Sprint(i), strings.Repeat("<", MaxValue), "", 0); err != nil {
			t.Fatal(err)
		}
	}
	m, err := table.Serve(Message{Buckets: new([numBuckets]uint64)})
	if text, _ := json.Marshal(m.Records); err != nil || !m.More || len(m.Records) == 0 || len(text) > maxMessageSize {
		t.Errorf("%d entries in %d bytes, more: %v, error %v", len(m.Records), len(text), m.More, err)
	}
}

func TestUncallableHostReachesEmptyTable(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.locked(func() { c.hosts[1].isUncallable = true })
		c.set(1, "a", 0)
		c.wantAfter(5*time.Second, "a")
	})
}

func TestDeletionsDoNotFillTable(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		for _, h := range c.hosts {
			h.changeMu.Lock()
			h.cfg.MaxEntries = 5
			h.changeMu.Unlock()
		}
		for i := range 50 {
			h, key := c.hosts[i%2], fmt.Sprint(i)
			_, setErr := h.Set(key, "a", "", 0)
			if _, err := h.Set(key, "", "", 0); err != nil || setErr != nil {
				t.Fatal(i, setErr, err)
			}
			time.Sleep(time.Millisecond)
		}
		c.wantAfter(5*time.Second, "")
		c.locked(func() { c.calls = 0 })
		c.wantAfter(5*time.Second, "")
		for _, h := range c.hosts {
			if _, hasNewest := h.Get("49"); !hasNewest || h.current.Load().size != 10 || c.calls > 0 {
				t.Errorf("%d entries, newest kept: %v, %d calls", h.current.Load().size, hasNewest, c.calls)
			}
		}
	})
}

func TestBurstIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var notes, written atomic.Int64
		var saved atomic.Pointer[string]
		cfg := standaloneConfig(10_000)
		cfg.SaveInterval, cfg.SendNote = time.Second, func([]byte) { notes.Add(1) }
		cfg.Save = func(text string) { written.Add(int64(len(text))); saved.Store(&text) }
		table := New(cfg)
		go table.Run(t.Context(), nil)
		for i := range 10_000 { // one entry per millisecond, for 10 s
			if _, err := table.Set(fmt.Sprint(i), "too many logins", "root@www1", time.Hour); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		if notes.Load() > 51 || written.Load() > 10*bytesPerSaveInterval+2<<20 {
			t.Errorf("%d notes, and %d bytes written", notes.Load(), written.Load())
		}
		time.Sleep(10 * time.Second)
		loaded := New(cfg)
		if err := loaded.Load(*saved.Load()); err != nil || loaded.current.Load().digest != table.current.Load().digest {
			t.Errorf("the file has %d entries; error %v", loaded.current.Load().size, err)
		}
	})
}

func TestMergeIsBounded(t *testing.T) {
	table := New(standaloneConfig(1))
	record := func(key string) Record { return Record{Key: key, Value: "v", Counter: 1, Node: node.ID{2}.String()} }
	err := table.Merge(record("a"), record("b"), record("c"))
	if n := len(table.List(time.Now())); n != 2 || !errors.Is(err, ErrFull) {
		t.Errorf("%d entries, error %v", n, err)
	}
	if _, err := table.Set("a", strings.Repeat("x", MaxValue+1), "", 0); err == nil {
		t.Error("a value that other agents would reject was stored")
	}
}

func TestLoad(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.set(0, "a", time.Minute)
		saved, expires := c.hosts[0].saved, time.Now().Add(time.Minute)
		stamp := fmt.Sprint(`"saved_unix_ms":`, time.Now().UnixMilli())
		time.Sleep(10 * time.Second)
		for text, want := range map[string]time.Time{
			saved: expires,
			strings.Replace(saved, stamp, stamp+"0", 1):           time.Now().Add(time.Minute), // a later clock
			strings.Replace(saved, `"format":1`, `"format":2`, 1): {},
			saved[:len(saved)/2]:                                  {},
		} {
			table := New(standaloneConfig(1))
			err := table.Load(text)
			if e, _ := table.Get("key"); !e.Expires.Equal(want) || (err != nil) != want.IsZero() {
				t.Errorf("%s: expires at %v, want %v; error %v", text, e.Expires, want, err)
			}
		}
	})
}

// The encoding of the gossip message with a table's digest must not change, because agents of
// different versions compare their digests.
func TestNoteFormat(t *testing.T) {
	table := New(standaloneConfig(1))
	if err := table.Merge(Record{Key: "a", Counter: 1, Node: node.ID{2}.String()}); err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprintf("%x %d", table.appendNote(nil), bucketOf("a")), "012000090158949858e9ac8554 67"; got != want {
		t.Errorf("the note and bucket are %s, want %s", got, want)
	}
}

func FuzzTable(f *testing.F) {
	f.Add([]byte(`{"format":1,"entries":[{"key":"a","value":"b","counter":1,"node":"` + node.ID{2}.String() + `","keep_ms":99}]}`))
	f.Add([]byte(`{"buckets":[1,2],"entries":[{"key":"","expires_ms":-9223372036854775808}]}`))
	f.Add([]byte{1, 32, 0, 9, 1, 0, 0, 0, 0, 0, 0, 0, 7})
	f.Fuzz(func(t *testing.T, input []byte) {
		table := New(standaloneConfig(2))
		_, _ = table.Receive(node.ID{2}, input), table.Load(string(input))
		var m Message
		if json.Unmarshal(input, &m) == nil {
			_, _ = table.Serve(m)
		}
		entries := table.current.Load()
		if err := New(standaloneConfig(2)).Load(formatFile(entries, time.Now())); err != nil || entries.size > 4 {
			t.Errorf("%d entries, which load with error %v", entries.size, err)
		}
	})
}
