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

// runInterruptible runs work, and on SIGINT or SIGTERM cancels it and waits for its cleanup. If
// work then fails, the exit code is 128 plus the signal number.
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
		signal.Stop(signals) // a second signal terminates the process
		cancel()
		if <-done == nil {
			return nil
		}
		return exitCode(128 + int(s.(syscall.Signal)))
	}
}

// shutdownContext returns a context that the first SIGTERM or SIGINT cancels. A second signal exits
// the process immediately. The returned function stops the signal handling.
func shutdownContext(parent context.Context, log *slog.Logger) (context.Context, func()) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for s := range signals {
			if ctx.Err() != nil {
				os.Exit(128 + int(s.(syscall.Signal))) // the shell convention for death by signal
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

// agentSignals catches the signals that must not terminate an agent, even during startup. Each has
// its own channel, so that a slow reload does not cause other signals to be lost.
type agentSignals struct {
	reload, reopenLogs chan os.Signal
	brokenPipe         chan os.Signal // caught so that a closed stdout or stderr is not fatal
}

func catchSignals() agentSignals {
	catch := func(s os.Signal) chan os.Signal {
		c := make(chan os.Signal, 1)
		signal.Notify(c, s)
		return c
	}
	return agentSignals{catch(syscall.SIGHUP), catch(syscall.SIGUSR1), catch(syscall.SIGPIPE)}
}

func (s agentSignals) stop() {
	signal.Stop(s.reload)
	signal.Stop(s.reopenLogs)
	signal.Stop(s.brokenPipe)
}

// handle reloads a on SIGHUP and reopens its logs on SIGUSR1, until stop is called.
func (s agentSignals) handle(a *agent.Agent, log *slog.Logger) (stop func()) {
	var wg sync.WaitGroup
	wg.Go(func() {
		for range s.reload {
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
		for range s.reopenLogs {
			a.ReopenLogs()
		}
	})
	return func() {
		s.stop()
		close(s.reload)
		close(s.reopenLogs)
		wg.Wait()
	}
}
