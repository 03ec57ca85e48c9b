package accesslog

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/finding"
	"backhand/status"
)

// pipedLog returns a writer with the given number of queued lines, and the reader of its output.
func pipedLog(t *testing.T, log *slog.Logger, lines int) (*writer, *io.PipeReader) {
	l := openLog(t, config.Log{Access: "-"}, log)
	r, w := io.Pipe()
	l.out = streamWriter{w, &l.progress}
	t.Cleanup(func() { _ = r.Close() })
	for range lines {
		l.Log(sampleOutcome())
	}
	return l, r
}

func TestBlockedReaderIsAFindingUntilItResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, r := pipedLog(t, componenttest.DiscardLogger, 0)
		component := New(componenttest.DiscardLogger)
		component.writer.Store(l)
		findingsAfter := func(d time.Duration) []finding.Finding {
			time.Sleep(d)
			var info status.Info
			component.AddStatus(&info, time.Now())
			return info.Findings
		}
		go l.run(t.Context())
		defer l.stop()
		if got := findingsAfter(time.Minute); len(got) != 0 {
			t.Errorf("idle log: %+v", got)
		}
		l.Log(sampleOutcome())
		if got := findingsAfter(15 * time.Second); len(got) != 1 || got[0].Kind != finding.Log.Name {
			t.Errorf("blocked log: %+v", got)
		}
		go func() { _, _ = io.Copy(io.Discard, r) }()
		if got := findingsAfter(3 * time.Second); len(got) != 0 || l.Lost() != 0 {
			t.Errorf("resumed log: %+v, %d lines lost", got, l.Lost())
		}
	})
}

func TestBlockedReaderDoesNotPreventShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var messages componenttest.Buffer
		l, _ := pipedLog(t, slog.New(slog.NewTextHandler(&messages, nil)), 100)
		began := time.Now()
		l.stop()
		l.run(t.Context())
		if waited := time.Since(began); waited > (stallSeconds+1)*time.Second {
			t.Errorf("waited for %v", waited)
		}
		if !strings.Contains(messages.String(), "the access log is blocked") {
			t.Errorf("logged %q", messages.String())
		}
	})
}

func TestSlowReaderLosesNoLinesAtShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const want = 2000 // several chunks, each of which takes over a minute
		l, r := pipedLog(t, componenttest.DiscardLogger, want)
		l.stop()
		go func() {
			l.run(t.Context())
			_ = r.Close() // as when the process exits
		}()
		got, buf := 0, make([]byte, chunkSize)
		for range want {
			time.Sleep(stallSeconds / 2 * time.Second)
			n, err := r.Read(buf)
			if err != nil {
				break
			}
			if n > pipeBuf || buf[n-1] != '\n' {
				t.Fatalf("a write of %d bytes ends with %q", n, buf[n-1])
			}
			got += bytes.Count(buf[:n], []byte("\n"))
		}
		if got != want || l.stall.Load() != nil {
			t.Errorf("read %d lines, want %d; finding: %v", got, want, l.stall.Load())
		}
	})
}

func TestOnlyStreamsAreWrittenInPieces(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(fifo, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	for path, want := range map[string]bool{fifo: true, tempLogConfig(t).Access: false} {
		l := openLog(t, config.Log{Access: path}, componenttest.DiscardLogger)
		if _, got := l.out.(streamWriter); got != want {
			t.Errorf("%s is written by a %T", path, l.out)
		}
	}
}
