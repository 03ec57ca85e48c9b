package redirectloop

import (
	"fmt"
	"testing"
	"time"
)

func TestMadeUpHostsDoNotDisplaceALoop(t *testing.T) {
	var d Detector
	now, shop := time.Now(), Site{"https", "shop.test"}
	d.RecordResponse(shop, "/", 200)
	for range minRedirects {
		d.RecordRedirect(Redirect{Site: shop, Path: "/"}, now)
	}
	for i := range 4 * maxSites {
		d.RecordRedirect(Redirect{Site: Site{"https", fmt.Sprint("h", i)}, Path: "/"}, now)
	}
	if got := d.Loops(now.Add(minAge)); len(got) != 1 || got[0].Site != shop || len(d.sites) > maxSites {
		t.Errorf("got %v with %d sites in memory", got, len(d.sites))
	}
	if got := d.Loops(now.Add(maxIdle + time.Second)); got != nil || len(d.sites) > 0 {
		t.Errorf("after the redirects stopped: got %v with %d sites in memory", got, len(d.sites))
	}
}
