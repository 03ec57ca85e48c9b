package heartbeat

import (
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip"
)

func TestHandOverAndTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text := []byte(`[{"From":"10.58.4.7","Last":{"Ready":3,"Busy":1},"Ago":2000000000}]`) // as a released agent writes it
		for range 2 {
			m := &Monitor{table: newHostTable()}
			m.Set(Service{Farm: "web", Port: 80}, Links{Listen: struct{ gossip.Transport }{}})
			err := m.TakeOver(text)
			all := m.AppendNodes(nil, time.Now(), nil)
			if err != nil || len(all) != 1 || all[0].Addr.String() != "10.58.4.7:80" || all[0].Services[0].Workers != 4 ||
				all[0].Age(time.Now()) != 2*time.Second {
				t.Fatalf("got nodes %+v, error %v; want the host from the handover state", all, err)
			}
			text, err = m.HandOver()
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}
