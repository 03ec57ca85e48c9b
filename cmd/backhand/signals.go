package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"backhand/agent"
)

// runInterruptible runs work that has to clear up when SIGINT or SIGTERM cuts it short. If it fails then, the exit code is the signal's.
func runInterruptible(parent context.Context, work func(context.Context) error) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	defer signal.Stop(signals)
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	done := make(chan error)
	go func() { done <- work(ctx) }()
	select {
	case err := <-done:
		return err
	case s := <-signals:
		signal.Stop(signals) // a second one ends the program
		cancel()
		if <-done == nil {
			return nil
		}
		return exitCode(128 + int(s.(syscall.Signal)))
	}
}

// shutdownContext returns a context that the first SIGTERM or SIGINT ends. The second one ends the program at once, whatever is
// still to be done. The function it returns ends that.
func shutdownContext(parent context.Context, log *slog.Logger) (context.Context, func()) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for s := range signals {
			if ctx.Err() != nil {
				os.Exit(128 + int(s.(syscall.Signal))) // as a shell says it of a program that a signal ended
			}
			log.Info("shutting down gracefully; a second signal stops immediately")
			cancel()
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(signals)
		<-ended
		cancel()
	}
}

// agentSignals are the signals that must not end an agent, also while it starts. Each has a channel, so that a reload that takes its time
// loses no other.
type agentSignals struct {
	reload, reopenLogs chan os.Signal
	brokenPipe         chan os.Signal // nobody reads our output any more: then writes fail, and requests go on
}

func catchSignals() agentSignals {
	catch := func(s os.Signal) chan os.Signal {
		c := make(chan os.Signal, 1)
		signal.Notify(c, s)
		return c
	}
	return agentSignals{catch(syscall.SIGHUP), catch(syscall.SIGUSR1), catch(syscall.SIGPIPE)}
}

func (c agentSignals) stop() {
	signal.Stop(c.reload)
	signal.Stop(c.reopenLogs)
	signal.Stop(c.brokenPipe)
}

// handle reloads on SIGHUP and reopens the log on SIGUSR1, for an agent that is about to run. The function it returns ends that.
func (c agentSignals) handle(a *agent.Agent, log *slog.Logger) (stop func()) {
	var wg sync.WaitGroup
	wg.Go(func() {
		for range c.reload {
			err := a.Reload()
			for errors.Is(err, agent.ErrStarting) {
				time.Sleep(10 * time.Millisecond)
				err = a.Reload()
			}
			if err != nil {
				log.Error("reload failed; keeping the old configuration", "err", err)
			}
		}
	})
	wg.Go(func() {
		for range c.reopenLogs {
			a.ReopenLogs()
		}
	})
	return func() {
		c.stop()
		close(c.reload)
		close(c.reopenLogs)
		wg.Wait()
	}
}
