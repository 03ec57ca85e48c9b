package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"backhand/contrib/internal/stats"
	"backhand/contrib/internal/wait"
)

// quietCommand is the subcommand that measures identical hosts at a small site's request rates.
const quietCommand = "quiet"

const maxQuietHosts = 10

// Every second request is for a page, which the origin delays. Instant responses would hide the
// cost of the timers that watch a waiting request.
const quietPagePath, quietPageTime = "/page", 250 * time.Millisecond

// quietRates returns the requests per second that each host receives.
func quietRates() []float64 { return []float64{0, 10, 100} }

// quietCost is the mean cost of one host's proxy per second.
type quietCost struct{ cpuSeconds, wakeups float64 }

func runQuiet(ctx context.Context, args []string, out, progress io.Writer) error {
	f := flag.NewFlagSet(quietCommand, flag.ContinueOnError)
	binary := f.String("backhand", "", "a binary to measure, instead of one built from this clone")
	reps := f.Int("reps", 6, "measurements of each rate")
	hosts := f.Int("hosts", 3, "number of identical hosts")
	duration := f.Duration("time", 10*time.Second, "length of one measurement, and of the warm-up")
	if err := parseOnlyFlags(f, args, progress); err != nil {
		return err
	}
	if *reps < 1 || *duration <= 0 {
		return errors.New("-reps and -time must be positive")
	}
	if *hosts < 1 || *hosts > maxQuietHosts {
		return fmt.Errorf("-hosts must be from 1 to %d", maxQuietHosts)
	}
	b, err := newBench(options{binary: *binary, useProcStat: true}, progress)
	if err != nil {
		return err
	}
	defer b.close()
	servers, err := b.startQuietHosts(ctx, *hosts)
	for _, s := range servers {
		defer s.stop()
	}
	if err != nil {
		return err
	}
	if _, err := measureQuiet(ctx, servers, quietRates()[1], *duration); err != nil {
		return err
	}
	fmt.Fprintln(out, "requests/s  CPU/HAProxy           ms of CPU/s  HAProxy's  wakeups/s  HAProxy's")
	for _, rate := range quietRates() {
		var ratios []float64
		var agent, haproxy quietCost
		for range *reps {
			costs, err := measureQuiet(ctx, servers, rate, *duration)
			if err != nil {
				return err
			}
			ratios = append(ratios, costs[0].cpuSeconds/costs[1].cpuSeconds)
			agent.addShare(costs[0], float64(*reps))
			haproxy.addShare(costs[1], float64(*reps))
		}
		fmt.Fprintf(out, "%10.0f  %-20v%13.1f%11.1f%11.0f%11.0f\n", rate, stats.SpreadOf(ratios),
			1000*agent.cpuSeconds, 1000*haproxy.cpuSeconds, agent.wakeups, haproxy.wakeups)
	}
	return nil
}

// addShare adds other/divisor to c.
func (c *quietCost) addShare(other quietCost, divisor float64) {
	c.cpuSeconds += other.cpuSeconds / divisor
	c.wakeups += other.wakeups / divisor
}

// startQuietHosts starts the agents and then the HAProxies. It returns those that run, even if it
// fails. Both may use all cores, as they do by default.
func (b *bench) startQuietHosts(ctx context.Context, hosts int) (servers []*server, err error) {
	haproxy := allOtherProxies()[0]
	if err := haproxy.checkInstalled(); err != nil {
		return nil, err
	}
	if err := b.ensureBinary(ctx); err != nil {
		return nil, err
	}
	if err := b.startQuietOrigin(ctx, hosts); err != nil {
		return nil, err
	}
	r := row{key: quietCommand, member: "run", keys: true, hosts: hosts, checks: true, threads: len(b.cores)}
	agents, agentsErr := b.backhandSubject(r, backhandName, b.binary)
	haproxies, haproxiesErr := b.otherProxySubject(r, haproxy)
	if err := errors.Join(agentsErr, haproxiesErr); err != nil {
		return nil, err
	}
	for _, sub := range []subject{agents, haproxies} {
		s, err := b.startServer(ctx, sub, b.cores)
		if err != nil {
			return servers, err
		}
		servers = append(servers, s)
	}
	return servers, nil
}

// startQuietOrigin serves pages and files in this process, until ctx is done.
func (b *bench) startQuietOrigin(ctx context.Context, hosts int) error {
	origin := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == quietPagePath {
			time.Sleep(quietPageTime)
		}
		_, _ = w.Write(b.bodies["/1k"]) // the client reports a failure
	})}
	context.AfterFunc(ctx, func() { _ = origin.Close() })
	for _, addr := range b.largeFarm[:hosts] {
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			return fmt.Errorf("the origin: %w", err)
		}
		go func() { _ = origin.Serve(ln) }() // likewise
	}
	return nil
}

// measureQuiet loads all servers at once, so that both see the same state of the machine.
func measureQuiet(ctx context.Context, servers []*server, rate float64, d time.Duration) ([]quietCost, error) {
	costs := make([]quietCost, len(servers))
	divisor := float64(servers[0].hosts) * d.Seconds()
	for i, s := range servers {
		costs[i].addShare(s.readQuietTotals(), -divisor)
	}
	loadCtx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	if err := errors.Join(sendQuietLoad(loadCtx, servers, rate), ctx.Err()); err != nil {
		return nil, err
	}
	for i, s := range servers {
		if err := s.checkRunning(); err != nil {
			return nil, err
		}
		costs[i].addShare(s.readQuietTotals(), divisor)
	}
	return costs, nil
}

// sendQuietLoad sends requests at random times, each on a new connection, until ctx is done.
func sendQuietLoad(ctx context.Context, servers []*server, rate float64) error {
	if rate == 0 {
		<-ctx.Done()
		return nil
	}
	failed := make(chan error, 1)
	var requests sync.WaitGroup
	hosts := servers[0].hosts
	meanGap := float64(time.Second) / (rate * float64(hosts*len(servers)))
	for due := time.Now(); wait.Sleep(ctx, time.Until(due)) == nil; {
		due = due.Add(time.Duration(rand.ExpFloat64() * meanGap))
		requests.Go(func() {
			if err := sendQuietRequest(servers[rand.N(len(servers))].host(rand.N(hosts))); err != nil {
				select {
				case failed <- err:
				default: // the first error is enough
				}
			}
		})
	}
	requests.Wait()
	close(failed)
	return <-failed
}

// sendQuietRequest requests a page or a file.
func sendQuietRequest(host *server) error {
	client := http.Client{Timeout: readyTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Get(fmt.Sprint("http://", host.addr, []string{quietPagePath, "/1k"}[rand.N(2)]))
	if err != nil {
		return fmt.Errorf("%s: %w", host.name, err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s responded with %s", host.name, res.Status)
	}
	_, err = io.Copy(io.Discard, res.Body)
	return err
}

// readQuietTotals returns the CPU time and wakeups of the server's processes since they started.
func (s *server) readQuietTotals() (total quietCost) {
	for _, pid := range s.sessionLeaders {
		total.cpuSeconds += readProcessCPU(pid)
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
		for _, file := range files {
			var running, waiting, timeslices float64
			text, _ := os.ReadFile(file) // a thread that has exited counts as 0
			_, _ = fmt.Sscan(string(text), &running, &waiting, &timeslices)
			total.wakeups += timeslices
		}
	}
	return total
}
