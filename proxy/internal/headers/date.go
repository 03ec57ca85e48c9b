package headers

import (
	"net/http"
	"sync/atomic"
	"time"

	"backhand/proxy/h1"
)

// DateCache keeps the Date field of the present second.
type DateCache struct{ current atomic.Pointer[cachedDate] }

type cachedDate struct {
	second int64 // since 1970
	field  h1.Field
}

// AddIfMissing adds a Date to a head that has none: of our own answers, and of those that members send without (RFC 9110, section
// 6.6.1).
func (d *DateCache) AddIfMissing(res *h1.Response, now time.Time) {
	for i := range res.Fields {
		if f := &res.Fields[i]; f.ID == h1.Date && !f.Named {
			return
		}
	}
	of := d.current.Load()
	if s := now.Unix(); of == nil || of.second != s {
		of = &cachedDate{second: s, field: h1.Field{
			Name: []byte("Date"), Value: now.UTC().AppendFormat(nil, http.TimeFormat), ID: h1.Date,
		}}
		d.current.Store(of)
	}
	res.Fields = append(res.Fields, of.field)
}
