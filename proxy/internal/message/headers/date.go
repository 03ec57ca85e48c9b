package headers

import (
	"net/http"
	"sync/atomic"
	"time"

	"backhand/proxy/h1"
)

// DateCache caches the Date header for the current second. The zero value is ready to use.
type DateCache struct{ current atomic.Pointer[cachedDate] }

type cachedDate struct {
	second int64 // Unix time
	field  h1.Field
}

// AddIfMissing adds a Date header to a response that has none (RFC 9110, section 6.6.1).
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
