package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/part"
)

// renewAgain is after how many looks files that could not be used are tried again though they are the same: their time may have come.
const renewAgain = 15

// followCertificates takes over certificates whose files change, until the context ends. As a key file, they are read once they have
// stayed the same from one look to the next: a certificate and its key are not written at once.
func (a *Agent) followCertificates(ctx context.Context) {
	var seen, read []stamp
	var said part.Trouble
	var err error
	for look := 1; ; look++ {
		if part.Sleep(ctx, cmp.Or(a.keys.look, keyLook)); ctx.Err() != nil {
			return
		}
		before := seen
		seen = nil
		for _, file := range a.config.Load().CertificateFiles() {
			seen = append(seen, stampOf(file))
		}
		if !slices.Equal(seen, before) || slices.Equal(seen, read) && (err == nil || look%renewAgain != 0) {
			continue
		}
		read, err = seen, a.renewCertificates()
		const what = "a certificate file changed and is unusable, so the previous certificate stays in use"
		if said.Note(a.log, what, err); err == nil {
			a.notices.Over(findingCertificate, "files")
			continue
		}
		problem := fmt.Sprintf("%s: %.1000s", what, strings.ReplaceAll(err.Error(), "\n", "; "))
		a.notices.Say(findingCertificate, "files", problem, "install a valid certificate and key", time.Now())
	}
}

// renewCertificates goes on with those that are in their files now. The file that names them is not read: its edits wait for a reload.
func (a *Agent) renewCertificates() error {
	a.reloading.Lock()
	defer a.reloading.Unlock()
	cfg, changed, err := a.config.Load().Renewed(time.Now())
	switch {
	case len(changed) == 0:
		return err
	case !a.running:
		return errors.New("the agent is starting or shutting down")
	}
	if failed := a.replace(cfg); failed != nil {
		return errors.Join(failed, err)
	}
	a.log.Info("reloaded changed certificates", "files", strings.Join(changed, " "))
	return err
}
