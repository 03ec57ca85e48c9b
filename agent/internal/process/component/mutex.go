package component

import "sync"

// Mutex is a lock that may be held while waiting for a timer or the network. Unlike a [sync.Mutex],
// it lets the clock of testing/synctest advance while it is contended. The zero value is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{}
}

// Lock waits until m is unlocked, and locks it.
func (m *Mutex) Lock() {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	m.held <- struct{}{}
}

// Unlock unlocks m, which must be locked.
func (m *Mutex) Unlock() { <-m.held }
