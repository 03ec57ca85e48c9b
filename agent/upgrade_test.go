package agent

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"

	"backhand/agent/control"
	"backhand/agent/internal/process/component"
)

// On a host with fail2ban, a ban may be in the middle of being stored at any moment.
func TestUpgradeWaitsForAChangeInProgress(t *testing.T) {
	a := &Agent{opt: Options{Process: new(Process)}, runCtx: t.Context()}
	a.upgradeRequests = make(chan chan upgradeResult)
	requestUpgrade := func() error {
		w := httptest.NewRecorder()
		a.serveUpgrade(w, httptest.NewRequest(http.MethodPost, "/upgrade", nil))
		return control.ResponseError(w.Result())
	}
	for range 2 { // a failed upgrade must not block changes, or the next upgrade
		endChange, err := a.blockUpgrades()
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- requestUpgrade() }()
		for len(ended) == 0 && a.upgradeMu.TryRLock() { // until the upgrade waits or has failed
			a.upgradeMu.RUnlock()
			runtime.Gosched()
		}
		endChange()
		select {
		case err := <-ended:
			t.Fatalf("the upgrade did not wait: %v", err)
		case result := <-a.upgradeRequests:
			if err := requestUpgrade(); !errors.Is(err, component.ErrUpgrading) {
				t.Errorf("a second upgrade returned %v", err)
			}
			result <- upgradeResult{err: errors.New("bad binary")}
			<-ended
		}
	}
}
