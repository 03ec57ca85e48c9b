package main

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestBlockedLogReaderDoesNotBlockLogging(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		log, end := newQueuedLogger(w, false, slog.LevelInfo)
		log.Info("first")
		synctest.Wait()
		for range maxQueuedLogLines + 7 {
			log.Info("more")
		}
		go func() {
			end()
			_ = w.Close()
		}()
		text, _ := io.ReadAll(r)
		if n := strings.Count(string(text), "msg=more"); n != maxQueuedLogLines || !strings.Contains(string(text), "lines=7") {
			t.Errorf("%d lines were kept: %.300s", n, text)
		}
	})
}

func TestShutdownWaitsForSlowLogReaderButNotForBlockedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		log, end := newQueuedLogger(w, false, slog.LevelInfo)
		for range 20 {
			log.Info("line")
		}
		go func() {
			end()
			_ = w.Close()
		}()
		buf := make([]byte, 1024)
		for i := range 10 {
			time.Sleep(logFlushTimeout / 2)
			if _, err := r.Read(buf); err != nil {
				t.Fatalf("line %d: %v", i, err)
			}
		}
		time.Sleep(3 * logFlushTimeout)
		if _, err := r.Read(buf); err == nil {
			t.Error("still waiting for a blocked reader")
		}
	})
}
