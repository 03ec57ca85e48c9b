// Package pools finds the socket of this host at which requests wait for a worker.
//
// A server with a fixed pool, such as php-fpm, Apache's prefork, gunicorn or uWSGI, accepts a
// connection only when a worker is free, so its listener's backlog is the queue. Tomcat and threaded
// servers accept it, but leave the request unread. The kernel tells both to any user. It shows no
// queue inside a program, and none in a container with its own network.
package pools

import (
	"strings"
	"time"

	"backhand/gossip/node"
)

const (
	// minWaiting requests in two successive looks are a queue.
	minWaiting = 2
	// Listing all connections takes 14 ms if there are 10,000. So the next time is after so many times
	// as long.
	listingPause = 2000
	// minRequestSize tells an unread request from the end of one that a worker has not needed.
	minRequestSize = 16
)

// Socket is what the kernel says about a listener or a connection.
type Socket struct {
	Name       string // the path of a Unix socket, or a TCP port such as ":9000"
	Queue      int    // a listener's backlog, or a connection's unread bytes
	IsAccepted bool
}

// A Finder follows the queues of a host. The zero value finds none.
type Finder struct {
	// List calls visit for each listener, or else for each connection; see [ListSockets].
	List func(listeners bool, visit func(Socket))

	backlogs    map[string]int // of the last look
	connections map[string]connections
	listAt      time.Time // when they are due again
	last        node.Pool
}

// connections counts those that a server has accepted. They are its workers only while others wait.
type connections struct{ workers, unread, unreadBefore int }

// Find returns the longest queue, and must be called once for each beat. open is the number of requests
// at the host's web servers, and isOwn selects the agent's own listeners.
func (f *Finder) Find(now time.Time, open int, isOwn func(name string) bool) (pool node.Pool) {
	if f.List == nil || (open < minWaiting && f.last.Waiting == 0) {
		f.backlogs, f.connections = nil, nil
		return pool
	}
	before := f.backlogs
	f.backlogs = map[string]int{}
	f.List(true, func(s Socket) {
		if !isOwn(s.Name) {
			f.backlogs[s.Name] += s.Queue
		}
	})
	if !now.Before(f.listAt) {
		f.countConnections(now)
	}
	for name, backlog := range f.backlogs {
		c, p := f.connections[name], node.Pool{Socket: name}
		switch {
		case min(backlog, before[name]) >= minWaiting:
			p.Waiting, p.Workers = backlog, c.workers
		case min(c.unread, c.unreadBefore) >= minWaiting && c.unread <= open: // idle connections hide its workers
			p.Waiting = c.unread
		}
		if p.Waiting > pool.Waiting {
			pool = p
		}
	}
	f.last = pool
	pool.Socket = shorten(pool.Socket)
	return pool
}

func (f *Finder) countConnections(now time.Time) {
	began, before := time.Now(), f.connections
	f.connections = map[string]connections{}
	f.List(false, func(s Socket) {
		if _, listens := f.backlogs[s.Name]; !listens || !s.IsAccepted {
			return
		}
		c := f.connections[s.Name]
		c.unreadBefore = before[s.Name].unread
		if f.backlogs[s.Name] > 0 {
			c.workers++
		}
		if s.Queue >= minRequestSize {
			c.unread++
		}
		f.connections[s.Name] = c
	})
	f.listAt = now.Add(listingPause * time.Since(began))
}

// shorten returns the name of a socket for people.
func shorten(name string) string {
	if port, isTCP := strings.CutPrefix(name, ":"); isTCP {
		return "port " + port
	}
	return name[strings.LastIndexByte(name, '/')+1:]
}
