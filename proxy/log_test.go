package proxy

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailedHandshakesAreLoggedWithRateLimit(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		const addr = "10.0.0.1:443"
		var log bytes.Buffer
		h := l.agent("front", frontAddr, &Site{})
		h.cfg.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		l.listen(addr, h, ServerConfig{TLS: &tls.Config{}})
		for _, n := range []int{logBurst + 5, 1} {
			time.Sleep(logPeriod)
			for range n {
				_ = tls.Client(l.conn(clientAddr, addr), &tls.Config{ServerName: "a.test"}).Handshake()
			}
			synctest.Wait()
		}
		got := log.String()
		if strings.Count(got, "server_name=a.test") != logBurst+1 || !strings.Contains(got, "suppressed=5") {
			t.Error(got)
		}
	})
}
