package accesslog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status"
)

func sampleOutcome() *proxy.Outcome {
	return &proxy.Outcome{
		Start: time.Date(2026, 11, 21, 21, 33, 45, 0, time.UTC), Client: netip.MustParseAddr("192.0.2.7"),
		Method: "GET", Target: "/a?b=1", Proto: "HTTP/1.1", Host: "www.example.org", Status: 200, Bytes: 512,
		UserAgent: "curl/7.88.1", Route: "/a", Farm: "web", Member: &node.Member{Name: "www2"}, Attempts: 1,
		Wait: 11200 * time.Microsecond, Took: 12345678 * time.Nanosecond,
	}
}

// openLog opens an access log that is closed when the test ends. The caller must start the log by
// calling its run method.
func openLog(t testing.TB, cfg config.Log, log *slog.Logger) *writer {
	t.Helper()
	l := openWriter(cfg, log)
	t.Cleanup(l.close)
	return l
}

// tempLogConfig returns the settings for an access log in a temporary file.
func tempLogConfig(t testing.TB) config.Log {
	return config.Log{Access: filepath.Join(t.TempDir(), "access.log")}
}

func TestAccessLogReopensAfterRotation(t *testing.T) {
	cfg := tempLogConfig(t)
	path, l := cfg.Access, openLog(t, cfg, componenttest.DiscardLogger)
	var wg sync.WaitGroup
	wg.Go(func() { l.run(context.Background()) })
	l.Log(sampleOutcome())
	// Reopening flushes the queue first, so each line goes to the file that was current when it was
	// logged.
	waitForLines(t, l, path, 1)
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	l.Reopen()
	lab.Eventually(t, 10*time.Second, func() error {
		_, err := os.Stat(path)
		return err
	})
	l.Log(sampleOutcome())
	l.Log(sampleOutcome())
	l.stop()
	wg.Wait()
	if n := countLines(t, path+".1"); n != 1 {
		t.Errorf("%d lines in the old file, want 1", n)
	}
	if n := countLines(t, path); n != 2 {
		t.Errorf("%d lines in the new file, want 2", n)
	}
	if l.Lost() != 0 {
		t.Errorf("%d lines were lost", l.Lost())
	}
}

func TestAccessLogIsWrittenWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, out := openLog(t, tempLogConfig(t), componenttest.DiscardLogger), new(slowWriter)
		l.out = out
		go l.run(t.Context())
		l.Log(sampleOutcome())
		synctest.Wait()
		if n := len(out.writes()); n != 0 {
			t.Errorf("%d writes at once, want none: lines are gathered", n)
		}
		synctest.Sleep(flushInterval)
		if n := len(out.writes()); n != 1 {
			t.Errorf("%d writes after a second, want 1", n)
		}
		line := len(new(combinedFormatter).render(sampleOutcome()))
		for range chunkSize/line + 1 { // one more than a chunk holds
			l.Log(sampleOutcome())
		}
		synctest.Wait()
		if n := len(out.writes()); n != 2 {
			t.Errorf("%d writes once a chunk was full, want 2", n)
		}
		l.stop()
	})
}

func TestAccessLogNeverWaits(t *testing.T) {
	l, out := openLog(t, tempLogConfig(t), componenttest.DiscardLogger), &slowWriter{gate: make(chan struct{})}
	l.out = out
	var wg sync.WaitGroup
	wg.Go(func() { l.run(context.Background()) }) // hangs in its first write
	line := len(new(combinedFormatter).render(sampleOutcome()))
	fit := maxQueueBytes / line
	for range fit + 3 {
		l.Log(sampleOutcome())
	}
	if l.Lost() != 3 {
		t.Errorf("%d lines counted as lost, want 3", l.Lost())
	}
	close(out.gate)
	l.stop()
	wg.Wait()
	n := 0
	for _, w := range out.writes() {
		n += w
	}
	if n != fit*line {
		t.Errorf("wrote %d bytes for %d lines, want %d", n, fit, fit*line)
	}
	l.Log(sampleOutcome())
	if l.Lost() != 4 {
		t.Errorf("%d lines counted as lost, want one more after the end", l.Lost())
	}
}

// slowWriter records the size of each write, and blocks each write until gate is closed.
type slowWriter struct {
	gate chan struct{} // nil means no delay
	mu   sync.Mutex
	got  []int
}

func (w *slowWriter) Write(p []byte) (int, error) {
	if w.gate != nil {
		<-w.gate
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.got = append(w.got, len(p))
	return len(p), nil
}

func (w *slowWriter) writes() []int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.got)
}

func (w *slowWriter) Close() error { return nil }

func TestAccessLogThatCannotBeWrittenIsAFindingAndCounted(t *testing.T) {
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip(err)
	}
	l := openLog(t, config.Log{Access: "/dev/full"}, componenttest.DiscardLogger)
	for range 2000 { // more than a chunk holds
		l.Log(sampleOutcome())
	}
	l.stop()
	l.run(context.Background())
	if l.Lost() != 2000 {
		t.Errorf("%d lines counted as lost, want 2000", l.Lost())
	}
	if f := l.failure.Load(); f == nil || !strings.Contains(f.Text, "no space left") {
		t.Errorf("got finding %+v, want \"no space left\"", f)
	}
}

// fullDisk is a writer that simulates a full disk. Writes fail once it has used up the number of
// bytes in its room field.
type fullDisk struct {
	bytes.Buffer
	free int
}

func (d *fullDisk) Write(p []byte) (int, error) {
	n, err := len(p), error(nil)
	if n > d.free {
		n, err = d.free, syscall.ENOSPC
	}
	d.free -= n
	_, _ = d.Buffer.Write(p[:n])
	return n, err
}

func (d *fullDisk) Close() error { return nil }

func TestPartialWriteCorruptsNoOtherLine(t *testing.T) {
	l, line := openLog(t, tempLogConfig(t), componenttest.DiscardLogger), string(new(combinedFormatter).render(sampleOutcome()))
	disk := &fullDisk{free: len(line) + 20}
	l.out = disk
	three := func() {
		for range 3 {
			l.Log(sampleOutcome())
		}
		l.writeChunks(l.queue.pendingChunks())
	}
	three() // one is written fully and one partly
	three() // no space even for the rest of that line
	disk.free = 1 << 20
	three()
	if want := line + line[:20] + "\n" + line + line + line; disk.String() != want {
		t.Errorf("got\n%s\nwant\n%s", disk, want)
	}
	if l.Lost() != 5 {
		t.Errorf("%d lines counted as lost, want 5", l.Lost())
	}
}

func TestAccessLogBoundsMemory(t *testing.T) {
	o := sampleOutcome()
	o.Target, o.UserAgent, o.Referer = strings.Repeat("\xff", 60_000), strings.Repeat("a", 60_000), strings.Repeat("\n", 60_000)
	o.Host, o.Err = strings.Repeat("\x00", 60_000), errors.New(strings.Repeat("é", 60_000))
	for _, format := range []string{config.LogCombined, config.LogJSON} {
		t.Run(format, func(t *testing.T) {
			cfg := tempLogConfig(t)
			cfg.Format = format
			l := openLog(t, cfg, componenttest.DiscardLogger)
			l.Log(o)
			if n := len(l.queue.chunks[0]); n > 25*maxFieldBytes {
				t.Errorf("a line has %d bytes, which exceeds the limit", n)
			}
			for i := 0; i < 1000 && l.Lost() < 10; i++ { // the writer is not running
				l.Log(o)
			}
			held := 0
			for _, c := range l.queue.chunks {
				held += cap(c)
			}
			// Allow twice the limit, because each chunk of the queue can have unused capacity of up
			// to one line.
			if held > 2*maxQueueBytes || l.Lost() == 0 {
				t.Errorf("%d bytes are queued and %d lines were lost, want a bounded queue and some loss", held, l.Lost())
			}
		})
	}
}

func TestEveryRequestHasItsLine(t *testing.T) {
	for _, format := range []string{config.LogCombined, config.LogJSON} {
		t.Run(format, func(t *testing.T) {
			const workers, each = 8, 500
			cfg := tempLogConfig(t)
			cfg.Format = format
			l := openLog(t, cfg, componenttest.DiscardLogger)
			var clients, writer sync.WaitGroup
			writer.Go(func() { l.run(context.Background()) })
			for w := range workers {
				clients.Go(func() {
					for i := range each {
						o := sampleOutcome()
						o.Target = fmt.Sprintf("/%d/%d;", w, i)
						l.Log(o)
						if i%100 == 0 {
							l.Reopen() // the file was not rotated, so nothing changes
						}
					}
				})
			}
			clients.Wait()
			l.stop()
			writer.Wait()
			text, err := os.ReadFile(cfg.Access)
			if err != nil {
				t.Fatal(err)
			}
			seen := map[string]int{}
			for line := range strings.Lines(string(text)) {
				_, target, _ := strings.Cut(line, "/")
				if format == config.LogCombined {
					_, target, _ = strings.Cut(line, "\"GET /")
				}
				target, _, _ = strings.Cut(target, ";")
				seen[target]++
			}
			if len(seen) != workers*each || strings.Count(string(text), "\n") != workers*each {
				t.Errorf("got %d lines for %d requests, want %d", strings.Count(string(text), "\n"), len(seen), workers*each)
			}
			if l.Lost() != 0 {
				t.Errorf("%d lines were lost", l.Lost())
			}
		})
	}
}

func TestNoAccessLog(t *testing.T) {
	l := openWriter(config.Log{}, componenttest.DiscardLogger)
	if l != nil {
		t.Fatalf("got %v", l)
	}
	l.Log(sampleOutcome())
	l.Reopen()
	l.run(context.Background())
	l.stop()
	l.close()
}

// waitForLines flushes the writer until the file has n lines.
func waitForLines(t *testing.T, l *writer, path string, n int) {
	t.Helper()
	lab.Eventually(t, 10*time.Second, func() error {
		l.Reopen()
		if got := countLines(t, path); got < n {
			return fmt.Errorf("got %d lines, want %d", got, n)
		}
		return nil
	})
}

func countLines(t *testing.T, path string) int {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Count(string(text), "\n")
}

// A log that cannot be opened does not prevent serving. Its lines are lost until it opens.
func TestAccessLogThatOpensLater(t *testing.T) {
	inTheWay := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(inTheWay, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, config.Log{Access: filepath.Join(inTheWay, "access.log")}, componenttest.DiscardLogger)
		go l.run(t.Context())
		defer l.stop()
		l.Log(sampleOutcome())
		time.Sleep(flushInterval + time.Millisecond)
		if l.Lost() != 1 {
			t.Errorf("%d lines were lost, want 1", l.Lost())
		}
		if err := os.Remove(inTheWay); err != nil {
			t.Fatal(err)
		}
		time.Sleep(reopenInterval)
		l.Log(sampleOutcome())
		time.Sleep(flushInterval)
		if n := countLines(t, l.path); n != 1 || l.Lost() != 1 {
			t.Errorf("after the log opened: got %d lines and %d lost, want 1 and 1", n, l.Lost())
		}
	})
}

func TestPipeWithoutAReaderIsAFinding(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	w, l := openWriter(config.Log{Access: pipe}, componenttest.DiscardLogger), New(componenttest.DiscardLogger)
	defer w.close()
	l.writer.Store(w)
	var without, with status.Info
	l.AddStatus(&without, time.Now())
	reader, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	w.reopenFile()
	l.AddStatus(&with, time.Now())
	if len(without.Findings) != 1 || len(with.Findings) != 0 {
		t.Errorf("got %+v without a reader and %+v with one, want a finding only without", without.Findings, with.Findings)
	}
}

// The log must write to the already open standard streams instead of opening them by path. Under
// systemd, standard error is a socket, which cannot be opened that way.
func TestStandardStreamsAreNotOpenedByName(t *testing.T) {
	for path, want := range map[string]*os.File{"/dev/stdout": os.Stdout, "/dev/stderr": os.Stderr} {
		out, err := (&writer{path: path}).open()
		if stream, ok := out.(streamWriter); ok {
			out = stream.WriteCloser
		}
		if err != nil || out != (nopCloser{want}) {
			t.Errorf("%s: got %#v, %v", path, out, err)
		}
	}
}
