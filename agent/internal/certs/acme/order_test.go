package acme

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"
)

func failDownload(int) *orderFailure {
	return &orderFailure{cause: "status 500", ordered: true, fate: orderOpen}
}

func TestSlowOrderIsPlacedOnce(t *testing.T) {
	events := map[string]func(*simCluster){
		"nothing":   func(*simCluster) {},
		"node dies": func(w *simCluster) { w.stop(1) },
	}
	maps.Copy(events, configChanges)
	for name, event := range events {
		for _, at := range []time.Duration{time.Minute, 150 * time.Second} { // in and between attempts
			t.Run(fmt.Sprint(name, " after ", at), func(t *testing.T) {
				runSimCluster(t, func(w *simCluster) {
					w.orderTime = 20 * time.Minute
					w.start(1, 2)
					w.advance(at)
					event(w)
					w.advance(w.orderTime - at + 3*time.Minute)
					w.wantShared()
					w.wantOrders(1)
				})
			})
		}
	}
}

func TestOrderContinuesPromptlyAfterChange(t *testing.T) {
	for name, change := range configChanges {
		for _, fails := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", fails), func(t *testing.T) {
				runSimCluster(t, func(w *simCluster) {
					w.orderTime = 30 * time.Second
					if fails {
						w.orderTime, w.fault = time.Second, failDownload
					}
					w.start(1)
					w.advance(25 * time.Second)
					change(w)
					w.advance(35 * time.Second)
					w.wantShared()
					w.wantOrders(1)
				})
			})
		}
	}
}

func TestPeerDownloadsIssuedCertificate(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.fault = failDownload
		w.resumeFault = func(by int) *orderFailure { return map[int]*orderFailure{1: failDownload(1)}[by] }
		w.start(1, 2)
		w.advance(3 * time.Minute)
		w.wantShared()
		w.wantOrders(1)
	})
}

func TestContinuedOrderHonorsRetryAfter(t *testing.T) {
	runSimCluster(t, func(w *simCluster) {
		w.fault = func(int) *orderFailure { return &orderFailure{ordered: true, fate: orderOpen, retryAfter: time.Hour} }
		w.start(1)
		w.advance(time.Minute)
		configChanges["restart"](w)
		w.advance(58 * time.Minute)
		if w.running[1].Certificate(site) != nil {
			w.t.Error("the order was continued too early")
		}
		w.advance(3 * time.Minute)
		w.wantShared()
		w.wantOrders(1)
	})
}

func TestUnusableOrderIsReplaced(t *testing.T) {
	for fate, within := range map[orderFate]time.Duration{
		orderUnknown: 3 * time.Minute,
		orderOver:    7 * time.Minute,
		orderOpen:    maxOrderAge + 20*time.Minute,
	} {
		t.Run(fmt.Sprint(fate), func(t *testing.T) {
			runSimCluster(t, func(w *simCluster) {
				w.fault = failDownload
				w.resumeFault = func(int) *orderFailure { return &orderFailure{ordered: true, fate: fate} }
				w.start(1)
				w.advance(time.Minute)
				w.locked(func() { w.fault = nil })
				w.advance(within - time.Minute)
				w.wantShared()
				w.wantOrders(1, 1)
			})
		})
	}
}

func TestLongErrorsFitInOneMessage(t *testing.T) {
	m := New(Config{Log: slog.New(slog.DiscardHandler)})
	for i := range 1000 {
		m.records[fmt.Sprint(i)] = &record{attempts: orderAttempts{LastError: strings.Repeat("x", maxErrorBytes)}}
	}
	if text, err := json.Marshal(m.exportRecords(nil)); err != nil || len(text) > 2<<20 {
		t.Errorf("the message has %d bytes: %v", len(text), err)
	}
}
