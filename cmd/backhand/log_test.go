package main

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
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
